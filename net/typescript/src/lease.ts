// Leases that have images. They are renewed beside the worker's function, and limit how long it may run.

import { type Transport, isFinal } from "./transport.js";
import { HeliographError } from "./errors.js";
import { warn } from "./log.js";
import type { Query } from "./pools.js";
import { TIMER_MS_MAX, pause } from "./time.js";
import { renewAfter } from "./worker_session.js";

const RETRY_MS_MAX = 1000;
/** A silent gateway is left after a third of the lease, but has at least this long. */
const SILENCE_MS_MIN = 2000;
/** That of a pool without the rule. */
const ATTEMPT_MS_DEFAULT = 3_600_000;
/** The cluster starts an attempt's clock a little before the worker does. */
const CLOCK_LEAD_MS = 500;

export interface Renewal {
  lease_ms: number;
  is_over: boolean;
  attempt_ms?: number;
}

/** The path of a request about one lease. */
export type LeasePath = (rest: string, query: Query) => string;

/** The lease of one image. */
export class Lease {
  readonly #transport: Transport;
  readonly #pathOf: LeasePath;

  constructor(readonly id: string, readonly renewer: Renewer, transport: Transport, pathOf: LeasePath) {
    this.#transport = transport;
    this.#pathOf = pathOf;
    renewer.add(id);
  }

  /** Starts the attempt's time anew. False if the lease is over. */
  async restart(): Promise<boolean> {
    const renewal = await this.#transport.json<Renewal>("POST", this.#pathOf("/renew", { waits: true }), { expects: "is_over" });
    return !renewal.is_over;
  }

  async giveBack(how: "failed" | "rejected" | "untouched", reason = ""): Promise<void> {
    await this.#transport.json("POST", this.#pathOf("/back", { how, reason }), { expects: "images" });
  }

  close(): void {
    this.renewer.remove(this.id);
  }
}

/** Renews the leases that one request has got, until all are closed or over. */
export class Renewer {
  /** Why a renewal last went unanswered, if one did. */
  outage: HeliographError | undefined;
  readonly #transport: Transport;
  readonly #pathOf: LeasePath;
  readonly #batch: number | undefined;
  readonly #open = new Set<string>();
  readonly #closed = new AbortController();
  #attemptMs: number | undefined;
  /** While the function runs. */
  #running: { subject: string; since: number; onHung: (attemptMs: number) => void } | undefined;
  #deadline: ReturnType<typeof setTimeout> | undefined;

  /** `batch` is the number of consecutive leases, if they are shared. */
  constructor(transport: Transport, pathOf: LeasePath, leaseMs: number, batch?: number) {
    this.#transport = transport;
    this.#pathOf = pathOf;
    this.#batch = batch;
    void this.#keep(leaseMs);
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Runs the function. If the time for an attempt ends first, that aborts its signal and throws. */
  async limit<T>(subject: string, abort: AbortController, run: () => Promise<T>): Promise<T> {
    try {
      return await new Promise<T>((resolve, reject) => {
        const onHung = (attemptMs: number): void => {
          const text = `the function did not end within the time for an attempt, ${attemptMs / 1000} s`;
          const error = new DOMException(text, "TimeoutError");
          reject(error);
          abort.abort(error);
        };
        this.#running = { subject, since: performance.now(), onHung };
        this.#setDeadline();
        run().then(resolve, reject);
      });
    } finally {
      this.#running = undefined;
      this.#setDeadline();
    }
  }

  add(id: string): void {
    this.#open.add(id);
  }

  remove(id: string): void {
    this.#open.delete(id);
    if (!this.#open.size) this.#closed.abort();
  }

  async #keep(firstMs: number): Promise<void> {
    const { signal } = this.#closed;
    let leaseMs = firstMs;
    let pauseMs = renewAfter(leaseMs);
    for (;;) {
      await pause(pauseMs, signal);
      if (signal.aborted) return;
      const renewal = await this.#renew(Math.max(leaseMs / 3, SILENCE_MS_MIN));
      this.#setDeadline();
      if (renewal?.is_over) break;
      leaseMs = renewal?.lease_ms ?? leaseMs;
      pauseMs = renewal ? renewAfter(leaseMs) : Math.min(renewAfter(leaseMs), RETRY_MS_MAX);
    }
    if (this.#running && this.#leftMs() > CLOCK_LEAD_MS) {
      warn(`${this.#running.subject}: the lease ran out, so another worker may get the image; the function goes on`);
    }
  }

  /** One try. The worker meets a lasting error by itself when its job ends. */
  async #renew(silenceMs: number): Promise<Renewal | undefined> {
    // The cluster cannot know when the attempt of a shared image begins.
    const query: Query = this.#batch ? { batch: this.#batch, waits: true } : this.#running ? {} : { waits: true };
    try {
      const answer = await this.#transport.once("POST", this.#pathOf("/renew", query), { silenceMs, signal: this.#closed.signal });
      const renewal = await answer.document<Renewal>("is_over");
      this.#attemptMs = renewal.attempt_ms;
      return renewal;
    } catch (error) {
      if (!(error instanceof HeliographError)) return undefined;
      if (isFinal(error)) this.#attemptMs ??= ATTEMPT_MS_DEFAULT;
      else this.outage = error;
      return undefined;
    }
  }

  #leftMs(): number {
    return (this.#running?.since ?? Infinity) + (this.#attemptMs ?? Infinity) - performance.now();
  }

  #setDeadline(): void {
    clearTimeout(this.#deadline);
    if (!this.#running || this.#attemptMs === undefined) return;
    const leftMs = this.#leftMs();
    if (leftMs <= 0) this.#running.onHung(this.#attemptMs);
    else this.#deadline = setTimeout(() => this.#setDeadline(), Math.min(leftMs, TIMER_MS_MAX));
  }
}
