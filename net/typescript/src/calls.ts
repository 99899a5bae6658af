// Calls a worker's function, and decides whose fault a failure is.

import type { Observer } from "./transport.js";
import { type HeliographError, MisuseError } from "./errors.js";
import type { Abortable } from "./handler.js";
import { Image, checkRead, lateReadsOf, prefetched, readsOf, requested } from "./image.js";
import type { LateReads } from "./late_reads.js";
import type { Input, Setup } from "./leasing.js";
import { logError, warn } from "./log.js";
import type { Outages } from "./outages.js";
import { NO_RESULT, type Part, collect, collectEach, partsOf } from "./outcome.js";

/** Hung functions that ignore their signal keep their memory. With this many, a worker takes no more images. */
export const ABANDONED_MAX = 32;

export type ImageHandler = (image: Image) => unknown;
export type BatchHandler = (images: Image[]) => unknown;

/** What is to become of an image. */
export type Verdict = { kind: "finished"; parts: Part[] } | { kind: "failed"; error: unknown } | { kind: "untouched" };

/** What the function wants sent for one image. A result and its receivers need each other. */
type Outcome = PromiseSettledResult<Sent>;
type Sent = Part[] | "lacks a result" | "lacks receivers";

interface Job {
  input: Input;
  image: Image;
  reading: Reading;
}

/** The calls of one worker. It makes one at a time. */
export class Calls {
  readonly #setup: Setup;
  readonly #handle: ImageHandler | BatchHandler;
  readonly #hasReceivers: boolean;
  readonly #lateReads: LateReads;
  /** Calls that have not ended. Between jobs, these are the abandoned ones. */
  #running = 0;
  #wantsBytes = false;

  constructor(setup: Setup, handle: ImageHandler | BatchHandler, hasReceivers: boolean, lateReads: LateReads) {
    this.#setup = setup;
    this.#handle = handle;
    this.#hasReceivers = hasReceivers;
    this.#lateReads = lateReads;
  }

  get hasTooManyHung(): boolean {
    return this.#running >= ABANDONED_MAX;
  }

  /** Whether the last call has read an image. */
  get wantsBytes(): boolean {
    return this.#wantsBytes;
  }

  /** A verdict for each image, or how a call with several has failed as a whole. Throws what would fail every image. */
  run(inputs: readonly [Input]): Promise<[Verdict]>;
  run(inputs: readonly Input[]): Promise<Verdict[] | "threw" | "hung">;
  async run(inputs: readonly Input[]): Promise<Verdict[] | "threw" | "hung"> {
    this.#lateReads.check();
    const abort = new AbortController();
    const jobs = inputs.map((input) => this.#jobOf(input, abort));
    const images = jobs.map(({ image }) => image);
    const { lease, subject } = inputs[0]!;
    const began = performance.now();
    let outcomes: Outcome[];
    try {
      this.#running++;
      outcomes = await lease.renewer.limit(subject, abort, () => this.#call(images, abort).finally(() => this.#running--));
    } catch (error) {
      if (error instanceof MisuseError) throw error;
      return this.#judgeFailure(jobs, error, abort.signal.aborted);
    } finally {
      this.#setup.session.onReturned(inputs.length, performance.now() - began);
      this.#wantsBytes = images.some((image) => requested.has(image));
    }
    return Promise.all(jobs.map((job, index) => this.#judge(job, outcomes[index]!)));
  }

  #jobOf(input: Input, abort: Abortable): Job {
    const { transport, pool, outages } = this.#setup;
    const reading = new Reading(outages);
    const image = new Image(transport.observed(reading), { name: pool, inbox: input.inbox }, input.facts, undefined, abort);
    if (input.prefetched) prefetched.set(image, input.prefetched);
    // The function may change the bytes, so a second call fetches them again.
    input.prefetched = undefined;
    return { input, image, reading };
  }

  async #call(images: Image[], abort: Abortable): Promise<Outcome[]> {
    const handle = this.#handle;
    const partsFrom = async (run: () => unknown): Promise<Sent> => {
      const value = await collect(run, abort, this.#hasReceivers);
      if (this.#setup.session.batch && value instanceof Error) throw value;
      if (value === undefined) return this.#hasReceivers ? "lacks a result" : [];
      return this.#hasReceivers || value === NO_RESULT ? partsOf(value) : "lacks receivers";
    };
    if (!this.#setup.session.batch) return Promise.allSettled([partsFrom(() => (handle as ImageHandler)(images[0]!))]);
    return collectEach((handle as BatchHandler)([...images]), images, abort, (member) => partsFrom(() => member));
  }

  async #judge({ input, image, reading }: Job, outcome: Outcome): Promise<Verdict> {
    if (reading.outage) return this.#leaveUnread(input, reading.outage);
    if (outcome.status === "rejected") return { kind: "failed", error: outcome.reason };
    lateReadsOf.set(image, this.#lateReads);
    await checkRead(image);
    if (outcome.value === "lacks receivers") {
      throw new MisuseError("a worker's function returns nothing, or a result if `resultTo` names its receivers");
    }
    if (outcome.value === "lacks a result") {
      const remedy = "return a result for `resultTo`, or the module's `NO_RESULT` to finish the image without one";
      throw new MisuseError(`the function returned nothing for ${JSON.stringify(image.name)}, so the image stays: ${remedy}`);
    }
    return { kind: "finished", parts: outcome.value };
  }

  #judgeFailure(jobs: Job[], error: unknown, isHung: boolean): Verdict[] | "threw" | "hung" {
    const outage = jobs.map((job) => (isHung ? outageOfHang(job) : job.reading.outage)).find(Boolean);
    if (outage) return jobs.map(({ input }) => this.#leaveUnread(input, outage));
    const reason = isHung ? String(error) : error;
    if (jobs.length === 1) return [{ kind: "failed", error: reason }];
    logError(`${this.#setup.who}: a batch of ${jobs.length} images failed, which costs no attempt; each is tried alone`, reason);
    return isHung ? "hung" : "threw";
  }

  #leaveUnread({ subject }: Input, outage: HeliographError): Verdict {
    if (!this.#setup.isForever) throw outage;
    warn(`${subject}: the image could not be read, which costs no attempt: ${outage.message}`);
    return { kind: "untouched" };
  }
}

/** An outage that is over may have used up the attempt's time. Renewals notice a silent gateway long before a download does. */
function outageOfHang({ input, image, reading }: Job): HeliographError | undefined {
  return reading.lastOutage ?? (readsOf.get(image)!.isClear(image.place) ? undefined : input.lease.renewer.outage);
}

/** Notes whether an outage kept a function from its image, whatever the function makes of the error. */
class Reading implements Observer {
  outage: HeliographError | undefined;
  /** Stays when the outage is over. */
  lastOutage: HeliographError | undefined;
  readonly #outages: Outages;

  constructor(outages: Outages) {
    this.#outages = outages;
  }

  onProgress(): void {
    this.outage = undefined;
  }

  onFailure(failure: HeliographError): boolean {
    this.outage = this.#outages.isPassing(failure) ? failure : undefined;
    this.lastOutage = this.outage ?? this.lastOutage;
    return false;
  }
}
