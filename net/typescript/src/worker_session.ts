// What a worker decides: how many images it leases, when it gives them back, and when it pauses.
//
// There is no input, output or clock here. tests/workers/traces holds Rust and Python to the same rules. Times are milliseconds.

import { BATCH_MAX } from "./bundles.js";

/** A worker leases what its function does in this time. */
const PREFETCH_TIME = 250;
/** Images wait at most this long behind one call. */
export const PREFETCH_HOLD_MAX = 1000;
/** A worker that fails on so many images in a row is probably broken, and leaves the pool to the others. */
const SLOWDOWN_AFTER_FAILURES = 8;
const SLOWDOWN_PAUSE_FIRST = 500;
const SLOWDOWN_PAUSE_MAX = 30_000;
const RENEWAL_MIN = 100;

export interface Pacing {
  prefetch?: number;
  batch?: number;
  batchWaitMs?: number;
}

/** The decisions of one worker, without I/O. */
export class WorkerSession {
  readonly prefetch: number;
  /** None if the function takes single images. */
  readonly batch: number | undefined;
  readonly batchWaitMs: number;
  readonly #warn: (text: string) => void;
  #failures = 0;
  /** Of first attempts. A retry that fails says more about its image than about the worker. */
  #firstFailures = 0;
  #pause = 0;
  #pausedUntil = -Infinity;
  /** A moving mean. */
  #jobTime: number | undefined;
  #window = 0;

  /** `warn` hears when it slows down or recovers. */
  constructor({ prefetch = 64, batch, batchWaitMs = 50 }: Pacing, warn: (text: string) => void) {
    checkCount("prefetch", prefetch, 0);
    if (batch !== undefined) checkCount("batch", batch, 1);
    if (!Number.isFinite(batchWaitMs) || batchWaitMs < 0) throw new RangeError("`batchWaitMs` must be 0 or more milliseconds");
    this.prefetch = prefetch;
    this.batch = batch;
    this.batchWaitMs = batchWaitMs;
    this.#warn = warn;
  }

  /** Since the last image was finished. */
  get failures(): number {
    return this.#failures;
  }

  /** How many images to lease while the function runs. */
  get ahead(): number {
    const images = Math.min(this.#window, this.prefetch);
    return images > 1 ? images : 0;
  }

  /** How many images to lease when the worker holds none. 0 asks for one that is leased alone. */
  get ask(): number {
    return Math.max(this.ahead, this.batch ?? 0);
  }

  /** The milliseconds that remain of the worker's pause. It leases nothing until then. */
  pause(now: number): number {
    return Math.max(this.#pausedUntil - now, 0);
  }

  /** Whether to return the images that wait behind a call: it is slow, or they were leased for much quicker calls. */
  holdsTooLong(waiting: number, callTime: number): boolean {
    return callTime >= PREFETCH_HOLD_MAX || waiting > 4 * this.ahead;
  }

  /** The window grows with each quick call, and shrinks at once after a slow one. */
  onReturned(images: number, callTime: number): void {
    const time = callTime / images;
    this.#jobTime = this.#jobTime === undefined || time >= PREFETCH_TIME ? time : (7 * this.#jobTime + time) / 8;
    const nextCall = callTime < PREFETCH_HOLD_MAX ? images : 0;
    const wanted = Math.max(Math.floor(PREFETCH_TIME / this.#jobTime), nextCall);
    this.#window = Math.min(wanted, this.#window + 3 * images, BATCH_MAX);
  }

  onFailed(attempt: number, now: number): void {
    this.#window = 0;
    this.#failures++;
    if (attempt > 1) return;
    this.#firstFailures++;
    // The failures of one batch lengthen the pause only once.
    if (this.#firstFailures < SLOWDOWN_AFTER_FAILURES || now < this.#pausedUntil) return;
    this.#pause = Math.min(Math.max(2 * this.#pause, SLOWDOWN_PAUSE_FIRST), SLOWDOWN_PAUSE_MAX);
    this.#pausedUntil = now + this.#pause;
    this.#warn(`failed on ${this.#firstFailures} images in a row and slows down: it pauses for ${this.#pause / 1000} s`);
  }

  onFinished(): void {
    if (this.#pause) this.#warn("has recovered");
    this.#failures = 0;
    this.#firstFailures = 0;
    this.#pause = 0;
    this.#pausedUntil = -Infinity;
  }
}

/** The time until a lease is renewed: early enough to find another node if this one is silent. */
export function renewAfter(leaseTime: number): number {
  return Math.max(leaseTime / 4, RENEWAL_MIN);
}

/** Groups leases into runs of consecutive ids, since one request covers a run. */
export function runsOf<T>(leases: readonly T[], idOf: (lease: T) => bigint): { first: T; batch: number }[] {
  const runs: { first: T; batch: number }[] = [];
  for (const lease of leases) {
    const last = runs.at(-1);
    if (last && idOf(last.first) + BigInt(last.batch) === idOf(lease)) last.batch++;
    else runs.push({ first: lease, batch: 1 });
  }
  return runs;
}

function checkCount(name: string, count: number, min: number): void {
  if (Number.isInteger(count) && count >= min && count <= BATCH_MAX) return;
  throw new RangeError(`\`${name}\` must be a whole number from ${min} to ${BATCH_MAX}`);
}
