// Sends images to named receivers through a Heliograph cluster, and receives them.
//
// Everything goes over HTTP to a node or to `helio gateway`. Requests that fail for now are repeated, at the next address if there are
// several, for `patience` milliseconds after the first failure.

/** Images are acknowledged together, but none waits for longer than this. */
const ACKNOWLEDGE_MS = 500;
/** A node that is silent for this long is left for the next one. A node itself waits 30 seconds for its cluster. */
const SILENCE_MS = 35_000;
/** `fetch` does not tell how an upload goes, so an image gets the time that it needs at this rate. */
const UPLOAD_BYTES_PER_MS = 16;

/** The cluster refused a request, or nobody answered in time. The message says what to do. */
export class HeliographError extends Error {
  override name = "HeliographError";

  /** `status` is that of HTTP; 0 if there was no answer. */
  constructor(readonly status: number, detail: string) {
    super(detail);
  }
}

/** An image that is safe: it arrives exactly once. */
export interface Receipt {
  image: string;
  record: number;
  bytes: number;
  checksum: string;
}

export interface Options {
  /** The token of a key file, for clusters with keys. */
  token?: string;
  /** Milliseconds without progress after which a call fails. */
  patience?: number;
}

export interface Sending {
  /** Who sends, as receivers see it. */
  from: string;
  /** Who receives. */
  to: string | string[];
  /** File name for the receiver. */
  name?: string;
  /** Repeated with the same key, also by another process, the image is sent once. */
  key?: string;
}

export interface Receiving {
  /** If false, `receive` returns when no image waits. */
  forever?: boolean;
  /** Ends `receive` after the present image. */
  signal?: AbortSignal;
}

/** An image as the gateway describes it. */
interface Facts {
  place: number;
  from: string;
  name: string;
  bytes: number;
  checksum: string;
  accepted_ms: number;
  is_damaged: boolean;
  href: string;
}

/** Some images of an inbox. */
interface Page {
  name: string;
  inbox: string;
  images: Facts[];
}

type Ask = (path: string, request?: RequestInit) => Promise<Response>;

/** An image that waits for its receiver. */
export class Image {
  /** For whom it waits. */
  readonly to: string;
  /** The id of the inbox. A name that is registered anew gets another one, whose places begin at 1 again. */
  readonly inbox: string;
  /** Its place in the inbox. */
  readonly place: number;
  /** Who sent it. */
  readonly from: string;
  /** The sender's file name: a hint. Use `safeName` for files. */
  readonly name: string;
  /** Its length. */
  readonly length: number;
  /** CRC-64 of its bytes. */
  readonly checksum: string;
  readonly accepted: Date;
  /** No server has its bytes any more. Reading it fails. */
  readonly isDamaged: boolean;
  readonly #ask: Ask;
  readonly #href: string;
  readonly #patience: number;

  /** @internal */
  constructor(ask: Ask, patience: number, page: Page, facts: Facts) {
    this.to = page.name;
    this.inbox = page.inbox;
    this.#ask = ask;
    this.#patience = patience;
    this.#href = facts.href;
    this.place = facts.place;
    this.from = facts.from;
    this.name = facts.name;
    this.length = facts.bytes;
    this.checksum = facts.checksum;
    this.accepted = new Date(facts.accepted_ms);
    this.isDamaged = facts.is_damaged;
  }

  /** The same when the image comes again. No other image has it. */
  get id(): string {
    return `${this.inbox}-${this.place}`;
  }

  /** The name without what could lead out of a folder. */
  get safeName(): string {
    const last = this.name.replaceAll("\\", "/").split("/").pop() ?? "";
    return last.replace(/[^\p{L}\p{N}_ .()+-]/gu, "_").replace(/^[. ]+|[. ]+$/g, "") || "image";
  }

  /** The bytes, a piece at a time. If a node fails, another one continues. */
  async *stream(): AsyncGenerator<Uint8Array> {
    let done = 0;
    let moved = Date.now();
    while (done < this.length) {
      const answer = await this.#ask(this.#href, { headers: done ? { Range: `bytes=${done}-` } : {} });
      const reader = answer.body!.getReader();
      try {
        for (;;) {
          const piece = await next(reader);
          if (!piece) break;
          done += piece.length;
          moved = Date.now();
          yield piece;
        }
      } finally {
        await reader.cancel().catch(() => {});
      }
      if (done < this.length && Date.now() - moved > this.#patience) {
        throw new HeliographError(0, `the image at place ${this.place} does not arrive whole`);
      }
    }
  }

  /** All bytes. */
  async bytes(): Promise<Uint8Array> {
    const all = new Uint8Array(this.length);
    let end = 0;
    for await (const piece of this.stream()) {
      all.set(piece, end);
      end += piece.length;
    }
    return all;
  }
}

/** A cluster. */
export class Heliograph {
  readonly #addresses: string[];
  readonly #token: string | undefined;
  readonly #patience: number;

  constructor(addresses: string | string[] = "http://127.0.0.1:7480", options: Options = {}) {
    this.#addresses = [addresses].flat().map((address) => address.replace(/\/$/, ""));
    if (!this.#addresses.length) throw new TypeError("name at least one address, such as http://127.0.0.1:7480");
    this.#token = options.token;
    this.#patience = options.patience ?? 60_000;
  }

  /** Gives the name an inbox, unless it has one. */
  async register(name: string): Promise<void> {
    await this.#json(`/v1/inboxes/${encodeURIComponent(name)}`, { method: "PUT" });
  }

  /** Sends an image, and returns once it is accepted. */
  async send(image: Blob | Uint8Array, { from, to, name = "image", key }: Sending): Promise<Receipt> {
    const query = new URLSearchParams({ from, to: [to].flat().join(), name });
    const headers = { "Idempotency-Key": key ?? crypto.randomUUID() };
    return this.#json(`/v1/images?${query}`, { method: "POST", body: image as BodyInit, headers });
  }

  /** The first images that wait for a receiver, or those that follow an image. They stay. */
  async waiting(name: string, after?: Image): Promise<Image[]> {
    const page = await this.#json<Page>(`/v1/inboxes/${encodeURIComponent(name)}${following(after)}`);
    const ask: Ask = (path, request) => this.#ask(path, request);
    return page.images.map((facts) => new Image(ask, this.#patience, page, facts));
  }

  /** Says that this image and all before it were received. The cluster deletes them. */
  async acknowledge(image: Image): Promise<void> {
    const body = JSON.stringify({ upto: image.place });
    await this.#json(`/v1/inboxes/${encodeURIComponent(image.to)}/ack?inbox=${image.inbox}`, { method: "POST", body });
  }

  /**
   * Calls `handle` for each image, in order, and acknowledges it afterwards. Returns how many there were.
   *
   * An image for which `handle` fails stays in the inbox.
   */
  async receive(
    name: string,
    handle: (image: Image) => unknown,
    { forever = true, signal }: Receiving = {},
  ): Promise<number> {
    let [count, toldAt] = [0, Date.now()];
    let done: Image | undefined, told: Image | undefined;
    const acknowledge = async () => {
      if (done && done !== told) await this.acknowledge(done);
      [told, toldAt] = [done, Date.now()];
    };
    try {
      while (!signal?.aborted) {
        const images = await this.waiting(name, done);
        for (const image of images) {
          await handle(image);
          count++;
          done = image;
          if (Date.now() - toldAt > ACKNOWLEDGE_MS) await acknowledge();
          if (signal?.aborted) break;
        }
        if (!images.length) {
          await acknowledge();
          if (!forever) break;
          await this.#wait(name, done, signal);
        }
      }
    } finally {
      await acknowledge();
    }
    return count;
  }

  /** Returns when an image comes, or after a while. */
  async #wait(name: string, after?: Image, signal?: AbortSignal): Promise<void> {
    const stop = new AbortController();
    const end = () => stop.abort();
    signal?.addEventListener("abort", end);
    try {
      const answer = await this.#ask(`/v1/inboxes/${encodeURIComponent(name)}/events${following(after)}`, { signal: stop.signal });
      const reader = answer.body!.pipeThrough(new TextDecoderStream()).getReader();
      for (let text = ""; !text.includes("data:"); ) {
        const piece = await next(reader);
        if (piece === undefined) return;
        text = text.slice(-5) + piece;
      }
    } catch (error) {
      if (error instanceof HeliographError) throw error;
    } finally {
      signal?.removeEventListener("abort", end);
      stop.abort();
    }
  }

  async #json<T>(path: string, request: RequestInit = {}): Promise<T> {
    return (await this.#ask(path, request, (answer) => answer.json())) as T;
  }

  /** The answer to a request, which is repeated until there is one. `read` is part of it. */
  async #ask(path: string, request?: RequestInit): Promise<Response>;
  async #ask<T>(path: string, request: RequestInit, read: (answer: Response) => Promise<T>): Promise<T>;
  async #ask(path: string, request: RequestInit = {}, read?: (answer: Response) => Promise<unknown>): Promise<unknown> {
    const headers = new Headers(request.headers);
    if (this.#token) headers.set("Authorization", `Bearer ${this.#token}`);
    const { body } = request;
    const bytes = body instanceof Blob ? body.size : body instanceof Uint8Array ? body.length : 0;
    let until: number | undefined;
    for (let pause = 50; ; pause = Math.min(pause * 2, 2000)) {
      const address = this.#addresses[0]!;
      let failure: HeliographError;
      const silence = new AbortController();
      const timer = setTimeout(() => silence.abort("timed out"), SILENCE_MS + bytes / UPLOAD_BYTES_PER_MS);
      const signal = request.signal ? AbortSignal.any([request.signal, silence.signal]) : silence.signal;
      try {
        const answer = await fetch(address + path, { ...request, headers, signal });
        if (answer.ok) return read ? await read(answer) : answer;
        failure = new HeliographError(answer.status, await problem(answer));
      } catch (error) {
        if (request.signal?.aborted) throw error;
        failure = new HeliographError(0, `${address} does not answer (${error}): is the node running?`);
      } finally {
        clearTimeout(timer);
      }
      until ??= Date.now() + this.#patience;
      const isFinal = failure.status >= 400 && failure.status < 500 && ![408, 429].includes(failure.status);
      if (isFinal || Date.now() >= until) throw failure;
      if (address === this.#addresses[0]) this.#addresses.push(this.#addresses.shift()!);
      await new Promise((again) => setTimeout(again, pause));
    }
  }
}

/** The query for what follows an image in its inbox. */
function following(image?: Image): string {
  return image ? `?inbox=${image.inbox}&after=${image.place}` : "";
}

/** The next piece of an answer; none if the answer ended, broke or fell silent. */
async function next<T>(reader: ReadableStreamDefaultReader<T>): Promise<T | undefined> {
  const timer = setTimeout(() => reader.cancel().catch(() => {}), SILENCE_MS);
  const piece = await reader.read().catch(() => undefined);
  clearTimeout(timer);
  return piece?.value;
}

async function problem(answer: Response): Promise<string> {
  const text = await answer.text();
  try {
    return String(JSON.parse(text).detail);
  } catch {
    return text.slice(0, 300) || "the server gave no reason";
  }
}
