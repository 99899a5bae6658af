// A worker that fails on image after image is probably broken itself. It slows down, and leaves the pool to the others.

import { warn } from "./log.js";

const SLOW_AFTER_IMAGES = 8;
const PAUSE_MS_MIN = 500;
const PAUSE_MS_MAX = 30_000;

/** A worker's failures since it last finished an image. */
export class Health {
  readonly #who: string;
  #failures = 0;
  /** Of first attempts. A retry that fails says more about its image than about the worker. */
  #firstFailures = 0;
  #pauseMs = 0;

  constructor(who: string) {
    this.#who = who;
  }

  get failures(): number {
    return this.#failures;
  }

  get isPauseDue(): boolean {
    return this.#pauseMs > 0;
  }

  onFailure(attempt: number): void {
    this.#failures++;
    if (attempt > 1) return;
    this.#firstFailures++;
    if (this.#firstFailures < SLOW_AFTER_IMAGES) return;
    this.#pauseMs = Math.min(PAUSE_MS_MIN * 2 ** (this.#firstFailures - SLOW_AFTER_IMAGES), PAUSE_MS_MAX);
    warn(`${this.#who} failed on ${this.#firstFailures} images in a row and slows down: it pauses for ${this.#pauseMs / 1000} s`);
  }

  onSuccess(): void {
    if (this.#firstFailures >= SLOW_AFTER_IMAGES) warn(`${this.#who} has recovered`);
    this.#failures = 0;
    this.#firstFailures = 0;
    this.#pauseMs = 0;
  }

  /** The pause that is due before the next lease. */
  takePauseMs(): number {
    const ms = this.#pauseMs;
    this.#pauseMs = 0;
    return ms;
  }
}
