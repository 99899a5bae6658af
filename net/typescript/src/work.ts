// A worker of a pool: it leases one image at a time, and keeps the lease while the user's function runs.

import type { Door } from "./door.js";
import { ForeignError, HeliographError } from "./errors.js";
import { finish } from "./handler.js";
import { Shift } from "./shift.js";
import { measure } from "./source.js";
import { uploadResult } from "./upload.js";

/** How long a request for a lease waits. A worker that is told to end waits for its answer. */
const WAIT_MS = 1000;
/** The same for a worker that ends when the pool is drained. */
const WAIT_FOR_END_MS = 200;
/** The pause before a result is offered again to a receiver that is full. */
const PAUSE_MS = 250;
const REASON_CHARACTERS_MAX = 400;
/** No cluster takes a larger image. */
const RESULT_BYTES_MAX = 1 << 30;

/** A worker's function throws this for an image with which no attempt can succeed. */
export class RejectedError extends Error {
  override name = "RejectedError";
}

/** The rules of a pool. One that is left out stays as it is, and 0 removes it. */
export interface Rules {
  maxImages?: number;
  maxBytes?: number;
  dropsOldest?: boolean;
  keepForMs?: number;
  attempts?: number;
  retryAfterMs?: number;
  leaseMs?: number;
  attemptTimeMs?: number;
}

export interface Working {
  /** Who receives the results. */
  resultTo?: string | string[];
  /** Who sends them; by default the pool's name. */
  from?: string;
  /** If false, `work` returns when only failed images are left. */
  forever?: boolean;
  /** Ends `work` after the present image. */
  signal?: AbortSignal;
}

/** What the gateway says about a lease. */
export interface Lease<Facts> {
  name: string;
  inbox: string;
  image: Facts | null;
  lease_ms: number;
  is_over: boolean;
}

/** The user's function for one image, and a check that fails if the image could not be read. */
export interface Job {
  run(): unknown;
  checkRead(): Promise<void>;
}

type Query = Record<string, string | number | boolean>;

export function poolPath(name: string, rest: string, query: Query): string {
  const pairs = Object.entries(query).map(([key, value]): [string, string] => [key, String(value)]);
  return `/v1/pools/${encodeURIComponent(name)}${rest}?${new URLSearchParams(pairs).toString()}`;
}

export function queryOf(rules: Rules): Query {
  const given = Object.entries(rules as Partial<Query>).filter((pair): pair is [string, Query[string]] => pair[1] !== undefined);
  return Object.fromEntries(given.map(([key, value]) => [key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value]));
}

/** One worker. */
export class Worker<Facts extends { place: number; work?: { is_suspect: boolean } }> {
  readonly #door: Door;
  readonly #name: string;
  readonly #working: Working;
  /** The receivers of results; empty if there are none. */
  readonly #to: string;
  #hasWarned = false;
  #query: Query = {};
  #lease = newLease();

  constructor(door: Door, name: string, working: Working) {
    this.#door = door;
    this.#name = name;
    this.#working = working;
    this.#to = [working.resultTo ?? []].flat().join();
  }

  /** Returns how many images it has finished. */
  async run(jobOf: (lease: Lease<Facts>, image: Facts) => Job): Promise<number> {
    const { forever = true, signal } = this.#working;
    const shift = new Shift();
    let count = 0;
    while (!signal?.aborted) {
      let renewing: ReturnType<typeof setInterval> | undefined;
      await shift.begin();
      try {
        const lease = await this.#ask<Lease<Facts>>("PUT", "", "is_over", { wait_ms: forever ? WAIT_MS : WAIT_FOR_END_MS });
        this.#query = { inbox: lease.inbox };
        if (lease.image) {
          renewing = this.#renew(lease.lease_ms);
          const mayRun = (!lease.image.work?.is_suspect || (await shift.beAlone())) && !signal?.aborted;
          if (!mayRun) await this.#giveBack("untouched");
          else if (await this.#workOn(lease.image.place, jobOf(lease, lease.image))) count++;
        } else if (!forever && (await this.#isDrained(lease.inbox))) {
          break;
        }
        if (lease.image || lease.is_over) this.#lease = newLease();
      } finally {
        clearInterval(renewing);
        shift.end();
      }
    }
    return count;
  }

  async #workOn(place: number, job: Job): Promise<boolean> {
    let result: unknown;
    try {
      result = await this.#resultOf(job);
    } catch (error) {
      await this.#giveBack(error instanceof RejectedError ? "rejected" : "failed", String(error));
      return false;
    }
    try {
      await job.checkRead();
      if (result !== undefined && result !== null) return await this.#send(place, result);
      this.#warnOfNoResult();
      await this.#door.json("POST", poolPath(this.#name, `/images/${place}/done`, this.#query), { expects: "images" });
      return true;
    } catch (error) {
      // Only the size and the labels of a result are the fault of its image.
      if (error instanceof HeliographError && [413, 422].includes(error.status)) {
        await this.#giveBack("failed", String(error));
        return false;
      }
      await this.#giveBack("untouched").catch(() => undefined);
      throw error;
    }
  }

  /** What the function returns, or all that it yields. Bytes are copied, since it may use its buffer again. */
  async #resultOf(job: Job): Promise<unknown> {
    const pieces: Uint8Array[] = [];
    let length = 0;
    const value = await finish(job.run(), (piece) => {
      if (piece instanceof Uint8Array) {
        pieces.push(new Uint8Array(piece));
        length += piece.length;
      } else if (this.#to) {
        throw new TypeError("a worker's function yields its result as pieces of type Uint8Array");
      }
      if (length > RESULT_BYTES_MAX) throw new RangeError("the result is larger than any cluster takes");
    });
    if (!pieces.length) return value instanceof Uint8Array ? new Uint8Array(value) : value;
    if (value !== undefined && value !== null) throw new TypeError("a worker's function yields its result or returns it, but not both");
    return new Uint8Array(await new Blob(pieces as BlobPart[]).arrayBuffer());
  }

  /** Only once, since a filter returns nothing on purpose. */
  #warnOfNoResult(): void {
    if (!this.#to || this.#hasWarned) return;
    this.#hasWarned = true;
    console.warn(`heliograph: the function returned nothing: such images of ${this.#name} are deleted, and ${this.#to} gets no result`);
  }

  async #send(place: number, result: unknown): Promise<boolean> {
    const { from = this.#name } = this.#working;
    if (!this.#to || !(result instanceof Uint8Array)) {
      throw new TypeError("a worker's function returns nothing, or a Uint8Array if `resultTo` names its receivers");
    }
    if (!result.length) throw new HeliographError(422, "the result is empty: return nothing for an image that has none");
    const path = poolPath(this.#name, `/images/${place}/result`, { ...this.#query, from, to: this.#to });
    const picture = await measure(result);
    for (;;) {
      try {
        await uploadResult(this.#door, picture, path);
        return true;
      } catch (error) {
        if (!(error instanceof HeliographError) || error instanceof ForeignError || ![404, 507].includes(error.status)) throw error;
        if ((await this.#ask<Lease<Facts>>("POST", "/renew", "is_over")).is_over) return false;
        // The image is still leased, so it is a receiver that was not found.
        if (error.status === 404) throw error;
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    }
  }

  /** The worker meets the errors of this when its job ends. */
  #renew(leaseMs: number): ReturnType<typeof setInterval> {
    let isAsking = false;
    const done = (): void => {
      isAsking = false;
    };
    const renew = (): void => {
      if (isAsking) return;
      isAsking = true;
      this.#ask("POST", "/renew", "is_over").then(done, done);
    };
    return setInterval(renew, Math.max(leaseMs, 400) / 4);
  }

  async #giveBack(how: string, reason = ""): Promise<void> {
    await this.#ask("POST", "/back", "images", { how, reason: reason.slice(0, REASON_CHARACTERS_MAX) });
  }

  async #isDrained(inbox: string): Promise<boolean> {
    const path = `/v1/inboxes/${encodeURIComponent(this.#name)}?inbox=${inbox}&limit=1`;
    const page = await this.#door.json<{ waiting: number; pool: { failed: number } }>("GET", path, { expects: "pool" });
    return page.waiting === page.pool.failed;
  }

  /** About the present lease. */
  #ask<T>(method: string, rest: string, expects: string, query: Query = {}): Promise<T> {
    return this.#door.json<T>(method, poolPath(this.#name, `/leases/${this.#lease}${rest}`, { ...this.#query, ...query }), { expects });
  }
}

function newLease(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
