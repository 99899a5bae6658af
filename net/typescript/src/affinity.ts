// The cluster of a client: the one where it first succeeded. A gateway of any other cluster is foreign.
//
// A machine that comes back empty may form a cluster of its own, with the same keys. Only the cluster's id tells them
// apart.

import { Reminder, warn } from "./log.js";

/** In an answer it names the gateway's cluster. In a request it makes a foreign gateway refuse. */
export const CLUSTER_HEADER = "Heliograph-Cluster";
/** Between attempts to learn the id from a gateway whose answers lack it. */
const LEARN_MS = 10_000;

export class Affinity {
  /** None before the first success, and until a gateway has reported it. */
  cluster: string | undefined;
  hasSucceeded = false;
  readonly #foreign = new Reminder();
  #learnAt = -Infinity;

  /** `lost` is the client's cluster if all its addresses have just answered for another one. */
  onSuccess(cluster: string | undefined, lost?: string): void {
    this.hasSucceeded = true;
    if (lost && this.cluster === lost && cluster !== lost) {
      warn(`no address belongs to cluster ${lost} any more: the client uses the one that answers there`);
      this.cluster = undefined;
    }
    this.cluster ??= cluster;
  }

  onForeignCluster(text: string): void {
    this.#foreign.warn(text);
  }

  /** Whether a gateway should be asked for the id. */
  learnsNow(): boolean {
    if (this.cluster || performance.now() < this.#learnAt) return false;
    this.#learnAt = performance.now() + LEARN_MS;
    return true;
  }
}

/** The cluster id that a gateway has reported, if it is valid. */
export function clusterId(reported: unknown): string | undefined {
  return typeof reported === "string" && /^[0-9a-f]{32}$/.test(reported) ? reported : undefined;
}
