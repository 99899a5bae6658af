// Tells the cluster what has become of a worker's images: in order, and behind the function.

import type { Verdict } from "./calls.js";
import { HeliographError, RejectedError } from "./errors.js";
import type { Input, Leasing, Setup } from "./leasing.js";
import { logError, warn } from "./log.js";
import type { Part } from "./outcome.js";
import { reasonOfFailure, reasonOfRejection } from "./reason.js";
import type { Results } from "./results.js";
import { Wakeup } from "./time.js";

/** The function waits while more is uncommitted: in leases of the present amount, or in bytes. */
const LEASES_MAX = 2;
const BYTES_MAX = 16 << 20;

interface Entry {
  input: Input;
  verdict: Verdict;
}

/** The verdicts of one worker. It ends the lease of every image that it is given. */
export class Commits {
  /** How many images have ended in each way. */
  readonly counts = { finished: 0, failed: 0, untouched: 0 };
  readonly #setup: Setup;
  readonly #leasing: Leasing;
  readonly #results: Results;
  readonly #progress = new Wakeup();
  readonly #entries: Entry[] = [];
  #bytes = 0;
  #pumping: Promise<void> | undefined;
  /** Ends the worker. Later images are given back. */
  #fatal: { error: unknown } | undefined;

  constructor(setup: Setup, leasing: Leasing, results: Results) {
    this.#setup = setup;
    this.#leasing = leasing;
    this.#results = results;
  }

  get isBroken(): boolean {
    return this.#fatal !== undefined;
  }

  /** Takes at least one entry. Returns when there is room for more. */
  async add(entries: readonly Entry[]): Promise<void> {
    this.#entries.push(...entries);
    for (const { verdict } of entries) this.#bytes += bytesOf(verdict);
    this.#pumping ??= this.#pump();
    const imagesMax = LEASES_MAX * Math.max(this.#setup.session.ask, 1);
    await this.#progress.until(() => this.isBroken || (this.#entries.length <= imagesMax && this.#bytes <= BYTES_MAX));
  }

  /** Waits for all entries. Throws an error that would fail every image. */
  async flush(): Promise<void> {
    await this.#pumping;
    if (this.#fatal) throw this.#fatal.error;
  }

  async #pump(): Promise<void> {
    while (this.#entries.length) {
      if (this.#fatal) await this.#leasing.abandon(this.#entries.splice(0).map(({ input }) => input));
      else await this.#commitNext().catch((error: unknown) => (this.#fatal = { error }));
      this.#progress.notify();
    }
    this.#pumping = undefined;
  }

  async #commitNext(): Promise<void> {
    const outcomes = this.#entries.map(({ input, verdict }) => ({ input, parts: verdict.kind === "finished" ? verdict.parts : undefined }));
    for (const isDelivered of await this.#results.deliverTogether(outcomes)) {
      const { input, verdict } = this.#entries[0]!;
      const ending = isDelivered ? "finished" : await this.#commitAlone(input, verdict);
      if (ending === "finished") this.#setup.session.onFinished();
      else this.#setup.keys.forget(input.facts);
      this.counts[ending]++;
      input.lease.close();
      this.#entries.shift();
      this.#bytes -= bytesOf(verdict);
    }
  }

  async #commitAlone(input: Input, wanted: Verdict): Promise<Verdict["kind"]> {
    const verdict = wanted.kind === "finished" ? await this.#deliver(input, wanted.parts) : wanted;
    if (verdict.kind === "failed") await this.#fail(input, verdict.error);
    if (verdict.kind === "untouched") await input.lease.giveBack("untouched");
    return verdict.kind;
  }

  async #deliver(input: Input, parts: Part[]): Promise<Verdict> {
    try {
      return (await this.#results.deliver(input, parts, this.#setup.stop)) ? { kind: "finished", parts } : { kind: "untouched" };
    } catch (error) {
      // Any other error would fail every image.
      if (!(error instanceof HeliographError) || ![413, 422].includes(error.status)) throw error;
      return { kind: "failed", error: error.status === 413 ? `the result is too large: ${error.message}` : error.message };
    }
  }

  async #fail({ subject, attempt, lease }: Input, error: unknown): Promise<void> {
    if (error instanceof RejectedError) {
      warn(`${subject}: rejected: ${error.message}`);
      return lease.giveBack("rejected", reasonOfRejection(error));
    }
    logError(`${subject} failed`, error);
    this.#setup.session.onFailed(attempt, performance.now());
    await lease.giveBack("failed", reasonOfFailure(error));
  }
}

function bytesOf(verdict: Verdict): number {
  return verdict.kind === "finished" ? verdict.parts.reduce((sum, { data }) => sum + (data?.length ?? 0), 0) : 0;
}
