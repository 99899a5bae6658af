// The IP addresses of a host name, in Node.js. One lookup runs at a time, and requests go on with the last addresses
// meanwhile.

import { resolveName } from "./node.js";
import { pause } from "./time.js";

/** A name that is in use is looked up again after this time. The resolver does not tell how long its answer holds. */
export const FRESH_MS = 10_000;
/** The time until the next lookup after a failure. */
export const RETRY_MS = 1000;
/** How long requests wait for a lookup. */
const WAIT_MS_MAX = 3000;
const ADDRESSES_MAX = 256;

export class Lookup {
  /** From the last lookup that succeeded, in the resolver's order. Without any, `fetch` gets the name. */
  addresses: readonly string[] = [];
  readonly #name: string;
  #running: Promise<void> | undefined;
  #hasFailed = false;
  #beganAt = -Infinity;
  #endedAt = -Infinity;

  constructor(name: string) {
    this.#name = name;
  }

  /** Whether the name may have other addresses by now. */
  get isStale(): boolean {
    return this.addresses.length > 0 && (this.#hasFailed || this.#running !== undefined);
  }

  /** Looks the name up in the background, unless the last result is younger. */
  start(ageMsMax: number): void {
    if (this.#running || performance.now() - this.#endedAt < ageMsMax) return;
    this.#beganAt = performance.now();
    this.#running = this.#resolve();
  }

  /** Returns when the lookup has ended, or has run for too long. One that hangs holds up no later request. */
  async wait(): Promise<void> {
    const leftMs = this.#beganAt + WAIT_MS_MAX - performance.now();
    if (!this.#running || leftMs <= 0) return;
    const timer = new AbortController();
    await Promise.race([this.#running, pause(leftMs, timer.signal)]);
    timer.abort();
  }

  async #resolve(): Promise<void> {
    const found = await resolveName(this.#name).catch(() => undefined);
    if (found) this.addresses = [...new Set(found)].slice(0, ADDRESSES_MAX);
    this.#hasFailed = !found;
    this.#endedAt = performance.now();
    this.#running = undefined;
  }
}
