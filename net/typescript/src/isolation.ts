// Isolation: finds a gateway that runs, but whose node is cut off from its cluster. It would hold a request for 30 seconds.
//
// While a request waits, its gateway is asked whether it is ready. If it is, the wait is a long poll or a slow network. If no
// gateway is, a move would gain nothing. So a gateway is isolated only if it is not ready before and after another one is.

import { CHECK_MS_MAX, OTHERS_MAX, PAUSE_FACTOR, QUIET_MS, sample } from "./liveness.js";
import { pause } from "./time.js";

/** Between checks. It is shorter than `QUIET_MS`, so these probes replace those for liveness, and do not add to them. */
const PAUSE_MS_MIN = 1000;
/** From another gateway's readiness until the last probe. After an election, gateways do not all turn ready at once. */
const GRACE_MS = 1000;

/** What a check needs. None of these throws. */
export interface ReadinessProbing<T> {
  others(): readonly T[];
  /** If the gateway says that it is not ready: the cluster to which a successor must belong. */
  clusterIfUnready(): Promise<string | undefined>;
  isReadyIn(gateway: T, cluster: string): Promise<boolean>;
  moveTo(gateway: T): void;
}

/** What is known of one gateway. */
export class Isolation<T> {
  readonly #probing: ReadinessProbing<T>;
  #isolatedAt = -Infinity;
  #nextCheckAt = -Infinity;

  constructor(probing: ReadinessProbing<T>) {
    this.#probing = probing;
  }

  /** A request has waited since then, whatever other requests have heard. True if it should give up. */
  onQuiet(since: number): boolean {
    const now = performance.now();
    if (now - since < QUIET_MS) return false;
    if (since < this.#isolatedAt) return true;
    if (now >= this.#nextCheckAt && this.#probing.others().length) void this.#check();
    return false;
  }

  async #check(): Promise<void> {
    const began = performance.now();
    this.#nextCheckAt = Infinity;
    const cluster = await this.#probing.clusterIfUnready();
    const now = performance.now();
    this.#nextCheckAt = now + Math.min(Math.max(PAUSE_FACTOR * (now - began), PAUSE_MS_MIN), CHECK_MS_MAX);
    if (!cluster) return;
    for (const other of sample(this.#probing.others(), OTHERS_MAX)) void this.#consider(other, cluster);
  }

  async #consider(other: T, cluster: string): Promise<void> {
    if (!(await this.#probing.isReadyIn(other, cluster))) return;
    await pause(GRACE_MS);
    if (!(await this.#probing.clusterIfUnready())) return;
    this.#probing.moveTo(other);
    this.#isolatedAt = performance.now();
  }
}
