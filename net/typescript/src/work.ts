// A worker of a pool. With nothing in hand it asks for images, and gets one alone, or shared ones that begin a pipeline.

import { ABANDONED_MAX, type BatchHandler, Calls, type ImageHandler, type Verdict } from "./calls.js";
import { Commits } from "./commits.js";
import { HeliographError } from "./errors.js";
import { JobGuard } from "./exclusive_lock.js";
import { KeyProgress } from "./key_order.js";
import type { LateReads } from "./late_reads.js";
import { type Input, Leasing, type Setup } from "./leasing.js";
import { Reminder, warn } from "./log.js";
import { Outages } from "./outages.js";
import { Pipeline, type Stages } from "./pipeline.js";
import { Results } from "./results.js";
import { pause } from "./time.js";
import type { Transport } from "./transport.js";
import { WorkerSession } from "./worker_session.js";

/** The pause after an image was given back untouched, since the next lease may get it again. */
const UNTOUCHED_MS = 200;
/** How often a worker looks whether its hung calls have ended. */
const HUNG_POLL_MS = 1000;

export interface Working {
  /** Who receives the results. */
  resultTo?: string | string[];
  /** Who sends them; by default the pool's name if the key allows that, or else the key's name. */
  from?: string;
  /** The worker's name in reasons and logs, of at most 64 bytes; by default `HOST:PID`. */
  worker?: string;
  /** If false, `work` returns when only failed images are left, and does not wait out outages. */
  forever?: boolean;
  /** Ends `work` after the present image. */
  signal?: AbortSignal;
  /** The most images that one request leases ahead of a quick function: 64 by default, and at most 128. 0 turns pipelining off. */
  prefetch?: number;
}

export interface BatchWorking extends Working {
  /** The most images that one call gets: 1 to 128. */
  batch: number;
  /** How long the first image of a short batch waits for more; 50 by default. */
  batchWaitMs?: number;
}

/** One worker. */
export class Worker {
  readonly #setup: Setup;
  readonly #stages: Stages;
  readonly #lateReads: LateReads;

  constructor(
    transport: Transport,
    pool: string,
    working: Partial<BatchWorking> & { worker: string },
    handle: ImageHandler | BatchHandler,
    lateReads: LateReads,
  ) {
    const { worker: name, signal: stop } = working;
    const who = `worker ${name} of ${pool}`;
    const isForever = working.forever ?? true;
    const session = new WorkerSession(working, (text) => warn(`${who} ${text}`));
    const outages = new Outages(transport, who, isForever, stop);
    const setup = { transport, pool, name, who, isForever, stop, outages, session, keys: new KeyProgress() };
    const leasing = new Leasing(setup);
    const results = new Results(pool, [working.resultTo ?? []].flat().join(), working.from);
    const calls = new Calls(setup, handle, results.hasReceivers, lateReads);
    this.#lateReads = lateReads;
    this.#setup = setup;
    this.#stages = { leasing, calls, commits: new Commits(setup, leasing, results) };
  }

  /** Returns how many images it has finished. */
  async run(): Promise<number> {
    const { stop, isForever, outages } = this.#setup;
    const { leasing, commits } = this.#stages;
    try {
      while (!stop?.aborted) {
        this.#lateReads.check();
        const before = { ...commits.counts };
        await this.#takeNext();
        const mayEnd = !isForever && !stop?.aborted && commits.counts.finished === before.finished;
        if (commits.counts.untouched > before.untouched) await pause(UNTOUCHED_MS, stop);
        else if (mayEnd && (await leasing.isDrained())) break;
        await this.#holdBack();
      }
    } catch (error) {
      outages.throwUnlessStopped(error);
    }
    this.#lateReads.check();
    return commits.counts.finished;
  }

  async #takeNext(): Promise<void> {
    const { stop, session } = this.#setup;
    const { leasing } = this.#stages;
    const guard = new JobGuard();
    await guard.begin(stop);
    try {
      if (stop?.aborted) return;
      const { alone, shared } = await leasing.take(guard, session.ask);
      if (alone) await this.#workAlone(alone);
      if (shared.length) await new Pipeline(this.#setup, this.#stages, guard).run(shared);
    } finally {
      guard.end();
    }
  }

  async #workAlone(input: Input): Promise<void> {
    const { facts, lease, guard } = input;
    const { stop, keys } = this.#setup;
    const { leasing, calls, commits } = this.#stages;
    let verdict: Verdict = { kind: "untouched" };
    keys.begin(facts); // The worker holds nothing else, so it is in turn.
    try {
      // The wait for other jobs is no part of the attempt. A failed request releases the guard, and then the image must not run.
      const mayRun = !facts.work?.is_suspect || ((await guard.beAlone(stop)) && (await lease.restart()) && !guard.hasEnded);
      if (mayRun && !stop?.aborted) [verdict] = await calls.run([input]);
    } catch (error) {
      await leasing.abandon([input]);
      throw error;
    }
    await commits.add([{ input, verdict }]);
    await commits.flush();
  }

  /** Waits until this worker is fit for another image. */
  async #holdBack(): Promise<void> {
    const { who, stop, isForever, session } = this.#setup;
    // A timer may fire early.
    for (let ms; !stop?.aborted && (ms = session.pause(performance.now())); ) await pause(ms, stop);
    const reminder = new Reminder();
    while (this.#stages.calls.hasTooManyHung) {
      if (stop?.aborted) return;
      const text = `${who} takes no images while ${ABANDONED_MAX} calls of its function hang: end them when \`image.signal\` aborts`;
      if (!isForever) throw new HeliographError(0, text);
      reminder.warn(text);
      await pause(HUNG_POLL_MS, stop);
    }
    reminder.end(`${who} takes images again`);
  }
}
