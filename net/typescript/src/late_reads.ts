// Reads that begin after the user's function has ended, as in a queue that it handed its image to.
//
// The image may be acknowledged by then, so they ask the history. A failure ends the receiver or worker before it costs more images.

import { HeliographError } from "./errors.js";
import { warn } from "./log.js";
import { isDamaged } from "./reads.js";

/** Tracks the late reads of one call of `receive` or `work`. */
export class LateReads {
  readonly #name: string;
  readonly #unreported: Map<string, HeliographError>;
  readonly #running = new Set<Promise<unknown>>();
  #failure: HeliographError | undefined;

  /** `unreported` belongs to the client, and has a failure for each inbox. So the next call hears of one that came after this call's end. */
  constructor(name: string, unreported: Map<string, HeliographError>) {
    this.#name = name;
    this.#unreported = unreported;
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined || this.#unreported.has(this.#name);
  }

  /** Whether `settle` has nothing to wait for or to throw. */
  get isClear(): boolean {
    return !this.#running.size && !this.hasFailed;
  }

  /** Passes a download on. The program may never look at its error. */
  async whole<T>(place: number, download: Promise<T>): Promise<T> {
    this.#running.add(download);
    try {
      return await download;
    } catch (cause) {
      if (!isDamaged(cause)) this.#onFailure(place, cause);
      throw cause;
    } finally {
      this.#running.delete(download);
    }
  }

  /** Passes a stream on. */
  async *stream(place: number, blocks: AsyncGenerator<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      for (let step; !(step = await this.whole(place, blocks.next())).done; ) yield step.value;
    } finally {
      await blocks.return(undefined);
    }
  }

  /** Once this has thrown a failure, it always does. */
  check(): void {
    if (!this.#failure) {
      this.#failure = this.#unreported.get(this.#name);
      this.#unreported.delete(this.#name);
    }
    if (this.#failure) throw this.#failure;
  }

  /** Waits for the downloads that have begun, and then checks. */
  async settle(): Promise<void> {
    await Promise.allSettled(this.#running);
    this.check();
  }

  #onFailure(place: number, cause: unknown): void {
    const text = `the image at place ${place} of ${this.#name} could not be read after its function had ended (${String(cause)})`;
    const remedy = "read it in the function, return the promise that reads it, or let the inbox retain its images";
    const failure = new HeliographError(cause instanceof HeliographError ? cause.status : 0, `${text}: ${remedy}`);
    warn(failure.message);
    if (!this.hasFailed) this.#unreported.set(this.#name, failure);
  }
}
