// Sends images of an inbox again. The gateway does the work, a step for each request.

import type { Transport } from "./transport.js";
import { HeliographError } from "./errors.js";
import { type Filter, type Placed, filterQuery, inboxPath, query } from "./history.js";

export interface Replaying extends Filter {
  /** Who sends. Each image keeps its first sender as `origin`. */
  from: string;
  to: string | string[];
  /** Needed, except for a dry run. The same call with the same key continues the replay, also in another process. */
  key?: string;
  /** Only what this route's rules now send to the one receiver, and this has not got. */
  beforeRoute?: string;
  /** Only count what the filter finds. */
  dryRun?: boolean;
  /** Is awaited after each step. */
  onProgress?: (replay: Replay) => unknown;
  /** The last progress of an interrupted call. With it, images that were lost in between are reported, too. */
  resume?: Replay;
  /** Ends the call with its reason. */
  signal?: AbortSignal;
}

/** The progress of a replay. It can be stored as JSON. */
export interface Replay {
  stage: "finding" | "replaying" | "done";
  found: number;
  /** Of the images that a filter has found. */
  bytes: number | null;
  /** Also by earlier runs. */
  replayed: number;
  /** The places whose images were gone or damaged. */
  missing: number[];
  /** What is left, for the gateway. */
  next: string | null;
}

/** A replay has ended, but some of its images were gone or damaged. `replay.missing` lists them. */
export class MissingError extends HeliographError {
  constructor(readonly replay: Replay) {
    const { missing, found } = replay;
    super(410, `${missing.length} of ${found} images were gone or damaged, first at place ${missing[0]}; the others were replayed`);
  }
}

export async function replay(transport: Transport, source: string | readonly Placed[], replaying: Replaying): Promise<Replay> {
  const { from, to, key, beforeRoute, dryRun, onProgress, resume, signal, ...filter } = replaying;
  if (!key && !dryRun) throw new TypeError("a replay needs a `key`: a new one, or an earlier one to continue that replay");
  let progress: Replay = resume ?? { stage: "finding", found: 0, bytes: null, replayed: 0, missing: [], next: null };
  if (Array.isArray(source) && !source.length) return { ...progress, stage: "done" };
  const { name, inbox, places } = selectionOf(source);
  const path = `${inboxPath(name)}/replay?${query({ from, to, inbox, before_route: beforeRoute, dry_run: dryRun })}${filterQuery(filter)}`;
  const headers = key ? { "Idempotency-Key": key } : undefined;
  while (progress.stage !== "done") {
    const body = new TextEncoder().encode(JSON.stringify({ places, next: progress.next }));
    const step = await transport.json<Replay>("POST", path, { expects: "replayed", headers, body, signal });
    const { stage, found, bytes, replayed, missing, next } = step;
    progress = { stage, found, bytes, replayed, missing: progress.missing.concat(missing), next };
    await onProgress?.(progress);
  }
  if (progress.missing.length && !dryRun) throw new MissingError(progress);
  return progress;
}

function selectionOf(source: string | readonly Placed[]): { name: string; inbox?: string; places?: number[] } {
  if (typeof source === "string") return { name: source };
  const first = source[0];
  if (!first || source.some((image) => image.inbox !== first.inbox)) {
    throw new TypeError("a replay takes the name of an inbox, or an array of images from one inbox");
  }
  return { name: first.to, inbox: first.inbox, places: source.map((image) => image.place) };
}
