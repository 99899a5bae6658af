// How many images a worker leases at once. A quick function gets many, and a slow one leaves them to other workers.

import { BATCH_MAX } from "./bundles.js";

/** A worker leases what its function does in this time. */
const AHEAD_MS = 250;
const GROWTH_MAX = 4;
/** The weight of the last call in the mean. */
const WEIGHT = 0.25;
/** No image waits behind a call that takes longer. */
export const SLOW_CALL_MS = 1000;

export interface Pacing {
  prefetch?: number;
  batch?: number;
  batchWaitMs?: number;
}

/** Of one worker. */
export class Pace {
  readonly prefetch: number;
  /** None if the function takes single images. */
  readonly batch: number | undefined;
  readonly batchWaitMs: number;
  /** The mean time of a call. None at the start, and after a failed attempt. */
  #callMs: number | undefined;
  #lastAmount = 1;

  constructor({ prefetch = 64, batch, batchWaitMs = 50 }: Pacing) {
    checkCount("prefetch", prefetch, 0);
    if (batch !== undefined) checkCount("batch", batch, 1);
    if (!Number.isFinite(batchWaitMs) || batchWaitMs < 0) throw new RangeError("`batchWaitMs` must be 0 or more milliseconds");
    this.prefetch = prefetch;
    this.batch = batch;
    this.batchWaitMs = batchWaitMs;
  }

  /** How many images to lease while the function runs. */
  get ahead(): number {
    if (this.#callMs === undefined) return 0;
    const calls = Math.floor(AHEAD_MS / this.#callMs);
    const limit = Math.min(this.#lastAmount * GROWTH_MAX, this.prefetch);
    if (this.batch) return this.#callMs < SLOW_CALL_MS / 2 ? Math.min(Math.max(calls, 1) * this.batch, limit) : 0;
    const amount = Math.min(calls, limit);
    return amount < 2 ? 0 : amount;
  }

  /** How many images to lease with none in hand. Nothing: one, alone. */
  get amount(): number | undefined {
    return Math.max(this.ahead, this.batch ?? 0) || undefined;
  }

  /** How long the function will need for so many images. */
  estimateMs(images: number): number {
    return ((this.#callMs ?? 0) * images) / (this.batch ?? 1);
  }

  /** A request for this amount has got images. */
  onLeased(amount = 1): void {
    this.#lastAmount = Math.max(amount, this.batch ?? 1);
  }

  onCall(ms: number): void {
    const sample = Math.min(ms, SLOW_CALL_MS);
    this.#callMs = sample * WEIGHT + (this.#callMs ?? sample) * (1 - WEIGHT);
  }

  onFailure(): void {
    this.#callMs = undefined;
    this.onLeased();
  }
}

function checkCount(name: string, count: number, min: number): void {
  if (Number.isInteger(count) && count >= min && count <= BATCH_MAX) return;
  throw new RangeError(`\`${name}\` must be a whole number from ${min} to ${BATCH_MAX}`);
}
