// A worker of a pool: it leases one image at a time, runs the user's function, and decides whose fault a failure is.

import type { Door, Observer } from "./door.js";
import { HeliographError } from "./errors.js";
import { Health } from "./health.js";
import { randomHex } from "./identity.js";
import { Lease, type LeaseRoutes, type Renewal } from "./lease.js";
import { Reminder, logError, warn } from "./log.js";
import { Outages } from "./outages.js";
import { type Part, collect, partsOf } from "./outcome.js";
import { type Query, poolPath } from "./pools.js";
import { reasonOfFailure, reasonOfRejection } from "./reason.js";
import { type Input, Results } from "./results.js";
import { Shift, hasSuspect } from "./shift.js";
import { pause } from "./time.js";

/** How long a request for a lease waits. A worker that is told to end waits for its answer. */
const WAIT_MS = 1000;
/** The same for a worker that ends when the pool is drained. */
const WAIT_FOR_END_MS = 200;
/** The pause after an image was given back untouched, since the next lease may get it again. */
const UNTOUCHED_MS = 200;
/** Hung functions that ignore their signal keep their memory. With this many, a worker takes no more images. */
const ABANDONED_MAX = 32;

/** A worker's function throws this for an image with which no attempt can succeed. */
export class RejectedError extends Error {
  override name = "RejectedError";
}

export interface Working {
  /** Who receives the results. */
  resultTo?: string | string[];
  /** Who sends them; by default the pool's name if the key allows that, or else the key's name. */
  from?: string;
  /** The worker's name in reasons and logs, of at most 64 bytes; by default `HOST:PID`. */
  worker?: string;
  /** If false, `work` returns when only failed images are left, and does not wait out outages. */
  forever?: boolean;
  /** Ends `work` after the present image. */
  signal?: AbortSignal;
}

/** What a worker needs to know of an image. */
interface Leased {
  place: number;
  name: string;
  work?: { attempts: number; is_suspect: boolean };
}

/** The answer to a request for a lease. */
interface Offer<Facts> extends Renewal {
  inbox: string;
  image: Facts | null;
}

/** The user's function for one image, and a check that fails if the image could not be read. */
interface Job {
  run(): unknown;
  checkRead(): Promise<void>;
  /** Whether the function has asked for the image, and has not got it. */
  isUnread(): boolean;
}

/** The job reads its image through `door`. */
type JobOf<Facts> = (door: Door, inbox: string, image: Facts, signal: AbortSignal) => Job;

type Ending = "finished" | "failed" | "untouched";

/** One worker. */
export class Worker<Facts extends Leased> {
  readonly #door: Door;
  readonly #pool: string;
  readonly #name: string;
  readonly #who: string;
  readonly #isForever: boolean;
  readonly #stop: AbortSignal | undefined;
  readonly #jobOf: JobOf<Facts>;
  readonly #outages: Outages;
  readonly #health: Health;
  readonly #results: Results;
  /** Calls of the function that have not ended. Between jobs, these are the abandoned ones. */
  #calls = 0;
  #inbox: string | undefined;
  #leaseId = randomHex(8);

  constructor(door: Door, pool: string, working: Working & { worker: string }, jobOf: JobOf<Facts>) {
    this.#door = door;
    this.#pool = pool;
    this.#name = working.worker;
    this.#who = `worker ${working.worker} of ${pool}`;
    this.#isForever = working.forever ?? true;
    this.#stop = working.signal;
    this.#jobOf = jobOf;
    this.#outages = new Outages(door, this.#who, this.#isForever, this.#stop);
    this.#health = new Health(this.#who);
    this.#results = new Results(pool, [working.resultTo ?? []].flat().join(), working.from);
  }

  /** Returns how many images it has finished. */
  async run(): Promise<number> {
    let count = 0;
    try {
      while (!this.#stop?.aborted) {
        const ending = await this.#takeNext();
        if (ending === "finished") count++;
        else if (ending === "untouched") await pause(UNTOUCHED_MS, this.#stop);
        else if (!this.#isForever && !this.#stop?.aborted && (await this.#isDrained())) break;
        await this.#holdBack();
      }
    } catch (error) {
      this.#outages.throwUnlessStopped(error);
    }
    return count;
  }

  /** Nothing if there was no image. */
  async #takeNext(): Promise<Ending | undefined> {
    const shift = new Shift();
    await shift.begin(this.#stop);
    try {
      if (this.#stop?.aborted) return undefined;
      const offer = await this.#askForLease();
      this.#inbox = offer.inbox;
      const ending = offer.image ? await this.#workOn(this.#inputOf(offer, offer.image, shift), offer.image) : undefined;
      if (offer.image || offer.is_over) this.#leaseId = randomHex(8);
      return ending;
    } finally {
      shift.end();
    }
  }

  #askForLease(): Promise<Offer<Facts>> {
    // Without patience, a stop ends the wait for the cluster at once.
    const door = this.#door.observed(this.#outages, this.#isForever ? 0 : this.#door.patience);
    const query = { wait_ms: this.#isForever ? WAIT_MS : WAIT_FOR_END_MS, ...(hasSuspect() && { avoid_suspects: true }) };
    return door.json("PUT", this.#routes().lease("", query), { expects: "is_over" });
  }

  #inputOf(offer: Offer<Facts>, image: Facts, shift: Shift): Input {
    const attempt = image.work?.attempts ?? 1;
    const subject = `${this.#who}, image ${image.place} ${JSON.stringify(image.name)}, attempt ${attempt}`;
    const door = this.#door.observed({
      onProgress: (hadFailed) => this.#outages.onProgress(hadFailed),
      onFailure: (failure) => {
        shift.end();
        return this.#outages.onFailure(failure);
      },
    });
    const lease = new Lease(door, this.#routes(), subject, offer.lease_ms);
    return { inbox: offer.inbox, place: image.place, attempt, subject, door, lease, shift };
  }

  async #workOn(input: Input, image: Facts): Promise<Ending> {
    const { lease, shift } = input;
    try {
      // The wait for other jobs is no part of the attempt. A failed request ends the shift, and with it the image's turn.
      const mayRun = !image.work?.is_suspect || ((await shift.beAlone(this.#stop)) && (await lease.restart()) && !shift.hasEnded);
      const ending = mayRun && !this.#stop?.aborted ? await this.#attempt(input, image) : "untouched";
      if (ending === "untouched") await lease.giveBack("untouched");
      if (ending === "finished") this.#health.onSuccess();
      return ending;
    } catch (error) {
      // One try, since the error may be that the cluster is away.
      const path = this.#routes().lease("/back", { how: "untouched" });
      await this.#door.once("POST", path).then((answer) => answer.text(), () => undefined);
      throw error;
    } finally {
      lease.close();
    }
  }

  async #attempt(input: Input, image: Facts): Promise<Ending> {
    const abort = new AbortController();
    const reading = new Reading(this.#outages);
    const job = this.#jobOf(this.#door.observed(reading), input.inbox, image, abort.signal);
    let parts: Part[] | undefined;
    try {
      this.#calls++;
      parts = await input.lease.limit(abort, () => this.#call(job, abort.signal).finally(() => this.#calls--));
    } catch (error) {
      if (!abort.signal.aborted) return reading.outage ? this.#leaveUnread(input, reading.outage) : this.#fail(input, error);
      // An outage that is over may have used up the attempt's time. Renewals notice a silent gateway long before a download does.
      const outage = reading.lastOutage ?? (job.isUnread() ? input.lease.outage : undefined);
      return outage ? this.#leaveUnread(input, outage) : this.#fail(input, String(error));
    }
    if (reading.outage) return this.#leaveUnread(input, reading.outage);
    try {
      await job.checkRead();
      if (!parts) throw new TypeError("a worker's function returns nothing, or a result if `resultTo` names its receivers");
      return (await this.#results.deliver(input, parts, this.#stop)) ? "finished" : "untouched";
    } catch (error) {
      // Any other error would fail every image.
      if (!(error instanceof HeliographError) || ![413, 422].includes(error.status)) throw error;
      return this.#fail(input, error.status === 413 ? `the result is too large: ${error.message}` : error.message);
    }
  }

  /** What the function wants sent. Nothing if it has a result, and the worker has no receivers. */
  async #call(job: Job, signal: AbortSignal): Promise<Part[] | undefined> {
    const { hasReceivers } = this.#results;
    const value = await collect(job.run, signal, hasReceivers);
    return hasReceivers || value === undefined ? partsOf(value) : undefined;
  }

  #leaveUnread({ subject }: Input, outage: HeliographError): Ending {
    if (!this.#isForever) throw outage;
    warn(`${subject}: the image could not be read, which costs no attempt: ${outage.message}`);
    return "untouched";
  }

  async #fail({ subject, attempt, lease }: Input, error: unknown): Promise<Ending> {
    if (error instanceof RejectedError) {
      warn(`${subject}: rejected: ${error.message}`);
      await lease.giveBack("rejected", reasonOfRejection(error));
    } else {
      logError(`${subject} failed`, error);
      this.#health.onFailure(attempt);
      await lease.giveBack("failed", reasonOfFailure(error));
    }
    return "failed";
  }

  /** Waits until this worker is fit for another image. */
  async #holdBack(): Promise<void> {
    const pauseMs = this.#health.takePauseMs();
    if (pauseMs) await pause(pauseMs, this.#stop);
    const reminder = new Reminder();
    while (this.#calls >= ABANDONED_MAX) {
      if (this.#stop?.aborted) return;
      const text = `${this.#who} takes no images while ${this.#calls} calls of its function hang: end them when \`image.signal\` aborts`;
      if (!this.#isForever) throw new HeliographError(0, text);
      reminder.warn(text);
      await pause(WAIT_MS, this.#stop);
    }
    reminder.end(`${this.#who} takes images again`);
  }

  async #isDrained(): Promise<boolean> {
    const page = await this.#door.json<{ waiting: number; pool: { failed: number } }>("GET", this.#routes().listing, { expects: "pool" });
    return page.waiting === page.pool.failed;
  }

  /** Of the present lease. */
  #routes(): LeaseRoutes {
    const id = this.#leaseId;
    const known: Query = { ...(this.#inbox && { inbox: this.#inbox }), worker: this.#name };
    return {
      lease: (rest, query) => poolPath(this.#pool, `/leases/${id}${rest}`, { ...known, failures: this.#health.failures, ...query }),
      listing: `/v1/inboxes/${encodeURIComponent(this.#pool)}?inbox=${this.#inbox}&limit=1`,
    };
  }
}

/** Notes whether an outage kept a function from its image, whatever the function makes of the error. */
class Reading implements Observer {
  outage: HeliographError | undefined;
  /** Stays when the outage is over. */
  lastOutage: HeliographError | undefined;
  readonly #outages: Outages;

  constructor(outages: Outages) {
    this.#outages = outages;
  }

  onProgress(): void {
    this.outage = undefined;
  }

  onFailure(failure: HeliographError): boolean {
    this.outage = this.#outages.isPassing(failure) ? failure : undefined;
    this.lastOutage = this.outage ?? this.lastOutage;
    return false;
  }
}
