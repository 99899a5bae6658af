// Tracks the images that the program failed to read. They must not be acknowledged, even if it caught the error.

import type { Transport } from "./transport.js";
import { NotGatewayError, HeliographError } from "./errors.js";

const UNFINISHED = new Error("its stream has not been read to the end: await whatever reads it");

/** The images of a list and of the lists that follow it share this, since one acknowledgement deletes all earlier images. */
export class Reads {
  /** By place: why the last attempt failed. */
  readonly failures = new Map<number, unknown>();
  readonly #transport: Transport;
  readonly #listing: string;
  /** Each with its place. */
  readonly #running = new Map<Promise<unknown>, number>();

  /** `listing` is the path that lists the inbox, with its id. */
  constructor(transport: Transport, listing: string) {
    this.#transport = transport;
    this.#listing = listing;
  }

  /** Passes a download on. */
  async whole(place: number, download: Promise<Uint8Array>): Promise<Uint8Array> {
    this.#running.set(download, place);
    try {
      const bytes = await download;
      this.failures.delete(place);
      return bytes;
    } catch (error) {
      this.failures.set(place, error);
      throw error;
    } finally {
      this.#running.delete(download);
    }
  }

  /** Passes a stream on. The image is unread until the program has taken `length` bytes, or has left the stream on purpose. */
  stream(place: number, length: number, blocks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    this.failures.set(place, UNFINISHED);
    return this.#follow(place, length, blocks);
  }

  /** Fails if an image up to this place is unread, and the cluster may still have it. */
  async check(upto: number): Promise<void> {
    // Waiting for the download would not do: the work that follows it cannot be seen.
    const running = [...this.#running.values()].find((place) => place <= upto);
    if (running) {
      throw new HeliographError(0, `the image at place ${running} is not acknowledged, since it is still being read: await that work`);
    }
    for (const [place, failure] of this.failures) {
      if (place > upto) continue;
      const status = failure instanceof HeliographError ? failure.status : 0;
      if (!isDamaged(failure) && !(status === 404 && (await this.isGone(place)))) {
        const reason = failure instanceof Error ? failure.message : String(failure);
        throw new HeliographError(status, `the image at place ${place} is not acknowledged, since it could not be read: ${reason}`);
      }
      this.failures.delete(place);
    }
  }

  /** Whether `check` has nothing to judge. */
  isClear(upto: number): boolean {
    return [...this.#running.values(), ...this.failures.keys()].every((place) => place > upto);
  }

  /** Asks the inbox itself. A 404 may also come from another cluster at the same address. */
  async isGone(place: number): Promise<boolean> {
    const path = `${this.#listing}&after=${place - 1}&limit=1`;
    const page = await this.#transport.json<{ images: { place: number; is_erased?: boolean }[] }>("GET", path, { expects: "received_upto" });
    return page.images.every((image) => image.place !== place || image.is_erased);
  }

  async *#follow(place: number, length: number, blocks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let left = length;
    try {
      for await (const block of blocks) {
        left -= block.length;
        if (!left) this.failures.delete(place);
        yield block;
      }
    } catch (error) {
      this.failures.set(place, error);
      throw error;
    } finally {
      if (this.failures.get(place) === UNFINISHED) this.failures.delete(place);
    }
  }
}

/** Whether the cluster itself says that it has no bytes of the image. */
export function isDamaged(failure: unknown): boolean {
  return failure instanceof HeliographError && failure.status === 410 && !(failure instanceof NotGatewayError);
}
