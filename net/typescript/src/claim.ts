// A receiver's exclusive claim on its inbox, which also notifies it of new images.
//
// The gateway's stream of events is read beside the receiver's work, so the claim is kept, and renewed at another gateway, however
// long a handler runs. The receiver begins an image only while the gateway has just confirmed the claim.

import { type Answer, type Transport, Retries, SILENCE_MS, parsed } from "./transport.js";
import { HeliographError, SilenceError, SupersededError, ours } from "./errors.js";
import type { Outages } from "./outages.js";

/** The gateway confirms a claim each second. A confirmation counts for this long. */
const CONFIRMED_MS = 2500;
/** After this silence the claim is made again, at the next address. */
const SILENT_MS = 10_000;
/** Time for the former receiver to acknowledge what it has, and for events that queued up in a freeze to be read. */
const SETTLE_MS = 300;
/** A proxy that holds back streams passes the claim on, and shows the answer only when the claim ends. */
const HELD_BACK_MS = 5000;
/** How often a receiver looks for images by itself: with a confirmed claim, and without one. */
const [POLL_MS, POLL_UNNOTIFIED_MS] = [30_000, 2000];
/** No event of a gateway is longer. */
const LINE_LENGTH_MAX = 64 << 10;

/** The data of events. */
interface Facts {
  inbox: string;
  waiting: number;
  last: number;
  detail: string;
}

/** A claim on an inbox, until it is closed. */
export class Claim {
  readonly #transport: Transport;
  readonly #outages: Outages;
  readonly #path: string;
  readonly #onEvent: (hasEnded: boolean) => void;
  readonly #stop = new AbortController();
  #answer: Answer | undefined;
  /** Names the receiver if it stood by, and the inbox once that is known. */
  readonly #query: URLSearchParams;
  /** Images may begin between these times. */
  #from = 0;
  #until = 0;
  #hasNews = false;
  /** Of the last attempt. */
  #failure: HeliographError | undefined;
  #end: unknown;
  #wake = (): void => undefined;

  /** `onEvent` is called with false for each confirmation, and with true when the claim has ended. */
  constructor(transport: Transport, outages: Outages, path: string, standby: string | undefined, onEvent: (hasEnded: boolean) => void) {
    // Behind some proxies every claim fails and the receiver still works, so only `check` reports an outage.
    this.#transport = transport.observed({ onProgress: () => outages.onProgress(false), onFailure: (failure) => outages.waitsOut(failure) });
    this.#outages = outages;
    this.#path = path;
    this.#query = new URLSearchParams(standby ? { receiver: standby } : {});
    this.#onEvent = onEvent;
    this.#keep().catch((error: unknown) => {
      if (this.#stop.signal.aborted) return;
      this.#end = error;
      this.#wake();
      onEvent(true);
    });
  }

  close(): void {
    this.#stop.abort();
    this.#answer?.close();
  }

  /** Returns once an image may begin, or at the signal: true if at once, false if the inbox may have changed meanwhile. */
  async check(signal?: AbortSignal): Promise<boolean> {
    const began = performance.now();
    for (let isAtOnce = true; !signal?.aborted; isAtOnce = false) {
      const now = performance.now();
      if (this.#end) throw this.#end;
      if (this.#from <= now && now < this.#until) {
        if (!isAtOnce && this.#until < Infinity) this.#outages.onProgress(true);
        return isAtOnce;
      }
      const isLate = now - began >= this.#transport.patience + (this.#failure ? 0 : SILENCE_MS);
      if (this.#failure || isLate) {
        const failure = this.#failure ?? new HeliographError(0, "the inbox cannot be claimed: check `helio status`");
        if (!this.#outages.onFailure(failure) && isLate) throw failure;
      }
      await this.#sleep(50, signal);
    }
    return false;
  }

  /** Returns when an image has come since the last call, at the signal, when the caller has had enough, or after a while. */
  async wait(signal: AbortSignal | undefined, isOver: () => boolean): Promise<void> {
    const began = performance.now();
    while (!this.#hasNews && !this.#end && !signal?.aborted && !isOver()) {
      const isNotified = performance.now() < this.#until && this.#until < Infinity;
      if (performance.now() - began >= (isNotified ? POLL_MS : POLL_UNNOTIFIED_MS)) break;
      await this.#sleep(1000, signal);
    }
    this.#hasNews = false;
  }

  async #keep(): Promise<void> {
    const retries = new Retries(this.#transport, Infinity);
    while (!this.#stop.signal.aborted) {
      let failure = new HeliographError(0, "the claim was lost");
      try {
        await this.#listen(retries);
      } catch (error) {
        failure = this.#failure = ours(error);
      }
      if (!this.#stop.signal.aborted) await retries.after(failure);
    }
  }

  /** Claims the inbox, and returns when the claim is lost, or should move to another gateway. */
  async #listen(retries: Retries): Promise<void> {
    if (this.#until < Infinity) this.#permit(performance.now() + HELD_BACK_MS, Infinity);
    const path = `${this.#path}/claim?${this.#query.toString()}`.replace(/\?$/, "");
    let answer: Answer;
    try {
      answer = this.#answer = await this.#transport.once("POST", path, { signal: this.#stop.signal });
      if (this.#stop.signal.aborted) answer.close();
    } catch (error) {
      const { status } = ours(error);
      // A proxy does not pass claims on. Or the name is unknown, which the receiver hears by itself.
      if ([404, 405, 501].includes(status)) return this.#permit(0, Infinity);
      if (!(error instanceof SilenceError)) this.#permit(0, 0);
      throw error;
    }
    if (answer.headers.get("Content-Type")?.startsWith("text/event-stream") === false) {
      answer.close();
      return this.#permit(0, Infinity);
    }
    this.#permit(0, 0);
    await this.#follow(answer, retries);
    this.#permit(0, 0);
  }

  async #follow(answer: Answer, retries: Retries): Promise<void> {
    let last: number | undefined;
    let detail = "the gateway does not confirm the claim: check `helio status`";
    for await (const [event, facts] of events(answer)) {
      if (event === "superseded") throw new SupersededError(409, facts.detail);
      if (event === "lost") detail = facts.detail;
      if (event !== "held") continue;
      retries.onProgress();
      const now = performance.now();
      const hasLapsed = 0 < this.#until && this.#until < now;
      const isShared = facts.waiting > 0 && !this.#query.has("inbox");
      this.#hasNews ||= facts.last !== last;
      this.#query.set("inbox", facts.inbox);
      [last, this.#failure] = [facts.last, undefined];
      this.#permit(hasLapsed || isShared ? now + SETTLE_MS : this.#from, now + CONFIRMED_MS);
      this.#onEvent(false);
      if (answer.isLeftBehind) return;
    }
    if (last === undefined) throw new HeliographError(503, detail);
  }

  #permit(from: number, until: number): void {
    [this.#from, this.#until] = [from, until];
    this.#wake();
  }

  #sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      signal?.addEventListener("abort", wake);
      this.#wake = wake;
    });
  }
}

/** The name and data of each event. A gateway writes the data in one line. */
async function* events(answer: Answer): AsyncGenerator<[string, Facts]> {
  const decoder = new TextDecoder();
  let [event, rest] = ["", ""];
  try {
    for (let piece; rest.length < LINE_LENGTH_MAX && (piece = await answer.piece(SILENT_MS)); ) {
      const lines = (rest + decoder.decode(piece, { stream: true })).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("event:")) event = line.slice(6).trim();
        const facts = line.startsWith("data:") && parsed<Facts>(line.slice(5));
        if (facts) yield [event, facts];
      }
    }
  } finally {
    answer.close();
  }
}
