// Fetches a receiver's next images with one request. An image that gets no bytes here is read the ordinary way.
//
// A batch has no more images and bytes than the handler has read in the last half second of work, downloads included.
// So batches double while line and handler keep up, and there are none for a handler that is slow or reads nothing.
//
// The answer is read one image at a time, just before that image's turn. The rest waits in the connection: the gateway
// works beside the handler, and a thin line does not delay a stop or a takeover for a whole batch.

import { ITEM_BYTES_MAX } from "./bundles.js";
import { type Transport, isFinal } from "./transport.js";
import { HeliographError } from "./errors.js";
import { type Image, prefetched, prefetchedUntil, requested } from "./image.js";
import { type Fetched, fetchAll } from "./prefetch.js";

const IMAGES_MAX = 64;
const BYTES_MAX = 8 << 20;
// A batch needs two images, so none begins if one image takes over a quarter of a second, as on a very distant
// connection.
const AHEAD_MS = 500;
/** A batch is given up so long after its request, since its images may have been erased meanwhile. */
const FRESH_MS = 2000;
/** No batch begins for a while after one was not used in full. The pause doubles while that keeps happening. */
const PAUSE_MS_MIN = 1000;
const PAUSE_MS_MAX = 60_000;

/** Of an image that the handler has read. */
interface Cost {
  ms: number;
  length: number;
}

/** Of one receiver. It calls `fetch` before each image of a list, `onHandled` after it, and `close` at the end. */
export class Lookahead {
  readonly #transport: Transport;
  readonly #signal: AbortSignal | undefined;
  /** Since the last unread image; the newest first. */
  #costs: Cost[] = [];
  /** Of the present image. */
  #beganAt = 0;
  #answer: Fetched | undefined;
  /** Images in the answer. They are the next ones of the list. */
  #left = 0;
  #freshUntil = 0;
  #pauseMs = 0;
  #pausedUntil = -Infinity;

  constructor(transport: Transport, signal?: AbortSignal) {
    this.#transport = transport;
    this.#signal = signal;
  }

  /** Gives the image at this index its bytes, if a batch has them. True if that may have taken a while. */
  async fetch(images: readonly Image[], index: number): Promise<boolean> {
    const image = images[index]!;
    this.#beganAt = performance.now();
    if (this.#beganAt >= this.#freshUntil) this.close();
    if (!this.#answer) {
      const batch = this.#batchOf(images.slice(index, index + IMAGES_MAX));
      if (batch.length < 2) return false;
      const wanted = batch.map(({ place, length, checksum }) => ({ place, bytes: length, checksum }));
      this.#freshUntil = this.#beganAt + FRESH_MS;
      this.#answer = fetchAll(this.#transport, { name: image.to, inbox: image.inbox }, wanted, this.#signal);
      this.#left = batch.length;
    }
    try {
      await this.#take(this.#answer, image);
    } catch (error) {
      // A proxy may refuse the route, as with 404 or 405. If the failure concerns the image, the ordinary read reports it.
      this.#pause(error instanceof HeliographError && isFinal(error) ? PAUSE_MS_MAX : PAUSE_MS_MIN);
      this.close();
    }
    return true;
  }

  onHandled(image: Image): void {
    // The program may keep the image.
    prefetched.delete(image);
    if (!requested.has(image)) {
      this.#costs = [];
      return;
    }
    this.#costs.unshift({ ms: performance.now() - this.#beganAt, length: image.length });
    if (this.#costs.length > IMAGES_MAX) this.#costs.pop();
  }

  /** Gives up the rest of the batch. */
  close(): void {
    void this.#answer?.return(undefined);
    this.#answer = undefined;
    if (this.#left) this.#pause(PAUSE_MS_MIN);
    this.#left = 0;
  }

  #batchOf(images: readonly Image[]): Image[] {
    if (this.#beganAt < this.#pausedUntil) return [];
    let ms = 0;
    let count = 0;
    let bytesLeft = 0;
    for (const cost of this.#costs) {
      ms += cost.ms;
      if (ms > AHEAD_MS) break;
      count++;
      bytesLeft += cost.length;
    }
    bytesLeft = Math.min(bytesLeft, BYTES_MAX);
    const batch: Image[] = [];
    for (const image of images.slice(0, count)) {
      bytesLeft -= image.length;
      if (bytesLeft < 0 || image.length > ITEM_BYTES_MAX || image.isDamaged) break;
      batch.push(image);
    }
    return batch;
  }

  async #take(answer: Fetched, image: Image): Promise<void> {
    const { value: bytes, done } = await answer.next();
    if (done) return this.close();
    if (bytes) {
      prefetched.set(image, Promise.resolve(bytes));
      // An image that has only just crossed a thin line must not cross it again.
      prefetchedUntil.set(image, Math.max(this.#freshUntil, performance.now() + AHEAD_MS));
    } else {
      this.#pause(PAUSE_MS_MIN);
    }
    if (--this.#left) return;
    // This reads the answer's end.
    await answer.next();
    this.close();
  }

  #pause(msMin: number): void {
    const now = performance.now();
    if (now < this.#pausedUntil) return;
    const doubled = now - this.#pausedUntil < PAUSE_MS_MAX ? 2 * this.#pauseMs : 0;
    this.#pauseMs = Math.min(Math.max(doubled, msMin), PAUSE_MS_MAX);
    this.#pausedUntil = now + this.#pauseMs;
    this.#costs = [];
  }
}
