// Prefetches leases and bytes for the user's handler ("the function"), and commits its results in the background.
// The images come from a pool, an inbox that several workers share. Suspected poison images run alone, not here.
//
// A pipeline ends when it gets no more images, the worker stops or must pause, an error is fatal, too many calls hang,
// its guard is released, or a suspected poison image needs the process to itself. It then gives back the images that
// wait, commits what is finished, and returns to the worker's loop.

import type { Calls, Verdict } from "./calls.js";
import type { Commits } from "./commits.js";
import { RejectedError } from "./errors.js";
import { type JobGuard, isReserved } from "./exclusive_lock.js";
import type { Input, Leasing, Setup } from "./leasing.js";
import { prefetch } from "./prefetch.js";
import { nextTurn, pause } from "./time.js";
import { PREFETCH_HOLD_MAX } from "./worker_session.js";

/** The pause after a request that got no images. */
const POLL_MS = 10;
/** Nothing is leased ahead while so much waits. One lease adds at most as much again. */
const WAITING_BYTES_MAX = 32 << 20;

/** The parts of one worker. */
export interface Stages {
  leasing: Leasing;
  calls: Calls;
  commits: Commits;
}

/** One run of a worker's pipeline. It cannot be restarted. */
export class Pipeline {
  readonly #setup: Setup;
  readonly #stages: Stages;
  readonly #guard: JobGuard;
  /** Leased, and not yet given to the function. */
  readonly #waiting: Input[] = [];
  /** The images of a batch whose call threw. They are retried first, one at a time. */
  readonly #retries: Input[] = [];
  /** Requests in the background. They never reject. */
  readonly #tasks = new Set<Promise<unknown>>();
  #asking: Promise<void> | undefined;
  /** When the last request got no images, if it got none. */
  #emptyAt: number | undefined;
  /** The function takes no image soon, so those that arrive go back. */
  #isStalled = false;
  #fatal: { error: unknown } | undefined;

  constructor(setup: Setup, stages: Stages, guard: JobGuard) {
    this.#setup = setup;
    this.#stages = stages;
    this.#guard = guard;
  }

  /** Returns or throws with nothing in hand. */
  async run(first: Input[]): Promise<void> {
    try {
      this.#onLeased(first);
      for (let inputs; (inputs = await this.#takeNext()).length; ) await this.#step(inputs);
    } catch (error) {
      this.#fatal ??= { error };
    }
    this.#stall();
    while (this.#tasks.size) await Promise.all(this.#tasks);
    await this.#stages.commits.flush();
    if (this.#fatal) throw this.#fatal.error;
  }

  /** An outage or a full receiver releases the guard. */
  get #mustEnd(): boolean {
    const { stop, session } = this.#setup;
    const { calls, commits } = this.#stages;
    if (this.#fatal || commits.isBroken || stop?.aborted) return true;
    return session.pause(performance.now()) > 0 || calls.hasTooManyHung || this.#guard.hasEnded || isReserved();
  }

  /** The images of the next call. None at the end. */
  async #takeNext(): Promise<Input[]> {
    const { session, keys } = this.#setup;
    for (;;) {
      if (!this.#retries.length) await this.#fill();
      if (this.#mustEnd) return [];
      const isRetry = this.#retries.length > 0;
      const taken = isRetry ? this.#retries.splice(0, 1) : this.#waiting.splice(0, session.batch ?? 1);
      const inTurn = taken.filter(({ facts }) => keys.begin(facts));
      if (inTurn.length < taken.length) this.#outOfTurn(taken.filter((input) => !inTurn.includes(input)), isRetry);
      if (inTurn.length || !taken.length) return inTurn;
    }
  }

  /** Gives back images that must not run, together with all that wait behind them in their keys. */
  #outOfTurn(inputs: Input[], areRetries: boolean): void {
    const queue = areRetries ? this.#retries : this.#waiting;
    const keys = new Set(inputs.map(({ facts }) => facts.turn?.order_key));
    for (const input of queue.splice(0)) {
      const { order_key: key, is_ahead: isAhead } = input.facts.turn!;
      if (!isAhead) keys.delete(key);
      (keys.has(key) ? inputs : queue).push(input);
    }
    void this.#spawn(() => this.#stages.leasing.giveBack(inputs, areRetries ? "failed" : "untouched"));
  }

  /** Leases enough for one call, unless the pool has no more in time. */
  async #fill(): Promise<void> {
    const { session } = this.#setup;
    const size = session.batch ?? 1;
    while (this.#waiting.length < size && !this.#mustEnd) {
      if (session.ask) this.#ask(Math.max(size - this.#waiting.length, session.ahead));
      if (!this.#asking) return;
      await this.#asking;
      if (this.#emptyAt === undefined) continue;
      const leftMs = (this.#waiting[0]?.leasedAt ?? -Infinity) + session.batchWaitMs - performance.now();
      if (leftMs <= 0) return;
      await pause(Math.min(leftMs, POLL_MS), this.#setup.stop);
    }
  }

  async #step(inputs: Input[]): Promise<void> {
    this.#askAhead();
    const began = performance.now();
    const timer = setTimeout(() => this.#stall(), PREFETCH_HOLD_MAX);
    const retries = await this.#call(inputs).finally(() => clearTimeout(timer));
    // The timer misses a function that blocks the event loop.
    if (this.#setup.session.holdsTooLong(this.#stale(), performance.now() - began)) this.#stall();
    this.#isStalled = false;
    this.#retries.push(...retries);
    await nextTurn();
  }

  /** Returns the images that are to be tried alone. */
  async #call(inputs: Input[]): Promise<Input[]> {
    const { calls, commits, leasing } = this.#stages;
    const verdicts = await calls.run(inputs).catch(async (error: unknown) => {
      await leasing.abandon(inputs);
      throw error;
    });
    for (const [index, { facts }] of inputs.entries()) {
      if (typeof verdicts === "string" || verdicts[index]!.kind !== "finished") this.#setup.keys.forget(facts);
    }
    if (verdicts === "threw") return inputs;
    if (verdicts === "hung") {
      await leasing.giveBack(inputs, "failed");
      return [];
    }
    if (verdicts.some(({ kind }) => kind === "untouched")) this.#guard.end();
    await commits.add(inputs.map((input, index) => ({ input, verdict: verdicts[index]! })));
    // A failure may slow the worker down, which must be known before the next call.
    if (!this.#setup.session.prefetch || verdicts.some(isFailure)) await commits.flush();
    return [];
  }

  /** How many images have waited long. Giving back fresh ones would make each failure cost their bytes. */
  #stale(): number {
    const leasedBefore = performance.now() - PREFETCH_HOLD_MAX;
    // The oldest come first.
    const fresh = this.#waiting.findIndex(({ leasedAt }) => leasedAt >= leasedBefore);
    return fresh < 0 ? this.#waiting.length : fresh;
  }

  #askAhead(): void {
    if (this.#asking) return;
    const { ahead } = this.#setup.session;
    if (this.#waiting.length >= ahead || this.#retries.length || performance.now() - (this.#emptyAt ?? -Infinity) < POLL_MS) return;
    if (this.#waiting.reduce((sum, { facts }) => sum + facts.bytes, 0) < WAITING_BYTES_MAX) this.#ask(ahead);
  }

  /** Does nothing while another request is under way. */
  #ask(amount: number): void {
    const { leasing } = this.#stages;
    this.#asking ??= this.#spawn(async () => {
      const inputs = await leasing.takeAhead(this.#guard, amount);
      this.#asking = undefined;
      this.#emptyAt = inputs.length ? undefined : performance.now();
      if (inputs.length) this.#onLeased(inputs);
    });
  }

  #onLeased(inputs: Input[]): void {
    const { transport, pool, session } = this.#setup;
    this.#waiting.push(...inputs);
    if (this.#isStalled) this.#stall();
    else if (session.prefetch && this.#stages.calls.wantsBytes) prefetch(transport, pool, inputs, inputs[0]!.lease.renewer.closed);
  }

  /** Gives back all images that wait. */
  #stall(): void {
    const { leasing, commits } = this.#stages;
    this.#isStalled = true;
    const giveBack = (inputs: Input[], how: "untouched" | "failed"): void =>
      void this.#spawn(() => (this.#fatal || commits.isBroken ? leasing.abandon(inputs) : leasing.giveBack(inputs, how)));
    giveBack(this.#waiting.splice(0), "untouched");
    // Given back as "untouched", these would join another batch and fail it too.
    giveBack(this.#retries.splice(0), "failed");
  }

  #spawn(run: () => Promise<void>): Promise<void> {
    const task = run()
      .catch((error: unknown) => void (this.#fatal ??= { error }))
      .finally(() => this.#tasks.delete(task));
    this.#tasks.add(task);
    return task;
  }
}

function isFailure(verdict: Verdict): boolean {
  return verdict.kind === "failed" && !(verdict.error instanceof RejectedError);
}
