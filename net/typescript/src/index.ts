// Sends images to named receivers through a Heliograph cluster, and receives them.
//
// Everything goes over HTTP to a node or to `helio gateway`. Requests that fail for now are repeated, at the next address if there are
// several, for `patience` milliseconds after the first failure. A worker or receiver that runs for ever waits out any outage.

import { Bundles } from "./bundles.js";
import type { BatchHandler, ImageHandler } from "./calls.js";
import { Claim } from "./claim.js";
import type { Details } from "./details.js";
import { type GivenLabels, type LabelValue, type LabelValues, type Labels, labelQuery } from "./labels.js";
import { Transport } from "./transport.js";
import { type Erasing, type Erasure, eraseMatching } from "./erasure.js";
import { HeliographError } from "./errors.js";
import { finish, isUncalled } from "./handler.js";
import * as history from "./history.js";
import { withName } from "./identity.js";
import { type Facts, Image, type Page, checkRead, filtered, inbox, lateReadsOf, newReads, readsOf, requested } from "./image.js";
import { LateReads } from "./late_reads.js";
import { warn } from "./log.js";
import { Lookahead } from "./lookahead.js";
import { Outages } from "./outages.js";
import { isOutcome } from "./outcome.js";
import { type Rules, poolPath, queryOf } from "./pools.js";
import { proofQuery, proofs } from "./proof.js";
import { type Replay, type Replaying, replay } from "./replay.js";
import { SendQueue, type SendStream } from "./sending.js";
import type { Source } from "./source.js";
import { standBy } from "./standby.js";
import { type Receipt, type Sending, Uploader, uploadOf } from "./upload.js";
import { type BatchWorking, Worker, type Working } from "./work.js";

export type { Erasing, Erasure, KeptPlace } from "./erasure.js";
export { HeliographError, RejectedError, SupersededError } from "./errors.js";
export type { Delivery, Filter, Finding, Retaining, Retention, Sought, State, Trace } from "./history.js";
export { Image } from "./image.js";
export { NO_RESULT, Output, type OutputOptions, PassOn, type PassOnOptions, Result, type ResultOptions } from "./outcome.js";
export type { Pending } from "./pending.js";
export { MissingError } from "./replay.js";
export type { BatchWorking, Details, LabelValue, LabelValues, Labels, Receipt, Replay, Replaying, Rules, SendStream, Sending, Source, Working };

/** Images are acknowledged together, but none waits for longer than this. */
const ACKNOWLEDGE_MS = 500;

export interface Options {
  /** The token of a key file, for clusters with keys. */
  token?: string;
  /**
   * The path of a client's key file, or its text: the token, and in Node.js also whom to trust for HTTPS.
   * Only with a path do `work` and `receive` wait for a revoked key to be replaced.
   */
  keyFile?: string;
  /** Milliseconds without progress after which a call fails, unless it runs for ever. */
  patience?: number;
}

export interface Listing {
  /** Only images that have all these labels. */
  labels?: GivenLabels;
}

export interface Receiving {
  /** If false, `receive` returns when no image waits, and does not wait out outages. */
  forever?: boolean;
  /** Ends `receive` after the present image. */
  signal?: AbortSignal;
  /** Waits until the name has no other receiver, and waits again if another takes over. */
  standby?: boolean;
}

/** A cluster. */
export class Heliograph {
  readonly #uploader = new Uploader();
  readonly #bundles = new Bundles();
  /** See `LateReads`. */
  readonly #unreported = new Map<string, HeliographError>();
  readonly #door: Transport;

  constructor(addresses: string | string[] = "http://127.0.0.1:7480", options: Options = {}) {
    if (![addresses].flat().length) throw new TypeError("name at least one address, such as http://127.0.0.1:7480");
    this.#door = new Transport([addresses].flat(), options.patience ?? 60_000, options.token, options.keyFile);
  }

  /** Gives the name an inbox, unless it has one. */
  async register(name: string): Promise<void> {
    await this.#door.json("PUT", inbox(name), { expects: "name" });
  }

  /** Makes a new name a pool, whose images are shared by workers, or changes its rules. */
  async registerPool(name: string, rules: Rules = {}): Promise<void> {
    history.refuseOptions(arguments[2]);
    await this.#door.json("PUT", poolPath(name, "", queryOf(rules)), { expects: "rules" });
  }

  /**
   * Calls `handle` with 1 to `batch` images of a pool at a time. Returns how many images it has finished.
   *
   * `handle` returns a `Map` from each image to its outcome. An array ends the worker with a `TypeError`.
   * An `Error` or a rejected promise as an outcome fails only its image. If a call with several images throws, none loses an attempt,
   * and each is tried alone.
   */
  work(name: string, handle: (images: Image[]) => unknown, working: BatchWorking): Promise<number>;
  /**
   * Calls `handle` for images of a pool, as one of its workers. Returns how many it has finished.
   *
   * Bytes that `handle` returns or yields go to `resultTo`. It may run twice for one image, but only one result arrives. What it throws is a
   * failed attempt. The lease is renewed by a timer, so `handle` must not block the event loop for long. After the pool's time
   * for an attempt, `image.signal` aborts and the worker goes on without it.
   *
   * `handle` may also return a `Result`, which adds a name, labels or outputs, or a `PassOn`, which sends the image itself.
   * `NO_RESULT` finishes the image without a result. With `resultTo`, returning nothing ends the worker with a `TypeError`, and the
   * image stays.
   */
  work(name: string, handle: (image: Image) => unknown, working?: Working): Promise<number>;
  work(name: string, handle: ImageHandler | BatchHandler, working: Working = {}): Promise<number> {
    const lateReads = new LateReads(name, this.#unreported);
    return withName(working.worker, (worker) => new Worker(this.#door, name, { ...working, worker }, handle, lateReads).run());
  }

  /** Sends an image, and returns once it is accepted. */
  async send(image: Source, sending: Sending): Promise<Receipt> {
    return this.#uploader.send(this.#door, await uploadOf(image, sending));
  }

  /**
   * Calls `produce` with a stream that has many images under way. The cluster accepts them in order, and each once.
   *
   * Returns what `produce` returns, once every image has its outcome. Throws the first failure for which nobody has called `result()`.
   */
  sending<T>(produce: (stream: SendStream) => T): Promise<Awaited<T>> {
    return new SendQueue(this.#door, this.#uploader, this.#bundles).run(produce);
  }

  /** The first images that wait for a receiver, or those that follow an image. They stay. The list is empty only at the end. */
  async waiting(name: string, after?: Image, { labels }: Listing = {}): Promise<Image[]> {
    return this.#list(this.#door, name, after, labelQuery(labels));
  }

  async #list(door: Transport, name: string, after: Image | undefined, wanted: string, signal?: AbortSignal): Promise<Image[]> {
    for (let start = following(after); ; ) {
      const page = await door.json<Page>("GET", inbox(name) + (start + wanted).replace(/^&/, "?"), { expects: "received_upto", signal });
      if (page.images.length || !page.next_after) {
        const reads = (after && readsOf.get(after)) ?? newReads(door, page);
        const images = page.images.map((facts) => new Image(door, page, facts, reads));
        if (after && filtered.has(after)) for (const image of images) filtered.add(image);
        return images;
      }
      start = `?inbox=${page.inbox}&after=${page.next_after}`;
    }
  }

  /** Says that this image and all before it were received. They are retained for as long as the inbox says. */
  async acknowledge(image: Image): Promise<void> {
    history.refuseOptions(arguments[1]);
    if (filtered.has(image)) {
      throw new TypeError("this would also delete the images that the filter left out: list without `labels`, by `waiting`");
    }
    await checkRead(image);
    await this.#door.json(...acknowledgement(image));
  }

  /**
   * Calls `handle` for each image, in order, and acknowledges it afterwards. Returns how many there were.
   *
   * A promise or generator that `handle` returns is run to its end first. A later read gets the bytes from the inbox's history.
   * If it fails, this call ends with that error, or else the next one for the name does.
   * An image for which `handle` fails stays in the inbox. A name has one receiver at a time: when a newer one begins, this one
   * ends with `SupersededError`.
   */
  async receive(name: string, handle: (image: Image) => unknown, receiving: Receiving = {}): Promise<number> {
    let count = 0;
    const receive = (standby?: string) => this.#receive(name, handle, receiving, () => count++, standby);
    await (receiving.standby ? standBy(this.#door, name, receiving.signal, receive) : receive());
    return count;
  }

  async #receive(name: string, handle: (image: Image) => unknown, receiving: Receiving, onHandled: () => void, standby?: string): Promise<void> {
    const { forever = true, signal } = receiving;
    let toldAt = Date.now();
    let done: Image | undefined, told: Image | undefined;
    const outages = new Outages(this.#door, `receiver ${name}`, forever, signal);
    const door = this.#door.observed(outages);
    const lookahead = new Lookahead(door, signal);
    const lateReads = new LateReads(name, this.#unreported);
    const acknowledge = async () => {
      await lateReads.settle();
      if (done && done !== told) {
        await checkRead(done);
        await door.json(...acknowledgement(done));
      }
      [told, toldAt] = [done, Date.now()];
    };
    if (signal?.aborted) return;
    // While a handler runs for long, a successor must not get the images before it again.
    const claim = new Claim(this.#door, outages, inbox(name), standby, (hasEnded) => {
      const image = done;
      if (!image || image === told || (!hasEnded && Date.now() - toldAt <= ACKNOWLEDGE_MS)) return;
      if (!readsOf.get(image)!.isClear(image.place) || !lateReads.isClear) return;
      const asked = this.#door.once(...acknowledgement(image)).then((answer) => answer.document("received_upto"));
      asked.then(() => (told = image), () => {});
    });
    try {
      for (await claim.check(signal); !signal?.aborted; await claim.check(signal)) {
        const images = await this.#list(door, name, done, "", signal).catch((error) => (signal?.aborted ? [] : Promise.reject(error)));
        for (const [index, image] of images.entries()) {
          if (!(await claim.check(signal)) && (signal?.aborted || index > 0)) break;
          // A stop or a takeover may have come during the wait for the bytes.
          if ((await lookahead.fetch(images, index)) && !(await claim.check(signal))) break;
          lateReads.check();
          if (image.isErased) warn(`receiver ${name} skips place ${image.place}, whose image was erased`);
          else if (await this.#offer(image, handle, lateReads).finally(() => lookahead.onHandled(image))) onHandled();
          else break;
          done = image;
          if (Date.now() - toldAt > ACKNOWLEDGE_MS) await acknowledge();
          if (signal?.aborted) break;
        }
        lookahead.close();
        if (!images.length) {
          await acknowledge();
          if (!forever) break;
          await claim.wait(signal, () => lateReads.hasFailed);
        }
      }
    } catch (error) {
      outages.throwUnlessStopped(error);
    } finally {
      lookahead.close();
      claim.close();
      outages.close();
      await acknowledge().catch((error) => outages.throwUnlessStopped(error));
    }
  }

  /** The images that wait for a receiver or that it retains, if they match the filter. They stay. */
  async *find(name: string, finding: history.Finding = {}): AsyncGenerator<Image> {
    for await (const page of history.pages<Facts>(this.#door, name, finding)) {
      yield* page.images.map((facts) => new Image(this.#door, page, facts));
    }
  }

  /** As `find`, in all inboxes that the key may read. An image comes once for each inbox, which its `to` names. */
  async *findEverywhere(finding: history.Finding = {}): AsyncGenerator<Image> {
    for await (const hit of history.hits(this.#door, finding)) yield new Image(this.#door, hit, hit.facts);
  }

  /**
   * Sends these images again, or what `find` finds for this name, in order and without copying their bytes.
   *
   * Images that are gone when it is their turn throw `MissingError` at the end.
   */
  replay(source: string | readonly Image[], replaying: Replaying): Promise<Replay> {
    return replay(this.#door, source, replaying);
  }

  /** What became of an image, or of all with that path, newest first. */
  where(sought: history.Sought): Promise<history.Trace[]> {
    return history.where(this.#door, sought);
  }

  /** What an inbox retains, and for how long. */
  retention(name: string): Promise<history.Retention> {
    return history.retention(this.#door, "GET", name);
  }

  /** Sets both limits of an inbox's history. What exceeds them is deleted at once. */
  async retain(name: string, limits: history.Retaining): Promise<history.Retention> {
    history.refuseOptions(arguments[2]);
    return history.retention(this.#door, "PUT", name, limits);
  }

  /** Returns an inbox to the cluster's default. What exceeds that is deleted at once. */
  async resetRetention(name: string): Promise<history.Retention> {
    history.refuseOptions(arguments[1]);
    return history.retention(this.#door, "DELETE", name);
  }

  /** Sets the cluster's default, as an administrator. What is older is deleted at once. */
  async retainByDefault({ forMs, ...rest }: { forMs: number }): Promise<void> {
    history.refuseOptions(rest, arguments[1]);
    await history.retainByDefault(this.#door, forMs);
  }

  /** Removes one image from its inbox for good. In an ordered inbox, no image may wait before it. */
  async delete(image: Image): Promise<void> {
    history.refuseOptions(arguments[1]);
    await history.deleteOne(this.#door, image);
  }

  /** Deletes all images that wait in an ordered inbox up to this one, without retaining them. Returns how many. */
  async deleteWaiting({ upto, ...rest }: { upto: Image }): Promise<number> {
    history.refuseOptions(rest, arguments[1]);
    return history.deleteWaiting(this.#door, upto);
  }

  /** Deletes all images that an inbox retains up to this one. Returns how many. */
  async deleteRetained({ upto, ...rest }: { upto: Image }): Promise<number> {
    history.refuseOptions(rest, arguments[1]);
    return history.deleteRetained(this.#door, upto);
  }

  /** Removes an image and its forwards from every inbox, as an administrator. Returns from how many places. Its results stay. */
  async erase(image: Receipt | history.Trace | Image): Promise<number> {
    history.refuseOptions(arguments[1]);
    return history.erase(this.#door, image);
  }

  /**
   * Erases the images that match the filter, with all that share their bytes, for good. After a failure, repeat the call.
   *
   * A key that is no administrator's erases only in its own inboxes.
   * Copies in archives stay: `helio erase --archive` erases those.
   */
  async eraseMatching(erasing: Erasing): Promise<Erasure> {
    history.refuseOptions(arguments[1]);
    return eraseMatching(this.#door, erasing);
  }

  /** False if the image left its inbox before it was read: the former receiver had it, or it was dropped or erased. */
  async #offer(image: Image, handle: (image: Image) => unknown, lateReads: LateReads): Promise<boolean> {
    let value: unknown;
    try {
      value = await finish(handle(image));
    } catch (error) {
      const reads = readsOf.get(image)!;
      const isNotFound = error instanceof HeliographError && [404, 410].includes(error.status) && reads.failures.get(image.place) === error;
      if (!isNotFound || !(await reads.isGone(image.place))) throw error;
      return false;
    }
    if (isOutcome(value)) throw new TypeError("`receive` sends no results, so the image stays: use `work` on a pool");
    if (!requested.has(image) && isUncalled(value)) {
      throw new TypeError("the function returned a function, observable or stream without running it, so the image stays: await its work");
    }
    lateReadsOf.set(image, lateReads);
    await checkRead(image);
    return true;
  }
}

/** The request that acknowledges an image. */
function acknowledgement(image: Image): Parameters<Transport["once"]> {
  const body = new TextEncoder().encode(JSON.stringify({ upto: image.place }));
  const path = `${inbox(image.to)}/ack?inbox=${image.inbox}${proofQuery(proofs.get(image))}`;
  return ["POST", path, { body, expects: "received_upto" }];
}

/** The query for what follows an image in its inbox. */
function following(image?: Image): string {
  return image ? `?inbox=${image.inbox}&after=${image.place}${proofQuery(proofs.get(image))}` : "";
}
