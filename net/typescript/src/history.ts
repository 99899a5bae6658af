// The requests about history: retaining, finding, tracing and deleting.

import { type GivenLabels, isPlain, labelQuery } from "./labels.js";
import type { Transport } from "./transport.js";
import { HeliographError } from "./errors.js";
import type { Facts } from "./image.js";
import { proofQuery, proofs } from "./proof.js";

/** The state of an image in an inbox. */
export type State = "waiting" | "leased" | "failed" | "received";

/** Which images are wanted. A time as a text is RFC 3339, with its zone. */
export interface Filter {
  since?: Date | string;
  until?: Date | string;
  modifiedSince?: Date | string;
  modifiedUntil?: Date | string;
  sentBy?: string;
  origin?: string;
  /** The whole path or file name. `*` stands for any text. */
  path?: string;
  /** Such as `image/png` or `image/*`. */
  contentType?: string;
  labels?: GivenLabels;
  state?: State | State[];
}

export interface Finding extends Filter {
  newestFirst?: boolean;
}

/** Limits of an inbox's history. One that is left out does not apply; 0 retains nothing. */
export interface Retaining {
  forMs?: number;
  maxBytes?: number;
}

/** What an inbox retains. */
export interface Retention extends Retaining {
  /** It has the cluster's default, which gives way to new images. */
  isDefault: boolean;
  images: number;
  bytes: number;
  /** When the first of them was received. */
  oldest: Date | undefined;
}

/** An image in an inbox, such as an `Image`. */
export interface Placed {
  to: string;
  inbox: string;
  place: number;
}

/** An image in a cluster, such as a `Receipt` or a `Trace`. */
export interface Accepted {
  image: string;
  record: number;
  checksum: string;
}

/** The image to look for. A string is the `image` of a receipt. */
export type Sought = string | Accepted | { to: string; place: number; inbox?: string } | { record: number } | { path: string };

/** What became of an image for one receiver. */
export interface Delivery {
  name: string;
  inbox: string;
  place: number | undefined;
  /** `deleted` without being received, or `gone` in either way. */
  state: State | "deleted" | "gone";
  since: Date | undefined;
  attempts: number;
  worker: string;
  reason: string;
}

/** An image that the cluster still has. */
export interface Trace extends Accepted {
  bytes: number;
  from: string;
  origin: string | undefined;
  name: string;
  path: string | undefined;
  labels: Record<string, string>;
  accepted: Date;
  isDamaged: boolean;
  isErased: boolean;
  receivers: Delivery[];
  /** These three are one level deep, and have only what the key may see. */
  input: Trace | undefined;
  results: Trace[];
  forwards: Trace[];
}

/** A `Trace` as the gateway writes it. */
interface Located extends Pick<Trace, "record" | "checksum" | "bytes" | "from" | "name" | "labels"> {
  id: string;
  origin: string | null;
  path: string | null;
  accepted_ms: number;
  is_damaged: boolean;
  is_erased: boolean;
  receivers: (Omit<Delivery, "place" | "since"> & { place: number | null; since_ms: number | null })[];
  input: number | null;
  results: number[];
  forwards: number[];
  related?: Located[];
}

/** A `Retention` as the gateway writes it. */
interface Retained {
  retention: { for_ms: number | null; bytes: number | null } | null;
  default_for_ms: number;
  images: number;
  bytes: number;
  oldest_ms: number | null;
}

interface Page<T> {
  images: T[];
  next_past: number | null;
  seen: number;
}

type InboxPage<T> = Page<T> & { name: string; inbox: string };

/** An image with the inboxes in which it matches, as the gateway writes it. */
interface Spread extends Omit<Facts, "place"> {
  receivers: (Located["receivers"][number] & { state: State })[];
}

/** Images that arrive after the first page are left out, so it ends. */
export async function* pages<T>(transport: Transport, name: string, { newestFirst, ...filter }: Finding): AsyncGenerator<InboxPage<T>> {
  let path = `${inboxPath(name)}/history?order=${newestFirst ? "newest" : "oldest"}${filterQuery(filter)}`;
  for (let past: number | null = 0; past !== null; ) {
    const page: InboxPage<T> = await transport.json("GET", `${path}&past=${past}`, { expects: "retained" });
    if (!past) path += query({ inbox: page.inbox, seen: page.seen, before: page.seen + 1 });
    past = page.next_past;
    yield page;
  }
}

/** The same for all inboxes. The gateway lists an image once, with its inboxes; this makes one hit of each. */
export async function* hits(transport: Transport, { newestFirst, ...filter }: Finding): AsyncGenerator<{ name: string; inbox: string; facts: Facts }> {
  let path = `/v1/history?order=${newestFirst ? "newest" : "oldest"}${filterQuery(filter)}`;
  for (let past: number | null = 0; past !== null; ) {
    const page: Page<Spread> = await transport.json("GET", `${path}&past=${past}`, { expects: "next_past" });
    if (!past) path += query({ seen: page.seen, before: page.seen + 1 });
    past = page.next_past;
    for (const { receivers, ...shared } of page.images) {
      for (const { name, inbox, place, state, worker, attempts } of receivers) {
        // Without a place, an image cannot be read.
        if (place) yield { name, inbox, facts: { ...shared, place, state, worker, work: { attempts, is_suspect: false } } };
      }
    }
  }
}

export async function retention(transport: Transport, method: string, name: string, { forMs, maxBytes, ...rest }: Retaining = {}): Promise<Retention> {
  refuseUnknown(rest);
  const path = `${inboxPath(name)}/retention?${query({ for_ms: forMs, bytes: maxBytes })}`;
  const answer = await transport.json<Retained>(method, path, { expects: "retention" });
  const limits = answer.retention ?? { for_ms: answer.default_for_ms, bytes: null };
  return {
    forMs: limits.for_ms ?? undefined,
    maxBytes: limits.bytes ?? undefined,
    isDefault: !answer.retention,
    images: answer.images,
    bytes: answer.bytes,
    oldest: dateOf(answer.oldest_ms),
  };
}

export async function retainByDefault(transport: Transport, forMs: number): Promise<void> {
  await transport.json("PUT", `/v1/retention?${query({ for_ms: forMs })}`, { expects: "default_for_ms" });
}

export async function where(transport: Transport, sought: Sought): Promise<Trace[]> {
  // Another cluster may have another image under a receipt's record.
  const isMeant = (found: Located): boolean => typeof sought === "string" || !("checksum" in sought) || sought.checksum === found.checksum;
  const traces: Trace[] = [];
  for (let rest = ""; ; ) {
    const page = await transport.json<Page<Located>>("GET", `/v1/where?${soughtQuery(sought)}${rest}`, { expects: "next_past" });
    traces.push(...page.images.filter(isMeant).map(traceOf));
    if (page.next_past === null) return traces;
    rest = query({ past: page.next_past, seen: page.seen });
  }
}

export async function erase(transport: Transport, image: Accepted | Placed): Promise<number> {
  if (typeof image !== "object") throw new TypeError("`erase` takes an image, a receipt, or what `where` has found");
  const found = "place" in image ? (await where(transport, image))[0] : image;
  if (!found) throw new HeliographError(404, "its inbox does not have the image any more: look for it with `where`, by its path");
  return count(transport, "DELETE", `/v1/images/${encodeURIComponent(found.image)}?record=${found.record}&checksum=${found.checksum}`);
}

export function deleteOne(transport: Transport, image: Placed): Promise<number> {
  const { to, inbox, place } = image;
  return count(transport, "DELETE", `${inboxPath(to)}/history/${place}?inbox=${inbox}` + proofQuery(proofs.get(image)));
}

export function deleteWaiting(transport: Transport, image: Placed): Promise<number> {
  const { to, inbox, place } = image;
  return count(transport, "POST", `${inboxPath(to)}/drop?inbox=${inbox}&upto=${place}` + proofQuery(proofs.get(image)));
}

export function deleteRetained(transport: Transport, image: Placed): Promise<number> {
  const { to, inbox, place } = image;
  return count(transport, "DELETE", `${inboxPath(to)}/history?inbox=${inbox}&upto=${place}` + proofQuery(proofs.get(image)));
}

export function filterQuery(filter: Filter): string {
  const { since, until, modifiedSince, modifiedUntil, sentBy, origin, path, contentType, labels, state, ...rest } = filter;
  refuseUnknown(rest);
  const times = { since, until, modified_since: modifiedSince, modified_until: modifiedUntil };
  return query({ ...times, sender: sentBy, origin, path, content_type: contentType, state }) + labelQuery(labels);
}

/** The parameters that are given, each with its `&`. */
export function query(parameters: Record<string, Date | string | string[] | number | boolean | undefined>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return given.map(([name, value]) => `&${name}=${encodeURIComponent(value instanceof Date ? value.toISOString() : String(value))}`).join("");
}

export function inboxPath(name: string): string {
  return `/v1/inboxes/${encodeURIComponent(name)}`;
}

async function count(transport: Transport, method: string, path: string): Promise<number> {
  return (await transport.json<{ images: number }>(method, path, { expects: "images" })).images;
}

/** For calls that delete. JavaScript would drop options that they do not take, such as `{ dryRun: true }`. */
export function refuseOptions(...surplus: unknown[]): void {
  surplus.filter(isPlain).forEach(refuseUnknown);
}

/** A misspelled filter would select every image. */
function refuseUnknown(options: object): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw new TypeError(`there is no option \`${name}\`: see "History" in the module's README`);
}

function soughtQuery(sought: Sought): string {
  if (typeof sought === "string") return query({ id: sought });
  if ("place" in sought) return query({ name: sought.to, place: sought.place, inbox: sought.inbox });
  return query("record" in sought ? { record: sought.record } : { path: sought.path });
}

function dateOf(ms: number | null): Date | undefined {
  return ms === null ? undefined : new Date(ms);
}

function deliveryOf({ name, inbox, place, state, since_ms, attempts, worker, reason }: Located["receivers"][number]): Delivery {
  return { name, inbox, place: place ?? undefined, state, since: dateOf(since_ms), attempts, worker, reason };
}

function traceOf(found: Located): Trace {
  const related = (found.related ?? []).map(traceOf);
  return {
    image: found.id,
    record: found.record,
    checksum: found.checksum,
    bytes: found.bytes,
    from: found.from,
    origin: found.origin ?? undefined,
    name: found.name,
    path: found.path ?? undefined,
    labels: found.labels,
    accepted: new Date(found.accepted_ms),
    isDamaged: found.is_damaged,
    isErased: found.is_erased,
    receivers: found.receivers.map(deliveryOf),
    input: related.find((other) => other.record === found.input),
    results: related.filter((other) => found.results.includes(other.record)),
    forwards: related.filter((other) => found.forwards.includes(other.record)),
  };
}
