// Failure detection: distinguishes an unresponsive gateway from a busy one, and from a slow network.
//
// When a request hears nothing, its gateway is probed over another connection. A busy gateway answers that. A slow network delays
// the probes of other gateways, too. So a gateway is silent only if another one answers, and it takes far longer itself.

import { isNode } from "./node.js";
import { pause } from "./time.js";

const TICK_MS = 100;
/** Before the first probe. A claim, which is confirmed each second, causes none. */
export const QUIET_MS = 1250;
/** From the first probe until others are probed. */
const ALONE_MS = 500;
/** From the first probe until the gateway is left, on a fast network. */
const GRACE_MS = 1250;
/** The grace grows by this multiple of the time that another gateway took. */
const SLOWER_MAX = 4;
/** The pause after an answered check, as a multiple of its duration. Probes must not fill a slow network. */
export const PAUSE_FACTOR = 4;
/** Other gateways that are probed at once. */
export const OTHERS_MAX = 3;
/** A gateway that returns after it was left may only have been slow. Its grace doubles, for this long. */
const REMEMBER_MS = 600_000;
/** A check ends without a result after this long. */
export const CHECK_MS_MAX = 10_000;
/** A browser opens no more to one server, so a probe would wait behind the requests. */
const BROWSER_CONNECTIONS = 6;

/** What a check needs. */
export interface Probing<T> {
  /** Whether there can never be others. */
  isAlone(): boolean;
  others(): readonly T[];
  /** If it is answered, it calls `onHeard` and gives true. It never throws. */
  probe(gateway: T, signal: AbortSignal): Promise<boolean>;
  moveTo(gateway: T): void;
  /** Called at each tick of a wait. True if the wait should end, although the gateway answers. */
  isIsolated(since: number): boolean;
}

/** What is known of one gateway. */
export class Liveness<T> {
  readonly #gateway: T;
  readonly #probing: Probing<T>;
  /** Each ends one wait. */
  readonly #waits = new Set<(why: string) => void>();
  #heardAt = -Infinity;
  #silentAt = -Infinity;
  #nextCheckAt = -Infinity;
  #graceMs = GRACE_MS;

  constructor(gateway: T, probing: Probing<T>) {
    this.#gateway = gateway;
    this.#probing = probing;
  }

  onHeard(): void {
    if (this.#heardAt < this.#silentAt) this.#graceMs *= 2;
    this.#heardAt = performance.now();
  }

  /** Calls `end` if the gateway falls silent or is isolated, unless the result is called first. */
  watch(end: (why: string) => void): () => void {
    if (this.#probing.isAlone()) return () => undefined;
    const since = performance.now();
    const timer = setInterval(() => {
      const dueAt = Math.max(since + QUIET_MS, this.#heardAt + QUIET_MS, this.#nextCheckAt);
      const isDue = performance.now() >= dueAt && (isNode || this.#waits.size < BROWSER_CONNECTIONS);
      if (isDue && this.#probing.others().length) void this.#check();
      if (this.#probing.isIsolated(since)) end("it is not ready, while another node is");
    }, TICK_MS);
    this.#waits.add(end);
    return () => {
      clearInterval(timer);
      this.#waits.delete(end);
    };
  }

  async #check(): Promise<void> {
    const began = performance.now();
    if (began - this.#silentAt >= REMEMBER_MS) this.#graceMs = GRACE_MS;
    this.#nextCheckAt = Infinity;
    const probes = new AbortController();
    const successor = await this.#findSuccessor(began, probes.signal);
    probes.abort();
    const now = performance.now();
    this.#nextCheckAt = now;
    if (successor !== undefined) {
      this.#probing.moveTo(successor);
      this.#silentAt = now;
      for (const end of this.#waits) end("it fell silent, while another node answers");
    } else if (this.#heardAt >= began) {
      this.#nextCheckAt += Math.min(PAUSE_FACTOR * (now - began), CHECK_MS_MAX);
    }
  }

  /** The first other gateway that answered, if this one is silent. */
  async #findSuccessor(began: number, signal: AbortSignal): Promise<T | undefined> {
    let first: { gateway: T; tookMs: number } | undefined;
    const ask = async (gateway: T): Promise<void> => {
      const askedAt = performance.now();
      if (await this.#probing.probe(gateway, signal)) first ??= { gateway, tookMs: performance.now() - askedAt };
    };
    void this.#probing.probe(this.#gateway, signal);
    // It counts ticks, since a program that was held up has not read its answers yet.
    for (let waitedMs = 0; this.#waits.size && this.#heardAt < began && performance.now() - began < CHECK_MS_MAX; waitedMs += TICK_MS) {
      if (first && waitedMs >= this.#graceMs + SLOWER_MAX * first.tookMs) return first.gateway;
      if (waitedMs === ALONE_MS) {
        // The first probe may have lost a packet.
        void this.#probing.probe(this.#gateway, signal);
        for (const other of sample(this.#probing.others(), OTHERS_MAX)) void ask(other);
      }
      await pause(TICK_MS);
    }
    return undefined;
  }
}

/** Up to `count` of them, at random. */
export function sample<T>(all: readonly T[], count: number): T[] {
  const left = [...all];
  return Array.from({ length: count }, () => left.splice(Math.floor(Math.random() * left.length), 1)).flatMap((one) => one);
}
