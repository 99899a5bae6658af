// Which failures a worker or receiver waits out if it runs for ever.

import { type Transport, type Observer, isFinal, isKeyRefused } from "./transport.js";
import { NotGatewayError, HeliographError, UntrustedError } from "./errors.js";
import { Reminder, warn } from "./log.js";

/** Of one call of `work` or `receive`. After its stop, requests have their usual patience. */
export class Outages implements Observer {
  readonly #who: string;
  readonly #canReplaceKey: boolean;
  readonly #stop: AbortSignal | undefined;
  readonly #reminder = new Reminder();
  readonly #failures = new WeakSet<HeliographError>();
  #isForever: boolean;
  /** Until the cluster has answered once, a refusal is a mistake in the setup. */
  #isAdmitted = false;

  constructor(transport: Transport, who: string, isForever: boolean, stop?: AbortSignal) {
    this.#who = who;
    this.#canReplaceKey = transport.canReplaceKey;
    this.#isForever = isForever;
    this.#stop = stop;
  }

  onProgress(hadFailed: boolean): void {
    this.#isAdmitted = true;
    if (hadFailed) this.#reminder.end(`${this.#who} reaches the cluster again`);
  }

  onFailure(failure: HeliographError): boolean {
    if (this.isPassing(failure)) this.#failures.add(failure);
    if (!this.waitsOut(failure)) return false;
    this.#reminder.warn(`${this.#who} waits for ${isKeyRefused(failure) ? "a new key file" : "the cluster"}: ${failure.message}`);
    return true;
  }

  waitsOut(failure: HeliographError): boolean {
    return this.#isForever && !this.#stop?.aborted && this.isPassing(failure);
  }

  /** Whether the failure of a request may end without a restart of the program. */
  isPassing(failure: HeliographError): boolean {
    if (isKeyRefused(failure)) return this.#isAdmitted && this.#canReplaceKey;
    // Some proxies answer 404 while they have no server.
    const isMisrouted = failure instanceof UntrustedError || (failure instanceof NotGatewayError && failure.status === 404);
    return isMisrouted ? this.#isAdmitted : !isFinal(failure);
  }

  /** Throws the error, unless it is that of an outage in which the call was stopped. */
  throwUnlessStopped(error: unknown): void {
    if (!this.#stop?.aborted || !(error instanceof HeliographError) || !this.#failures.has(error)) throw error;
    warn(`${this.#who} stops without the cluster, so its last images may be delivered twice: ${error.message}`);
  }

  /** The call is ending: nothing is waited out any more. */
  close(): void {
    this.#isForever = false;
  }
}
