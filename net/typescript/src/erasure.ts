// Erases the images that match a filter. The gateway does the work, a step for each request.

import type { Transport } from "./transport.js";
import { type Filter, filterQuery, query } from "./history.js";
import { isPlain, labelQuery } from "./labels.js";

/** In 1973. An earlier `Date` was more likely made of seconds, a year or an age. */
const MS_MIN = 1e11;

export interface Erasing extends Filter {
  /** Search only this inbox. What is found leaves the history of all, but is refused if it still waits in another. */
  receiver?: string;
  /** Also erase results and outputs, through any number of pools. */
  derived?: boolean;
  /** Only count. */
  dryRun?: boolean;
  /** If more images would go, none does. */
  atMost?: number;
  /** Is awaited after each step. */
  onProgress?: (erasure: Erasure) => unknown;
  /** Ends the call with its reason. */
  signal?: AbortSignal;
}

/**
 * A place in an ordered inbox that only an administrator can erase, since other images wait before it. With
 * `derived`, also a place of the image that it was made of: a repetition needs that to find it.
 */
export interface KeptPlace {
  name: string;
  place: number;
}

/** What one call has erased so far, or would erase, and what stays. */
export interface Erasure {
  /** Images that share their bytes count once. */
  pictures: number;
  /** The ids of their results and outputs that stay. */
  remaining: string[];
  /** A dry run has instead those that wait in another inbox than `receiver`, for which the erasure would be refused. */
  kept: KeptPlace[];
  /** Receivers in other clusters to which some were sent. What has crossed stays there. */
  linked: string[];
  /** Inboxes whose images the filter cannot see. */
  sealed: string[];
  /** False if the key is no administrator's, and so erases only in its own inboxes. */
  isEverywhere: boolean;
  isDone: boolean;
  /** Once it is done, if any: the images that stay since they have `True` for `true`, or the like. */
  otherSpelling?: number;
  /** If any, the images that stay since a later stage contradicts a label of the filter: the ids of those stages. */
  overturned?: string[];
  /** Once it is done, if any: the archives that the cluster knows. `helio erase --archive` erases their copies. */
  archivesLeft?: string[];
}

/** One answer of the gateway. */
interface Step extends Pick<Erasure, "remaining" | "kept" | "linked" | "sealed" | "overturned"> {
  everywhere: boolean;
  images: string[];
  next_past: number | null;
  before: number;
  other_spelling?: number;
  archives_left?: string[];
}

export async function eraseMatching(transport: Transport, erasing: Erasing): Promise<Erasure> {
  const { receiver, derived, dryRun, atMost, onProgress, signal, ...filter } = erasing;
  check(erasing);
  if ("receiver" in erasing && !receiver) throw new TypeError("`receiver` is empty: name an inbox, or leave it out to erase in all");
  const wanted = filterQuery(filter);
  for (const [name, value] of Object.entries<unknown>(filter)) {
    if (!filterQuery({ [name]: value })) throw new TypeError(`the filter \`${name}\` is empty: give it a value, or leave it out`);
  }
  if (!wanted) throw new TypeError("erasing needs a filter, such as `labels` or `until`");
  const path = `/v1/erase?${query({ name: receiver, derived, dry_run: dryRun })}${wanted}`;
  const tally = new Tally();
  // The first request counts for all.
  for (let position = query({ at_most: atMost }); ; ) {
    const step = await transport.json<Step>("POST", path + position, { expects: "remaining", signal });
    const progress = tally.add(step);
    await onProgress?.(progress);
    if (step.next_past === null) return progress;
    position = query({ past: step.next_past, before: step.before });
  }
}

/** Refuses what a search would take for no filter, or for a time around 1970. */
function check({ atMost, labels, since, modifiedSince }: Erasing): void {
  if (atMost !== undefined && !(Number.isSafeInteger(atMost) && atMost >= 0)) {
    throw new TypeError(`\`atMost\` is a whole number of images, not ${String(atMost)}`);
  }
  if (labels !== undefined && !labelQuery(labels) && !(labels instanceof Map) && !isPlain(labels)) {
    throw new TypeError("`labels` is a plain object or a Map");
  }
  for (const [name, time] of Object.entries({ since, modifiedSince })) {
    if (time instanceof Date && time.getTime() !== 0 && time.getTime() < MS_MIN) {
      const remedy = "a Date counts milliseconds. If you mean that time, give it as a text";
      throw new TypeError(`\`${name}\` is ${time.toISOString()}: ${remedy}`);
    }
  }
}

/** The sum of the steps. Several may name the same image. */
class Tally {
  readonly #erased = new Set<string>();
  /** Has none of `#erased`. */
  readonly #remaining = new Set<string>();
  readonly #kept = new Map<string, KeptPlace>();
  readonly #linked = new Set<string>();
  readonly #overturned = new Set<string>();
  readonly #sealed: string[] = [];

  add(step: Step): Erasure {
    // A result that one step leaves may match the filter itself, and go in another.
    for (const image of step.images) {
      this.#erased.add(image);
      this.#remaining.delete(image);
    }
    for (const image of step.remaining) if (!this.#erased.has(image)) this.#remaining.add(image);
    for (const at of step.kept) this.#kept.set(`${at.name}/${at.place}`, at);
    for (const name of step.linked) this.#linked.add(name);
    for (const image of step.overturned ?? []) this.#overturned.add(image);
    this.#sealed.push(...step.sealed);
    return {
      pictures: this.#erased.size,
      remaining: [...this.#remaining],
      kept: [...this.#kept.values()],
      linked: [...this.#linked].sort(),
      sealed: [...this.#sealed],
      isEverywhere: step.everywhere,
      isDone: step.next_past === null,
      ...(step.archives_left?.length ? { archivesLeft: step.archives_left } : {}),
      ...(step.other_spelling ? { otherSpelling: step.other_spelling } : {}),
      ...(this.#overturned.size > 0 ? { overturned: [...this.#overturned] } : {}),
    };
  }
}
