// The gateways of a cluster: which one is asked, and when a request is repeated.

import { CLUSTER_HEADER, clusterId } from "./affinity.js";
import { SLOW_HEADER } from "./departure.js";
import { NotGatewayError, HeliographError, SilenceError, ForeignClusterError, UPGRADE, UnconnectedError, UntrustedError, ours } from "./errors.js";
import { PROBE_MS_MAX } from "./failback.js";
import { type Gateway, Gateways, type Probes } from "./gateways.js";
import { type Key, KeyFile } from "./keys.js";
import { OTHERS_MAX, sample } from "./liveness.js";
import { RETRY_MS } from "./lookup.js";
import { type Outgoing, UNASKED_BYTES_MAX, fetchInSlices, isNode, request, toAddress } from "./node.js";
import { NO_SUCH_ROUTE, UNKNOWN_KEY, codeOf, isUnknown, withCode } from "./refusals.js";
import { Round } from "./round.js";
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
/** A gateway that has shown its cluster after a refusal is not asked again for so long. */
const CLEARED_MS = 1000;
/** For learning the cluster's id in the background. Short, since Node.js does not exit meanwhile. */
const LEARN_MS_MAX = 3000;
/** The default port of the native protocol, which `helio` uses. It hangs up on HTTP. */
const NATIVE_PORT = 7400;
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

/** A request, for any gateway. */
interface Call extends Asking {
  method: string;
  path: string;
}

/** Is notified about the retries of requests. */
export interface Observer {
  onProgress(hadFailed: boolean): void;
  /** True: the request is repeated, whatever its status and the patience. */
  onFailure(failure: HeliographError): boolean;
}

/** An answer whose body is still to be read, or to be closed. */
export class Answer {
  readonly status: number;
  readonly headers: Headers;
  /** The gateway's cluster. `helio gateway` names none, and a proxy may drop the header. */
  readonly cluster: string | undefined;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  readonly #gateway: Gateway;
  readonly #leave: () => void;

  constructor(response: Response, gateway: Gateway, leave: () => void) {
    this.status = response.status;
    this.headers = response.headers;
    this.#reader = response.body?.getReader();
    this.cluster = clusterId(response.headers.get(CLUSTER_HEADER));
    this.#gateway = gateway;
    this.#leave = leave;
  }

  /** Whether its gateway is slow, and the client has gone on to another. A stream should then be opened again. */
  get isLeftBehind(): boolean {
    return this.#gateway.isSlow && !this.#gateway.isPresent;
  }

  /** The next piece; none if the answer ended, broke or fell silent. */
  async piece(silenceMs: number = SILENCE_MS): Promise<Uint8Array | undefined> {
    const stop = afterSilence(silenceMs, () => {
      this.#leave();
      this.close();
    });
    const unwatch = this.#gateway.liveness.watch(() => this.close());
    const next = await this.#reader?.read().catch(() => undefined);
    stop();
    unwatch();
    if (next?.value) this.#gateway.liveness.onHeard();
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
    return new HeliographError(0, `${this.#gateway.address} ${what}: ${CHECK}`);
  }

  /** The error that this answer reports. */
  async refusal(): Promise<HeliographError> {
    const text = await this.text();
    const problem = parsed<{ detail?: unknown; status?: unknown; reason?: unknown }>(text);
    // Many web frameworks write a `detail`, too.
    const Kind = problem?.status === this.status ? HeliographError : NotGatewayError;
    if (problem?.detail !== undefined) return withCode(new Kind(this.status, String(problem.detail)), problem.reason);
    const remedy = this.status === 413 ? "raise the proxy's limit for bodies (client_max_body_size in nginx)" : CHECK;
    return new NotGatewayError(this.status, `${this.#gateway.address} answered ${this.status} with ${gist(text)}: ${remedy}`);
  }
}

/** Asks one gateway until it fails or is slow, then the next, until the first is back. */
export class Transport {
  observer: Observer | undefined;
  readonly patience: number;
  readonly #gateways: Gateways;
  readonly #token: string | undefined;
  #keyFile: KeyFile | undefined;

  constructor(addresses: string[] | Gateways, patience: number, token?: string, keyFile?: string) {
    const probes: Probes = {
      isAlive: (gateway, signal) => this.#probe(gateway, signal).catch(() => false),
      clusterIfUnready: (gateway) => this.#clusterIfUnready(gateway, AbortSignal.timeout(PROBE_MS_MAX)).catch(() => undefined),
      isReadyIn: (gateway, cluster) => this.#isReady(gateway, AbortSignal.timeout(PROBE_MS_MAX), cluster).catch(() => false),
    };
    this.#gateways = addresses instanceof Gateways ? addresses : new Gateways(addresses, probes);
    this.patience = patience;
    this.#token = token;
    this.#keyFile = keyFile === undefined ? undefined : new KeyFile(keyFile);
  }

  /** The number of gateways. */
  get size(): number {
    return this.#gateways.all.length;
  }

  /** Whether the next success chooses the client's cluster. */
  get isUndecided(): boolean {
    return this.#gateways.hasChoice && !this.#gateways.affinity.hasSucceeded;
  }

  get canReplaceKey(): boolean {
    return !this.#token && this.#keyFile?.isText === false;
  }

  /** A view with an observer of its own. It shares the key, the connections and the order of the addresses. */
  observed(observer: Observer, patience: number = this.patience): Transport {
    const view = new Transport(this.#gateways, patience, this.#token);
    view.observer = observer;
    view.#keyFile = this.#keyFile;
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

  /** One attempt in the client's cluster, which fails unless the status is 2xx. */
  async once(method: string, path: string, asking: Asking = {}): Promise<Answer> {
    const call = { ...asking, method, path };
    let gateway = await this.#choose();
    for (const round = new Round(this.#gateways, gateway); ; gateway = await round.next()) {
      let answer: Answer;
      try {
        if (round.refusers.size && !(await this.#mayKnowMore(gateway, call, round.refusers))) continue;
        answer = await this.#visit(gateway, call, round.cluster);
      } catch (error) {
        round.onFailure(ours(error));
        continue;
      }
      round.onSuccess();
      const { affinity, hasChoice } = this.#gateways;
      if (hasChoice && isSuccess(path, answer)) {
        affinity.onSuccess(gateway.cluster, round.lost);
        if (affinity.learnsNow()) void this.#learn(gateway).catch(() => undefined);
        if (gateway.isSlow) this.#onSlow(gateway);
      }
      return answer;
    }
  }

  /** Goes on to the next address, unless another request has already left this one. */
  leave(gateway: Gateway = this.#gateways.present): void {
    if (gateway === this.#gateways.present) this.#gateways.replace(gateway, this.#gateways.after(gateway)[0]!);
  }

  /** Meanwhile only a failure leads to another gateway. */
  pinned<T>(upload: () => Promise<T>): Promise<T> {
    return this.#gateways.failback.pinned(upload);
  }

  /** The gateway for the next request. */
  async #choose(): Promise<Gateway> {
    const gateways = this.#gateways;
    gateways.refresh();
    gateways.leaveSlow();
    const { first } = gateways;
    if (gateways.present !== first && gateways.failback.returnsNow((signal) => this.#isReady(first, signal).catch(() => false))) {
      gateways.present = first;
    }
    if (gateways.present.isUnresolved) {
      const { lookup } = gateways.present.host;
      lookup?.start(RETRY_MS);
      await lookup?.wait();
      gateways.refresh();
    }
    return gateways.present;
  }

  /** Throws `ForeignClusterError` if the gateway is not of `cluster`. */
  async #visit(gateway: Gateway, call: Call, cluster: string | undefined): Promise<Answer> {
    if (!cluster) return this.#askWithKey(gateway, call);
    const isChecked = (gateway.cluster ?? cluster) === cluster && performance.now() < gateway.checkedUntil;
    if (!isChecked) await this.#check(gateway, call, cluster);
    try {
      return await this.#askWithKey(gateway, call, cluster);
    } catch (error) {
      // Another process may have taken the address between two requests. Not every gateway says so by itself.
      const isSuspect = ours(error).status === 409 || isUnknown(ours(error));
      if (isSuspect && performance.now() - gateway.clearedAt >= CLEARED_MS) {
        await this.#check(gateway, call, cluster);
        gateway.clearedAt = performance.now();
      }
      throw error;
    }
  }

  /** Throws `ForeignClusterError` if the gateway is not of `cluster`. One that cannot tell passes. */
  async #check(gateway: Gateway, asking: Asking, cluster: string): Promise<void> {
    let found: string;
    try {
      found = await this.#identify(gateway, asking);
    } catch (error) {
      const failure = ours(error);
      if (codeOf(failure) === UNKNOWN_KEY) {
        gateway.onBroken();
        throw this.#onForeignCluster(gateway, "does not know the client's key", cluster);
      }
      if (!isFinal(failure)) throw failure;
      // Either a proxy hides the id, or the request itself will be refused as well.
      if (!isKeyRefused(failure) || failure instanceof NotGatewayError) gateway.onIdentified(undefined);
      return;
    }
    if (found !== cluster) throw this.#onForeignCluster(gateway, `belongs to cluster ${found}`, cluster);
  }

  /** The id of its cluster. A gateway whose answers lack it must ask all nodes for their status. */
  async #identify(gateway: Gateway, { signal, silenceMs }: Asking): Promise<string> {
    // A proxy may pass on only `/v1`. To a browser, its refusal looks like an outage.
    const reported = isNode ? (await this.#glance(gateway, { signal, silenceMs })).cluster : undefined;
    if (reported) return reported;
    const answer = await this.#askWithKey(gateway, { method: "GET", path: "/v1/cluster", cache: "reload", signal, silenceMs });
    const cluster = clusterId((await answer.document<{ cluster: unknown }>("cluster")).cluster);
    if (!cluster) throw answer.fails("reaches no node of a cluster");
    gateway.onIdentified(cluster);
    return cluster;
  }

  async #learn(gateway: Gateway): Promise<void> {
    this.#gateways.affinity.onSuccess(await this.#identify(gateway, { signal: AbortSignal.timeout(LEARN_MS_MAX) }));
  }

  /** Whether it runs, and may be of another cluster than these. */
  async #mayKnowMore(gateway: Gateway, asking: Asking, refusers: ReadonlySet<string | undefined>): Promise<boolean> {
    try {
      const answer = await this.#glance(gateway, asking);
      return answer.cluster ? !refusers.has(answer.cluster) : answer.status < 500;
    } catch (error) {
      ours(error);
      return false;
    }
  }

  /** The answer to `/readyz`, whatever its status. */
  async #glance(gateway: Gateway, { signal, silenceMs }: Asking): Promise<Answer> {
    const call: Call = { method: "GET", path: "/readyz", cache: "reload", signal, silenceMs };
    const answer = await this.#reach(gateway, call, await this.#keyFile?.key());
    await answer.text();
    return answer;
  }

  #onForeignCluster(gateway: Gateway, finding: string, cluster: string): ForeignClusterError {
    this.leave(gateway);
    const remedy = "stop that node, or restart this program if the cluster was rebuilt";
    const text = `${gateway} ${finding}, so the client stays with cluster ${cluster} and skips it: ${remedy}`;
    this.#gateways.affinity.onForeignCluster(text);
    return new ForeignClusterError(0, text);
  }

  async #askWithKey(gateway: Gateway, call: Call, cluster?: string): Promise<Answer> {
    const key = await this.#keyFile?.key();
    try {
      return await this.#ask(gateway, call, key, cluster);
    } catch (error) {
      // The file may have been replaced since it was last read.
      const fresh = this.canReplaceKey && isKeyRefused(ours(error)) ? await this.#keyFile?.freshKey() : key;
      if (fresh?.token === key?.token) throw error;
      return this.#ask(gateway, call, fresh, cluster);
    }
  }

  async #ask(gateway: Gateway, call: Call, key: Key | undefined, cluster: string | undefined): Promise<Answer> {
    // A browser fails a request with a header that the server has not allowed.
    const meant = cluster && (isNode || gateway.hasHeader) && { [CLUSTER_HEADER]: cluster };
    const answer = await this.#reach(gateway, { ...call, headers: { ...call.headers, ...meant } }, key);
    if (cluster && (answer.cluster ?? cluster) !== cluster) {
      answer.close();
      throw this.#onForeignCluster(gateway, `belongs to cluster ${answer.cluster}`, cluster);
    }
    if (answer.status >= 200 && answer.status < 300) return answer;
    const failure = await answer.refusal();
    if (lacksRoute(call.path, failure)) failure.message += `. Check the address and any proxy, or ${UPGRADE}`;
    if (answer.cluster) gateway.clearedAt = performance.now();
    if (!isFinal(failure)) this.leave(gateway);
    throw failure;
  }

  /** The answer, whatever its status. */
  async #reach(gateway: Gateway, { method, path, body, cache, silenceMs = SILENCE_MS, ...asking }: Call, key?: Key): Promise<Answer> {
    const token = this.#token || key?.token;
    const headers = { ...asking.headers, ...(token && { Authorization: `Bearer ${token}` }) };
    new Headers(headers); // Fails at once for a value that no header can have.
    const bytes = body instanceof Blob ? body.size : (body?.length ?? 0);
    const stop = new AbortController();
    const end = (): void => stop.abort(TIMED_OUT);
    const heard = afterSilence(silenceMs + bytes / UPLOAD_BYTES_PER_MS, end);
    const unwatch = gateway.liveness.watch((why) => stop.abort(why));
    asking.signal?.addEventListener("abort", end);
    let response: Response;
    try {
      asking.signal?.throwIfAborted();
      response = await send(gateway, path, { method, headers, body, signal: stop.signal, ...(cache && { cache }) }, key);
    } catch (error) {
      asking.signal?.throwIfAborted();
      // A file that has changed cannot be read any more, and another attempt would not help.
      if (body instanceof Blob) await body.slice(0, 1).arrayBuffer();
      gateway.onBroken();
      this.leave(gateway);
      gateway.host.lookup?.start(RETRY_MS);
      throw unreachable(gateway, error, stop.signal.reason === TIMED_OUT);
    } finally {
      heard();
      unwatch();
      asking.signal?.removeEventListener("abort", end);
    }
    gateway.onAnswer();
    gateway.isSlow = response.headers.get(SLOW_HEADER) === "true";
    const answer = new Answer(response, gateway, () => this.leave(gateway));
    gateway.hasHeader = answer.cluster !== undefined;
    if (answer.cluster) gateway.onIdentified(answer.cluster);
    else if (UNREACHED.includes(answer.status)) gateway.onBroken();
    return answer;
  }

  /** Probes others in the background. Without the cluster's id, a foreign one would pass. */
  #onSlow(slow: Gateway): void {
    const gateways = this.#gateways;
    if (!slow.isPresent || !gateways.affinity.cluster || !gateways.departure.searchesNow()) return;
    const consider = async (other: Gateway): Promise<void> => {
      if (await this.#isReady(other, AbortSignal.timeout(PROBE_MS_MAX))) gateways.onSuccessor(slow, other);
    };
    for (const other of sample(gateways.othersThan(slow), OTHERS_MAX)) consider(other).catch(() => undefined);
  }

  /** Whether it answers. A refusal counts, since a proxy may not pass this path on. */
  async #probe(gateway: Gateway, signal: AbortSignal): Promise<boolean> {
    return (await this.#headOf(gateway, "/livez", signal)) !== undefined;
  }

  /** The probe is not strict, since a slow node still serves. A client that has no cluster yet goes by the gateway's. */
  async #clusterIfUnready(gateway: Gateway, signal: AbortSignal): Promise<string | undefined> {
    const head = await this.#headOf(gateway, "/readyz", signal);
    if (head?.status !== 503) return undefined;
    return this.#gateways.affinity.cluster ?? clusterId(head.headers.get(CLUSTER_HEADER));
  }

  /** The status and headers of the answer to a probe; none if a proxy has not reached the gateway. */
  async #headOf(gateway: Gateway, path: string, signal: AbortSignal): Promise<Pick<Response, "status" | "headers"> | undefined> {
    const response = await this.#sendProbe(gateway, path, signal);
    // Read to its end, so that the connection is kept.
    await response.body?.pipeTo(new WritableStream());
    if (UNREACHED.includes(response.status)) return undefined;
    gateway.liveness.onHeard();
    return response;
  }

  /** Whether it is fit to serve, and belongs to `wanted`: by default the client's cluster. */
  async #isReady(gateway: Gateway, signal: AbortSignal, wanted?: string): Promise<boolean> {
    const response = await this.#sendProbe(gateway, "/readyz?strict=true", signal);
    if ((await new Answer(response, gateway, () => undefined).text()) !== "ready\n") return false;
    const cluster = wanted ?? this.#gateways.affinity.cluster;
    if (cluster) await this.#check(gateway, { signal }, cluster);
    return true;
  }

  async #sendProbe(gateway: Gateway, path: string, signal: AbortSignal): Promise<Response> {
    const outgoing: Outgoing = { method: "GET", headers: {}, body: undefined, signal, cache: "no-store", redirect: "manual" };
    return send(gateway, path, outgoing, await this.#keyFile?.key());
  }
}

/** The pauses between the attempts of one request, and their end. */
export class Retries {
  readonly #patience: number;
  readonly #transport: Transport;
  readonly #observer: Observer | undefined;
  #until: number | undefined;
  #pause = PAUSE_MS_MIN;
  #untrusted = 0;

  constructor(transport: Transport, patience: number = transport.patience) {
    this.#patience = patience;
    this.#transport = transport;
    this.#observer = transport.observer;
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
    if (isFinal(failure) || this.#untrusted >= this.#transport.size || performance.now() >= this.#until) throw failure;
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

async function send(gateway: Gateway, path: string, given: Outgoing, key?: Key): Promise<Response> {
  const url = gateway.address + path;
  const outgoing = toAddress(url, given, gateway.ip);
  const agent = url.startsWith("https:") ? key?.agent : undefined;
  if (!agent) return fetched(url, outgoing);
  const attempt = (isPublic: boolean): Promise<Response> => (isPublic ? fetched(url, outgoing) : request(url, outgoing, agent));
  const { isPublic } = gateway;
  try {
    return await attempt(isPublic);
  } catch (error) {
    if (!isUntrusted(error)) throw error;
  }
  const response = await attempt(!isPublic);
  gateway.isPublic = !isPublic;
  return response;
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

/** False if any cluster would have answered so, whether or not it knows the client's receivers. */
function isSuccess(path: string, answer: Answer): boolean {
  if (path.startsWith("/v1/uploads")) return (answer.headers.get("Heliograph-Receipt") ?? "pending") !== "pending";
  return path !== "/v1/rights";
}

/** A gateway that would drop a path or labels has no routes under `/described`, and sends no codes. */
function lacksRoute(path: string, failure: HeliographError): boolean {
  const code = codeOf(failure);
  return code === NO_SUCH_ROUTE || (code === undefined && failure.status === 404 && path.includes("/described?"));
}

function unreachable({ address, ip }: Gateway, error: unknown, isSilent: boolean): HeliographError {
  const why = `${ip ? `${ip}: ` : ""}${reason(error)}`;
  if (isUntrusted(error)) {
    const remedy = "pass a key file of this cluster as `keyFile`, or use the host that the certificate names";
    return new UntrustedError(0, `the certificate of ${address} is not trusted (${why}): ${remedy}`);
  }
  const Kind = isSilent ? SilenceError : Object(reason(error)).syscall === "connect" ? UnconnectedError : HeliographError;
  let remedy = "is the node running?";
  if (address.endsWith(`:${NATIVE_PORT}`)) {
    remedy = `${NATIVE_PORT} may be the node's native port, but this module needs its HTTP port, 7480 by default`;
  }
  return new Kind(0, `${address} does not answer (${why}): ${remedy}`);
}

/** The title of a page, or the start of a text. */
function gist(text: string): string {
  const title = /<(?:title|h1)>([^<]+)/i.exec(text.slice(0, 4096))?.[1] ?? text;
  return text ? JSON.stringify(title.slice(0, 200).replace(/\s+/g, " ").trim()) : "no reason";
}
