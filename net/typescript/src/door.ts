// The gateways of a cluster: which one is asked, and when a request is repeated.

import { ForeignError, HeliographError, SilenceError, UntrustedError, ours } from "./errors.js";
import { Failback } from "./failback.js";
import { type Key, KeyFile } from "./keys.js";
import { Liveness } from "./liveness.js";
import { type Outgoing, UNASKED_BYTES_MAX, fetchInSlices, isNode, ownAddresses, request } from "./node.js";
import { withCode } from "./refusals.js";
import { TIMER_MS_MAX, pause } from "./time.js";

/** A request that hears nothing for this long is repeated, even if its node answers probes. A node itself waits 30 seconds for its cluster. */
export const SILENCE_MS = 35_000;
/** `fetch` does not tell how an upload goes, so an image gets the time that it needs at this rate. */
const UPLOAD_BYTES_PER_MS = 16;
/** No JSON document of a gateway has more. */
const DOCUMENT_BYTES_MAX = 4 << 20;
const PAUSE_MS_MIN = 50;
const PAUSE_MS_MAX = 2000;
/** Shorter, so that a worker is back before its lease runs out. */
const OUTAGE_PAUSE_MS_MAX = 1000;
/** With these, a proxy says that it does not reach its gateway. */
const UNREACHED = [502, 504];
const TIMED_OUT = "timed out";
const CHECK = "check the address, and any proxy in between";

/** What a request has beside its method and path. */
export interface Asking {
  headers?: Record<string, string>;
  body?: Blob | Uint8Array;
  signal?: AbortSignal;
  cache?: "reload";
  /** A field of the answer. Any server can say 200; this shows that a gateway did. */
  expects?: string;
  /** Statuses that are thrown at once, since the caller handles them. */
  final?: number[];
  /** In place of `SILENCE_MS`. */
  silenceMs?: number;
}

/** Is told how repeated requests go. */
export interface Observer {
  onProgress(hadFailed: boolean): void;
  /** True: the request is repeated, whatever its status and the patience. */
  onFailure(failure: HeliographError): boolean;
}

/** An answer whose body is still to be read, or to be closed. */
export class Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  readonly #address: string;
  readonly #liveness: Liveness;
  readonly #leave: () => void;

  constructor(response: Response, address: string, liveness: Liveness, leave: () => void) {
    this.status = response.status;
    this.headers = response.headers;
    this.#reader = response.body?.getReader();
    this.#address = address;
    this.#liveness = liveness;
    this.#leave = leave;
  }

  /** The next piece; none if the answer ended, broke or fell silent. */
  async piece(silenceMs: number = SILENCE_MS): Promise<Uint8Array | undefined> {
    const stop = afterSilence(silenceMs, () => {
      this.#leave();
      this.close();
    });
    const unwatch = this.#liveness.watch(() => this.close());
    const next = await this.#reader?.read().catch(() => undefined);
    stop();
    unwatch();
    if (next?.value) this.#liveness.onHeard();
    return next?.value;
  }

  close(): void {
    this.#reader?.cancel().catch(() => undefined);
  }

  /** The body, which is a JSON object. */
  async document<T>(expects?: string): Promise<T> {
    const text = await this.text();
    const found = parsed<T>(text);
    if (!found || (expects && !Object.hasOwn(found, expects))) throw this.fails(`answered ${this.status} with ${gist(text)}`);
    return found;
  }

  async text(): Promise<string> {
    const decoder = new TextDecoder();
    let text = "";
    for (let piece; text.length < DOCUMENT_BYTES_MAX && (piece = await this.piece()); ) {
      text += decoder.decode(piece, { stream: true });
    }
    this.close();
    return text;
  }

  /** The error for an answer that is of no use. Later requests go to the next address. */
  fails(what: string): HeliographError {
    this.#leave();
    return new HeliographError(0, `${this.#address} ${what}: ${CHECK}`);
  }

  /** The error that this answer reports. */
  async refusal(): Promise<HeliographError> {
    const text = await this.text();
    const problem = parsed<{ detail?: unknown; status?: unknown; reason?: unknown }>(text);
    // Many web frameworks write a `detail`, too.
    const Kind = problem?.status === this.status ? HeliographError : ForeignError;
    if (problem?.detail !== undefined) return withCode(new Kind(this.status, String(problem.detail)), problem.reason);
    const remedy = this.status === 413 ? "raise the proxy's limit for bodies (client_max_body_size in nginx)" : CHECK;
    return new ForeignError(this.status, `${this.#address} answered ${this.status} with ${gist(text)}: ${remedy}`);
  }
}

/** Puts a random address first, of this machine if there is any. Clients with the same list must not all load one node. */
function spread(addresses: string[]): string[] {
  if (addresses.length < 2) return addresses;
  const own = ["localhost", "::1", ...ownAddresses()];
  const local = addresses.filter((address) => {
    const host = /^\w+:\/\/(\[[^\]]*|[^:/]*)/.exec(address)?.[1]?.replace("[", "") ?? "";
    return own.includes(host) || /^127(\.\d+){3}$/.test(host);
  });
  const choices = local.length ? local : addresses;
  const first = addresses.indexOf(choices[Math.floor(Math.random() * choices.length)]!);
  return [...addresses.slice(first), ...addresses.slice(0, first)];
}

/** Asks one gateway until it fails, then the next, until the first is back. */
export class Door {
  addresses: string[];
  observer: Observer | undefined;
  readonly patience: number;
  readonly #token: string | undefined;
  #keyFile: KeyFile | undefined;
  /** Addresses whose last certificate was not from the cluster's authorities. */
  #public = new Set<string>();
  #liveness: Map<string, Liveness>;
  #failback: Failback;

  constructor(addresses: string[], patience: number, token?: string, keyFile?: string) {
    this.addresses = spread(addresses).map((address) => address.replace(/\/+$/, ""));
    this.patience = patience;
    this.#token = token;
    this.#keyFile = keyFile === undefined ? undefined : new KeyFile(keyFile);
    this.#liveness = new Map(this.addresses.map((address) => [address, this.#newLiveness(address)]));
    this.#failback = new Failback(this.addresses[0]);
  }

  get canReplaceKey(): boolean {
    return !this.#token && this.#keyFile?.isText === false;
  }

  /** A view with an observer of its own. It shares the key, the connections and the order of the addresses. */
  observed(observer: Observer, patience: number = this.patience): Door {
    const view = new Door([], patience, this.#token);
    view.addresses = this.addresses;
    view.observer = observer;
    view.#keyFile = this.#keyFile;
    view.#public = this.#public;
    view.#liveness = this.#liveness;
    view.#failback = this.#failback;
    return view;
  }

  /** The answer to a request, which is repeated until there is one. */
  async json<T>(method: string, path: string, asking?: Asking): Promise<T> {
    for (const retries = new Retries(this); ; ) {
      try {
        const document = await (await this.once(method, path, asking)).document<T>(asking?.expects);
        retries.onProgress();
        return document;
      } catch (error) {
        if (asking?.final?.includes(ours(error).status)) throw error;
        await retries.after(error);
      }
    }
  }

  /** The answer of the first gateway that knows labels. `ask` gives none if the present one is older. */
  async jsonOfNewer<T>(ask: () => Promise<T | undefined>, what: string): Promise<T> {
    for (let left = this.addresses.length; left > 0; left--) {
      const address = this.choose();
      const answer = await ask();
      if (answer) return answer;
      this.leave(address);
    }
    throw new HeliographError(501, `the gateway is too old to ${what}: upgrade it`);
  }

  /** One attempt, which fails unless the status is 2xx. */
  async once(method: string, path: string, asking: Asking = {}): Promise<Answer> {
    const key = await this.#keyFile?.key();
    try {
      return await this.#ask(method, path, asking, key);
    } catch (error) {
      // The file may have been replaced since it was last read.
      const fresh = this.canReplaceKey && isKeyRefused(ours(error)) ? await this.#keyFile?.freshKey() : key;
      if (fresh?.token === key?.token) throw error;
      return this.#ask(method, path, asking, fresh);
    }
  }

  /** Goes on to the next address, unless another request has already left this one. */
  leave(address: string = this.addresses[0]!): void {
    if (address !== this.addresses[0]) return;
    this.addresses.push(this.addresses.shift()!);
    this.#failback.onLeft();
  }

  /** The address for the next request. */
  choose(): string {
    const first = this.#failback.first!;
    if (this.addresses[0] !== first && this.#failback.returnsNow((signal) => this.#isReady(first, signal).catch(() => false))) {
      this.addresses.push(...this.addresses.splice(0, this.addresses.indexOf(first)));
    }
    return this.addresses[0]!;
  }

  /** Meanwhile only a failure leads to another gateway. */
  pinned<T>(upload: () => Promise<T>): Promise<T> {
    return this.#failback.pinned(upload);
  }

  async #ask(method: string, path: string, { body, cache, silenceMs = SILENCE_MS, ...asking }: Asking, key?: Key): Promise<Answer> {
    const token = this.#token || key?.token;
    const headers = { ...asking.headers, ...(token && { Authorization: `Bearer ${token}` }) };
    new Headers(headers); // Fails at once for a value that no header can have.
    const address = this.choose();
    const bytes = body instanceof Blob ? body.size : (body?.length ?? 0);
    const stop = new AbortController();
    const end = (): void => stop.abort(TIMED_OUT);
    const heard = afterSilence(silenceMs + bytes / UPLOAD_BYTES_PER_MS, end);
    const liveness = this.#liveness.get(address)!;
    const unwatch = liveness.watch(() => stop.abort("it fell silent, while another node answers"));
    asking.signal?.addEventListener("abort", end);
    let response: Response;
    try {
      asking.signal?.throwIfAborted();
      response = await this.#send(address, path, { method, headers, body, signal: stop.signal, ...(cache && { cache }) }, key);
    } catch (error) {
      asking.signal?.throwIfAborted();
      // A file that has changed cannot be read any more, and another attempt would not help.
      if (body instanceof Blob) await body.slice(0, 1).arrayBuffer();
      this.leave(address);
      throw unreachable(address, error, stop.signal.reason === TIMED_OUT);
    } finally {
      heard();
      unwatch();
      asking.signal?.removeEventListener("abort", end);
    }
    liveness.onHeard();
    const answer = new Answer(response, address, liveness, () => this.leave(address));
    if (response.ok) return answer;
    const failure = await answer.refusal();
    if (!isFinal(failure)) this.leave(address);
    throw failure;
  }

  #newLiveness(address: string): Liveness {
    return new Liveness(address, {
      others: this.addresses.filter((other) => other !== address),
      probe: (target, signal) => this.#probe(target, signal).catch(() => false),
      moveTo: (successor): void => {
        if (this.addresses[0] !== address) return;
        while (this.addresses[0] !== successor) this.leave();
      },
    });
  }

  /** Whether it answers. A refusal counts, since a proxy may not pass this path on. */
  async #probe(address: string, signal: AbortSignal): Promise<boolean> {
    const response = await this.#sendProbe(address, "/livez", signal);
    // Read to its end, so that the connection is kept.
    await response.body?.pipeTo(new WritableStream());
    if (UNREACHED.includes(response.status)) return false;
    this.#liveness.get(address)!.onHeard();
    return true;
  }

  async #isReady(address: string, signal: AbortSignal): Promise<boolean> {
    const response = await this.#sendProbe(address, "/readyz?strict=true", signal);
    const answer = new Answer(response, address, this.#liveness.get(address)!, () => undefined);
    return (await answer.text()) === "ready\n";
  }

  async #sendProbe(address: string, path: string, signal: AbortSignal): Promise<Response> {
    const outgoing: Outgoing = { method: "GET", headers: {}, body: undefined, signal, cache: "no-store", redirect: "manual" };
    return this.#send(address, path, outgoing, await this.#keyFile?.key());
  }

  async #send(address: string, path: string, outgoing: Outgoing, key?: Key): Promise<Response> {
    const agent = address.startsWith("https:") ? key?.agent : undefined;
    if (!agent) return fetched(address + path, outgoing);
    const attempt = (isPublic: boolean): Promise<Response> =>
      isPublic ? fetched(address + path, outgoing) : request(address + path, outgoing, agent);
    const isPublic = this.#public.has(address);
    try {
      return await attempt(isPublic);
    } catch (error) {
      if (!isUntrusted(error)) throw error;
    }
    const response = await attempt(!isPublic);
    if (isPublic) this.#public.delete(address);
    else this.#public.add(address);
    return response;
  }
}

/** The pauses between the attempts of one request, and their end. */
export class Retries {
  readonly #patience: number;
  readonly #addresses: number;
  readonly #observer: Observer | undefined;
  #until: number | undefined;
  #pause = PAUSE_MS_MIN;
  #untrusted = 0;

  constructor(door: Door, patience: number = door.patience) {
    this.#patience = patience;
    this.#addresses = door.addresses.length;
    this.#observer = door.observer;
  }

  /** Earlier failures no longer count. */
  onProgress(): void {
    this.#observer?.onProgress(this.#pause > PAUSE_MS_MIN);
    this.#until = undefined;
    this.#pause = PAUSE_MS_MIN;
    this.#untrusted = 0;
  }

  /** Waits until the next attempt is due, or throws the failure. */
  async after(error: unknown): Promise<void> {
    const failure = ours(error);
    this.#until ??= performance.now() + this.#patience;
    if (this.#observer?.onFailure(failure)) return this.#wait(OUTAGE_PAUSE_MS_MAX);
    this.#untrusted = failure instanceof UntrustedError ? this.#untrusted + 1 : 0;
    if (isFinal(failure) || this.#untrusted >= this.#addresses || performance.now() >= this.#until) throw failure;
    await this.#wait(PAUSE_MS_MAX);
  }

  async #wait(pauseMsMax: number): Promise<void> {
    await pause(this.#pause);
    this.#pause = Math.min(this.#pause * 2, pauseMsMax);
  }
}

/** Whether another attempt would fail in the same way. */
export function isFinal({ status }: HeliographError): boolean {
  return status >= 300 && status < 500 && status !== 408 && status !== 429;
}

export function isKeyRefused({ status }: HeliographError): boolean {
  return status === 401 || status === 403;
}

/** A JSON object, if the text is one. */
export function parsed<T>(text: string): T | undefined {
  try {
    const found: unknown = JSON.parse(text);
    return found && typeof found === "object" ? (found as T) : undefined;
  } catch {
    return undefined;
  }
}

async function fetched(url: string, outgoing: Outgoing): Promise<Response> {
  const { body, signal } = outgoing;
  try {
    return await (isNode && body instanceof Blob ? fetchInSlices(url, outgoing, body) : fetch(url, outgoing as RequestInit));
  } catch (error) {
    // If a server refuses a body and closes the connection, `fetch` loses the answer.
    const bytes = body instanceof Blob ? body.size : (body?.length ?? 0);
    if (!isNode || bytes <= UNASKED_BYTES_MAX || signal.aborted) throw error;
    return request(url, outgoing).catch(() => Promise.reject(error));
  }
}

/** Calls `end` after a silence, unless the result is called first. What arrived while the program was busy is read before. */
function afterSilence(ms: number, end: () => void): () => void {
  let timer = setTimeout(() => (timer = setTimeout(end, 500)), Math.min(ms, TIMER_MS_MAX));
  return () => clearTimeout(timer);
}

/** `fetch` wraps the reason. */
function reason(error: unknown): unknown {
  return error instanceof Error && error.cause ? error.cause : error;
}

function isUntrusted(error: unknown): boolean {
  return /CERT|UNABLE_TO_VERIFY|INVALID_PURPOSE/.test(String(Object(reason(error)).code));
}

function unreachable(address: string, error: unknown, isSilent: boolean): HeliographError {
  if (isUntrusted(error)) {
    const remedy = "pass a key file of this cluster as `keyFile`, or use the host that the certificate names";
    return new UntrustedError(0, `the certificate of ${address} is not trusted (${reason(error)}): ${remedy}`);
  }
  return new (isSilent ? SilenceError : HeliographError)(0, `${address} does not answer (${reason(error)}): is the node running?`);
}

/** The title of a page, or the start of a text. */
function gist(text: string): string {
  const title = /<(?:title|h1)>([^<]+)/i.exec(text.slice(0, 4096))?.[1] ?? text;
  return text ? JSON.stringify(title.slice(0, 200).replace(/\s+/g, " ").trim()) : "no reason";
}
