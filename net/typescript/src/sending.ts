// Many images under way, in order. One request runs at a time, while the next bundle gathers.
//
// An image keeps its idempotency key until it has an answer. What a bundle leaves open, single requests decide.

import { BATCH_MAX, type Bundles, ITEM_BYTES_MAX, type Item, type ItemAnswer } from "./bundles.js";
import { type Transport, isFinal } from "./transport.js";
import { HeliographError } from "./errors.js";
import { Failures, type Pending } from "./pending.js";
import type { Source } from "./source.js";
import { Wakeup, nextTurn } from "./time.js";
import { type Receipt, type Sending, type Upload, type UploadKey, type Uploader, parametersOf, uploadOf } from "./upload.js";

/** Two bundles. */
const WINDOW_IMAGES = 2 * BATCH_MAX;
const WINDOW_BYTES = 16 << 20;
/** A forgotten key and a full receiver. They end a bundle, and the image is sent again under another key. */
const PASSING = [409, 507];
/** Such a key is the same in a header and in JSON. */
const PLAIN_KEY = /^[!-~]{1,255}$/;

/** Sends images in the order of the calls. */
export interface SendStream {
  /** Takes what `Heliograph.send` takes. Returns once there is room for another image: this one is not safe yet. */
  send(image: Source, sending: Sending): Promise<Pending>;
}

interface Entry {
  upload: Upload;
  /** None if it needs a request of its own. */
  item: Item | undefined;
  key?: UploadKey;
  resolve(receipt: Receipt): void;
  reject(error: unknown): void;
}

/** The images of one call of `sending`. */
export class SendQueue {
  readonly #transport: Transport;
  readonly #uploader: Uploader;
  readonly #bundles: Bundles;
  readonly #failures = new Failures();
  readonly #progress = new Wakeup();
  /** Without an outcome yet. `#pump` runs while there are any. */
  readonly #entries: Entry[] = [];
  #bytes = 0;
  /** Resolves when the last call of `send` has returned. */
  #admitted: Promise<unknown> = Promise.resolve();
  #pumping: Promise<void> | undefined;
  #isClosed = false;
  #breakdown: HeliographError | undefined;

  constructor(transport: Transport, uploader: Uploader, bundles: Bundles) {
    this.#transport = transport;
    this.#uploader = uploader;
    this.#bundles = bundles;
  }

  async run<T>(produce: (stream: SendStream) => T): Promise<Awaited<T>> {
    let value: Awaited<T>;
    try {
      value = await produce({ send: (image, sending) => this.#send(image, sending) });
    } finally {
      this.#isClosed = true;
      await this.#admitted;
      await this.#pumping;
      this.#failures.logUnseen();
    }
    this.#failures.throwUnseen();
    return value;
  }

  async #send(image: Source, sending: Sending): Promise<Pending> {
    if (this.#isClosed) throw new TypeError("this stream has ended: await all work in the function that you give to `sending`");
    // Bytes are copied at once. An image that is read sooner than an earlier one still follows it.
    const reading = uploadOf(image, sending).then(inMemoryIfSmall);
    const admitted = Promise.allSettled([this.#admitted, reading]).then(async () => this.#admit(await reading));
    this.#admitted = admitted.catch(() => undefined);
    return admitted;
  }

  async #admit(upload: Upload): Promise<Pending> {
    if (this.#breakdown) throw this.#breakdown;
    const item = itemOf(upload);
    const { pending, resolve, reject } = this.#failures.expect(upload.details.path ?? upload.query.name);
    this.#entries.push({ upload, item, resolve, reject });
    this.#bytes += upload.payload.length;
    this.#pumping ??= this.#pump();
    await nextTurn();
    await this.#progress.until(() => this.#entries.length < WINDOW_IMAGES && this.#bytes < WINDOW_BYTES);
    return pending;
  }

  async #pump(): Promise<void> {
    while (this.#entries.length) {
      try {
        await this.#sendNext();
      } catch (error) {
        // Each of the others would wait as long again, and might overtake this one.
        this.#shift().reject(error);
        this.#breakdown = new HeliographError(0, `the stream has ended at an earlier image: ${error}`);
        while (this.#entries.length) this.#shift().reject(this.#breakdown);
      }
    }
    this.#pumping = undefined;
  }

  async #sendNext(): Promise<void> {
    const items = this.#nextBundle();
    const answers = items.length ? await this.#sendBundle(items) : [];
    const isHalted = PASSING.includes(answers[answers.length - 1]?.status ?? 0);
    const decided = isHalted ? answers.slice(0, -1) : answers;
    for (const answer of decided) this.#onAnswer(answer);
    if (isHalted) this.#entries[0]!.key = undefined;
    else if (answers.length) return;
    for (let left = items.length - decided.length || 1; left > 0; left--) await this.#sendAlone();
  }

  /** The first images, as far as they have one sender and different keys. */
  #nextBundle(): Item[] {
    // A bundle succeeds as a whole, also at a cluster that knows none of its receivers.
    if (this.#transport.isUndecided) return [];
    const items: Item[] = [];
    const ownKeys = new Set<string | undefined>();
    for (const { upload, item } of this.#entries) {
      if (!item || upload.query.from !== this.#entries[0]!.upload.query.from || ownKeys.has(upload.ownKey)) break;
      if (upload.ownKey !== undefined) ownKeys.add(upload.ownKey);
      items.push(item);
    }
    return items.slice(0, this.#bundles.countFitting(items));
  }

  async #sendBundle(items: Item[]): Promise<ItemAnswer[]> {
    const keys = this.#entries.slice(0, items.length).map((entry) => (entry.key ??= this.#uploader.takeKey(entry.upload)));
    const keyed = keys.map(({ key, after }, index) => ({ ...items[index]!, fields: { ...items[index]!.fields, key, after } }));
    const path = `/v1/batch/images?${new URLSearchParams({ from: this.#entries[0]!.upload.query.from })}`;
    const answers = await this.#bundles.send(this.#transport, path, keyed);
    if (answers) for (const key of keys) key.mayHaveArrived = true;
    return answers ?? [];
  }

  #onAnswer({ status, detail, ...receipt }: ItemAnswer): void {
    const { upload, key, resolve, reject } = this.#shift();
    if (status !== 201) return reject(new HeliographError(status, String(detail)));
    try {
      resolve(this.#uploader.onAccepted(upload, key!.key, receipt));
    } catch (error) {
      reject(error);
    }
  }

  /** Sends the first image. Throws at a timeout. */
  async #sendAlone(): Promise<void> {
    const { upload, key } = this.#entries[0]!;
    try {
      const receipt = await this.#uploader.send(this.#transport, upload, key);
      this.#shift().resolve(receipt);
    } catch (error) {
      if (error instanceof HeliographError && !isFinal(error)) throw error;
      this.#shift().reject(error);
    }
  }

  #shift(): Entry {
    const entry = this.#entries.shift()!;
    this.#bytes -= entry.upload.payload.length;
    this.#progress.notify();
    return entry;
  }
}

async function inMemoryIfSmall(upload: Upload): Promise<Upload> {
  const { payload } = upload;
  if (!(payload.body instanceof Blob) || payload.length > ITEM_BYTES_MAX) return upload;
  return { ...upload, payload: { ...payload, body: new Uint8Array(await payload.body.arrayBuffer()) } };
}

function itemOf(upload: Upload): Item | undefined {
  const { body, length, checksum } = upload.payload;
  const { ownKey } = upload;
  if (body instanceof Blob || !length || (ownKey !== undefined && !PLAIN_KEY.test(ownKey))) return undefined;
  return { query: parametersOf(upload), data: body, fields: { checksum } };
}
