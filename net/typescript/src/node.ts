// What only Node.js can do: read a key file, trust a cluster's authorities, choose an IP address of a name, ask before
// sending a body, and wait for processes and streams.
//
// Nothing is imported until it is needed, and bundlers cannot see the imports. So browsers load this file, too.

import type { ChildProcess } from "node:child_process";
import type * as Dns from "node:dns/promises";
import type * as Files from "node:fs/promises";
import type * as Http from "node:http";
import type * as Https from "node:https";
import type * as Os from "node:os";
import type * as Streams from "node:stream";

import { slices } from "./source.js";

/** A larger body is sent only when the server has agreed, or has been silent for `CONTINUE_MS`. */
export const UNASKED_BYTES_MAX = 64 << 10;
const CONTINUE_MS = 1000;
const KEPT_BYTES_MAX = 8 << 20;
/** `TextDecoder` drops a byte order mark, but does not choose the encoding by it. */
const ENCODINGS_BY_MARK: Record<string, string> = { fffe: "utf-16le", feff: "utf-16be" };

export const isNode: boolean = typeof process === "object" && Boolean(process.versions?.node);

/** One request, as `fetch` takes it. */
export interface Outgoing {
  method: string;
  headers: Record<string, string>;
  body: Blob | Uint8Array | undefined;
  signal: AbortSignal;
  cache?: "reload" | "no-store";
  redirect?: "manual";
  /** Is dialled in place of the URL's host name. `fetch` needs `dispatcher` for that. */
  ip?: string;
  dispatcher?: Dispatcher;
}

/** What carries out the requests of `fetch` in Node.js. It comes from the package undici. */
interface Dispatcher {
  dispatch(options: { origin: string | URL; headers: Record<string, string>; servername?: string }, handler: object): boolean;
}

/**
 * The dispatcher of `fetch`, if that connects by itself. None if the program has set a proxy, or in another runtime.
 *
 * All copies of undici in a process share one global dispatcher for each version of their interface. A handler must go to the one of
 * its own version: undici 8 refuses those of the `fetch` in Node.js 22 and 24, and leaves a wrapper for them.
 */
function directDispatcher(): Dispatcher | undefined {
  new Headers(); // Loads undici.
  const globals = globalThis as unknown as Record<symbol, Dispatcher | undefined>;
  const first = globals[Symbol.for("undici.globalDispatcher.1")];
  const second = globals[Symbol.for("undici.globalDispatcher.2")];
  const newest = second ?? first;
  const oldest = first ?? second;
  if (!newest || !oldest) return undefined;
  const isDirect = /^_?Agent$/.test(newest.constructor.name) && /^_?(Agent|Dispatcher1Wrapper)$/.test(oldest.constructor.name);
  if (!isDirect) return undefined;
  return { dispatch: (options, handler) => ("onRequestStart" in handler ? newest : oldest).dispatch(options, handler) };
}

/** The IP addresses of a name. None if it is for a proxy to resolve. */
export async function resolveName(name: string): Promise<string[]> {
  if (!directDispatcher()) return [];
  const found = await (await load<typeof Dns>("node:dns/promises")).lookup(name, { all: true });
  return found.map(({ address }) => address);
}

/** The same request, to one IP address of its host. The header `Host` and the certificate still go by the name. */
export function toAddress(url: string, outgoing: Outgoing, ip: string | undefined): Outgoing {
  const direct = ip && directDispatcher();
  if (!direct) return outgoing;
  const { origin, protocol, host, hostname, port } = new URL(url);
  const dialled = `${protocol}//${ip.includes(":") ? `[${ip}]` : ip}${port && `:${port}`}`;
  const dispatch: Dispatcher["dispatch"] = (options, handler) => {
    // A redirect may lead to another host.
    if (String(options.origin) !== origin) return direct.dispatch(options, handler);
    return direct.dispatch({ ...options, origin: dialled, servername: hostname, headers: { ...options.headers, host } }, handler);
  };
  return { ...outgoing, ip, dispatcher: { dispatch } };
}

/** The IP addresses of this machine. None in a browser, in a sandbox, or before Node.js 20.16. */
export function ownAddresses(): string[] {
  try {
    const os = (process as unknown as { getBuiltinModule(name: string): typeof Os }).getBuiltinModule("node:os");
    return Object.values(os.networkInterfaces()).flatMap((all) => all?.map(({ address }) => address) ?? []);
  } catch {
    return [];
  }
}

function load<T>(name: string): Promise<T> {
  return import(/* webpackIgnore: true */ /* @vite-ignore */ name);
}

/** Reads a text file: as UTF-16 if a byte order mark says so, and otherwise UTF-8. */
export async function readText(path: string): Promise<string> {
  if (!isNode) throw new TypeError("a browser cannot open a path: pass the text of the key file as `keyFile`");
  const bytes = await (await load<typeof Files>("node:fs/promises")).readFile(path);
  const encoding = ENCODINGS_BY_MARK[bytes.toString("hex", 0, 2)];
  if (!encoding && bytes.includes(0)) throw new TypeError(`${path} has zero bytes, like UTF-16 without a byte order mark: save it as UTF-8`);
  return new TextDecoder(encoding ?? "utf-8").decode(bytes);
}

export async function hostName(): Promise<string> {
  return (await load<typeof Os>("node:os")).hostname();
}

/** Fails unless the process ends with code 0. The signal kills it. */
export async function processEnded(child: ChildProcess, signal?: AbortSignal): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) {
    // It could not end with a full pipe.
    for (const pipe of [child.stdout, child.stderr]) if (pipe?.readableFlowing === null) pipe.resume();
    const closed = new Promise((resolve, reject) => child.once("close", resolve).once("error", reject));
    const kill = (): void => void child.kill("SIGKILL");
    if (signal?.aborted) kill();
    signal?.addEventListener("abort", kill);
    await closed.finally(() => signal?.removeEventListener("abort", kill));
  }
  if (child.exitCode !== 0) throw new Error(`the process that the function returned ended with ${child.signalCode ?? child.exitCode}`);
}

/** Waits for what `pipe` or `end` has begun. A stream that stays open, such as a log, is not waited for. */
export async function streamWritten(stream: Streams.Writable): Promise<void> {
  // `finished` reports the error. Without a listener it would end the process.
  const ignore = (): void => undefined;
  stream.on("error", ignore);
  if (stream.listenerCount("unpipe")) await new Promise((resolve) => stream.once("unpipe", resolve));
  if (stream.writableEnded || stream.destroyed) await (await load<typeof Streams>("node:stream")).promises.finished(stream);
  stream.off("error", ignore);
}

/** Connections that trust these authorities and no others. */
export async function clusterAgent(authorities: string): Promise<Http.Agent> {
  const { Agent } = await load<typeof Https>("node:https");
  // These authorities vouch for no other servers, so the address does not matter.
  return new Agent({ keepAlive: true, ca: authorities, rejectUnauthorized: true, checkServerIdentity: () => undefined });
}

/** Like `fetch`, which would keep all of a large body in memory, to repeat it after a redirect. */
export async function fetchInSlices(url: string, outgoing: Outgoing, body: Blob): Promise<Response> {
  if (body.size <= KEPT_BYTES_MAX) return fetch(url, outgoing as RequestInit);
  const headers = { ...outgoing.headers, "Content-Length": String(body.size) };
  const once = { ...outgoing, headers, body: slices(body), duplex: "half", redirect: "error", window: null };
  try {
    return await fetch(url, once as unknown as RequestInit);
  } catch (error) {
    if (!/redirect/.test(String(Object(error).cause))) throw error;
    return fetch(url, outgoing as RequestInit);
  }
}

/** Like `fetch`, over the connections of `agent`. */
export async function request(url: string, outgoing: Outgoing, agent?: Http.Agent): Promise<Response> {
  const client = await load<typeof Http>(url.startsWith("https:") ? "node:https" : "node:http");
  const { Readable } = await load<typeof Streams>("node:stream");
  const { method, body, signal, ip } = outgoing;
  const length = body instanceof Blob ? body.size : (body?.length ?? 0);
  const asksFirst = length > UNASKED_BYTES_MAX;
  const headers = { ...outgoing.headers, ...(body && { "Content-Length": length }), ...(asksFirst && { Expect: "100-continue" }) };
  return new Promise((resolve, reject) => {
    const { host, hostname } = new URL(url);
    const dialled = ip && { hostname: ip, servername: hostname, headers: { ...headers, Host: host } };
    const asking = client.request(url, { method, headers, signal, agent, ...dialled });
    let state: "asked" | "sending" | "over" = "asked";
    const send = (): void => {
      if (state !== "asked") return;
      state = "sending";
      if (!(body instanceof Blob)) asking.end(body);
      else Readable.from(slices(body), { objectMode: false }).on("error", (error) => asking.destroy(error)).pipe(asking);
    };
    asking.on("error", (error: NodeJS.ErrnoException) => {
      // Servers close connections that were idle for a while.
      if (state !== "over" && asking.reusedSocket && error.code === "ECONNRESET") resolve(request(url, outgoing, agent));
      else reject(error);
      state = "over";
    });
    asking.on("response", (answer) => {
      state = "over";
      answer.on("close", () => asking.writableFinished || asking.destroy());
      try {
        resolve(response(answer));
      } catch (error) {
        asking.destroy(error as Error);
      }
    });
    if (!asksFirst) return send();
    asking.on("continue", send);
    setTimeout(send, CONTINUE_MS).unref();
  });
}

function response(answer: Http.IncomingMessage): Response {
  const status = answer.statusCode ?? 0;
  const headers = Object.entries(answer.headers).map(([name, value]): [string, string] => [name, String(value)]);
  if ([204, 205, 304].includes(status)) {
    answer.resume();
    return new Response(null, { status, headers });
  }
  const arriving: AsyncIterator<Uint8Array> = answer[Symbol.asyncIterator]();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const next = await arriving.next();
      if (next.done) controller.close();
      else controller.enqueue(next.value);
    },
    cancel: (): void => void answer.destroy(),
  });
  return new Response(body, { status, headers });
}
