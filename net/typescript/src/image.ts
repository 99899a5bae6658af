// An image as a program sees it, and what the module notes about it.

import type { Transport } from "./transport.js";
import { type Wanted, download, downloadBlocks } from "./download.js";
import { HeliographError, UPGRADE } from "./errors.js";
import type { Abortable } from "./handler.js";
import type { State } from "./history.js";
import type { LateReads } from "./late_reads.js";
import { safeName, safePath } from "./names.js";
import { proofs } from "./proof.js";
import { Reads } from "./reads.js";
import { nextTurn } from "./time.js";

/** The tracker of each image's failed reads. */
export const readsOf = new WeakMap<Image, Reads>();

/** Replaces `readsOf` once the image's function has succeeded. */
export const lateReadsOf = new WeakMap<Image, LateReads>();

/** Images whose bytes the program has asked for. */
export const requested = new WeakSet<Image>();

/** Bytes that were fetched ahead. Only the first read gets them, since the program may change them. */
export const prefetched = new WeakMap<Image, Promise<Uint8Array | undefined>>();

/** A receiver's prefetched bytes are used only up to this time. */
export const prefetchedUntil = new WeakMap<Image, number>();

/** Images of a list that left others out. */
export const filtered = new WeakSet<Image>();

/** An image as the gateway describes it. */
export interface Facts {
  place: number;
  id: string;
  proof?: string;
  from: string;
  name: string;
  path?: string | null;
  modified?: string | null;
  content_type?: string | null;
  labels: Record<string, string>;
  bytes: number;
  checksum: string;
  accepted_ms: number;
  is_damaged: boolean;
  is_erased: boolean;
  origin?: string | null;
  state?: State;
  worker?: string;
  work?: { attempts: number; is_suspect: boolean };
  turn?: { order_key: string; previous: number | null; is_ahead: boolean };
}

/** Some images of an inbox. */
export interface Page {
  name: string;
  inbox: string;
  received_upto: number;
  filter?: Record<string, string>;
  images: Facts[];
  next_after: number | null;
}

/** An image that waits for its receiver, or is retained. */
export class Image {
  /** For whom it waits. */
  readonly to: string;
  /** The id of the inbox. A name that is registered anew gets another one, whose places begin at 1 again. */
  readonly inbox: string;
  /** Its place in the inbox. */
  readonly place: number;
  /** As in its receipt, and in the label `input` of its results. */
  readonly imageId: string;
  /** Who sent it. */
  readonly from: string;
  /** Its first sender, if it comes from a worker or a replay. */
  readonly origin: string | undefined;
  /** Its origin, or else its sender. */
  readonly firstSender: string;
  /** Only from `find`. */
  readonly state: State | undefined;
  /** Only from `find`: the worker that has it or had it last, or the reviewer who has, rejected or finished it. */
  readonly worker: string | undefined;
  /** The sender's file name: a hint. Use `safeName` for files. */
  readonly name: string;
  /** The sender's relative path, which ends with the name. Use `safePath` for files. */
  readonly path: string | undefined;
  /** When its file was last changed, to the millisecond. */
  readonly modified: Date | undefined;
  /** As the sender gave it. Nobody has compared it with the bytes. */
  readonly contentType: string | undefined;
  /** The sender's labels. */
  readonly labels: Readonly<Record<string, string>>;
  /** Always true: every gateway tells path, time, content type and labels. */
  readonly areDetailsKnown: boolean = true;
  /** Its length. */
  readonly length: number;
  /** CRC-64 of its bytes. */
  readonly checksum: string;
  readonly accepted: Date;
  /** No server has its bytes any more. Reading it fails. */
  readonly isDamaged: boolean;
  /** It is damaged because it was erased, and only its place is left. */
  readonly isErased: boolean;
  /** How many attempts workers have begun with it, if it is in a pool. */
  readonly attempt: number;
  /** In an ordered pool: its origin, or the value of the label that orders the pool; empty if it lacks that label. */
  readonly orderKey: string | undefined;
  /** In an ordered pool: this worker has not just succeeded with the key's previous image, so drop what you keep for the key. */
  readonly beginsKey: boolean;
  readonly #transport: Transport;
  #abort: Abortable | undefined;

  /** @internal */
  constructor(transport: Transport, page: Pick<Page, "name" | "inbox" | "filter">, facts: Facts, reads = newReads(transport, page), abort?: Abortable) {
    // Such a gateway may hide labels, ignore a filter, and delete without proof.
    if (!facts.id) throw new HeliographError(501, `the gateway is too old for this module: ${UPGRADE}`);
    this.#abort = abort;
    readsOf.set(this, reads);
    proofs.set(this, facts.proof);
    this.to = page.name;
    this.inbox = page.inbox;
    this.#transport = transport;
    this.place = facts.place;
    this.from = facts.from;
    this.origin = facts.origin ?? undefined;
    this.firstSender = facts.origin ?? facts.from;
    this.imageId = facts.id;
    this.state = facts.state;
    this.worker = facts.worker || undefined;
    this.name = facts.name;
    this.path = facts.path ?? undefined;
    this.modified = facts.modified ? new Date(facts.modified) : undefined;
    this.contentType = facts.content_type ?? undefined;
    this.labels = facts.labels;
    if (facts.state || Object.keys(page.filter ?? {}).length) filtered.add(this);
    this.length = facts.bytes;
    this.checksum = facts.checksum;
    this.accepted = new Date(facts.accepted_ms);
    this.isDamaged = facts.is_damaged;
    this.isErased = facts.is_erased;
    this.attempt = facts.work?.attempts ?? 0;
    this.orderKey = facts.turn?.order_key;
    this.beginsKey = facts.turn?.previous === null;
  }

  /** The same when the image comes again. No other image has it. The id in its receipt is `imageId`. */
  get id(): string {
    return `${this.inbox}-${this.place}`;
  }

  /** Aborts when a worker's function has used up the pool's time for an attempt. Outside `work` it never does. */
  get signal(): AbortSignal {
    return (this.#abort ??= new AbortController()).signal;
  }

  /** The name as `helio inbox` writes it: it cannot lead out of a folder, and has at most 200 bytes. */
  get safeName(): string {
    return safeName(this.name);
  }

  /** The path, or else the name, with safe names as its parts: `.config/a` becomes `_config/a`. Other images may have the same. */
  get safePath(): string {
    return safePath(this.path ?? this.name);
  }

  /** The bytes, a piece at a time, once all have arrived and are right. An image above 64 MiB is fetched twice for that. */
  stream(): AsyncGenerator<Uint8Array> {
    requested.add(this);
    const blocks = this.#blocks();
    return lateReadsOf.get(this)?.stream(this.place, blocks) ?? readsOf.get(this)!.stream(this.place, this.length, blocks);
  }

  /** All bytes. */
  async bytes(): Promise<Uint8Array> {
    requested.add(this);
    const download = this.#whole();
    return lateReadsOf.get(this)?.whole(this.place, download) ?? readsOf.get(this)!.whole(this.place, download);
  }

  get #wanted(): Wanted {
    const route = inbox(this.to) + (this.state || lateReadsOf.has(this) ? "/history" : "");
    return { path: `${route}/${this.place}?inbox=${this.inbox}`, length: this.length, checksum: this.checksum };
  }

  async *#blocks(): AsyncGenerator<Uint8Array> {
    if (prefetched.has(this)) yield await this.#whole();
    else yield* downloadBlocks(this.#transport, this.#wanted);
  }

  async #whole(): Promise<Uint8Array> {
    const isFresh = performance.now() < (prefetchedUntil.get(this) ?? Infinity);
    const ahead = isFresh ? prefetched.get(this) : undefined;
    prefetched.delete(this);
    // A read that the function has not awaited must still be running when it returns, or nobody would notice.
    if (ahead) await nextTurn();
    return (await ahead) ?? download(this.#transport, this.#wanted);
  }
}

export function inbox(name: string): string {
  return `/v1/inboxes/${encodeURIComponent(name)}`;
}

/** Fails if the image or one before it could not be read although the cluster still has it. */
export async function checkRead(image: Image): Promise<void> {
  await readsOf.get(image)?.check(image.place);
}

export function newReads(transport: Transport, page: Pick<Page, "name" | "inbox">): Reads {
  return new Reads(transport, `${inbox(page.name)}?inbox=${page.inbox}`);
}
