// The gateways that one attempt of a request visits. Usually that is one.
//
// It goes on to the next, without a pause, only if the request has certainly had no effect in the client's cluster:
//
// - The gateway is of a foreign cluster. If all are, the cluster was rebuilt, and the round begins again without the former id.
//   A gateway that does not answer may still be the client's, so that is an outage.
// - The client has no cluster yet, and this one does not know its key or receiver.
// - No connection came about, or the gateway refuses the host name, and the name has further IP addresses.

import { NotGatewayError, HeliographError, ForeignClusterError, UnconnectedError } from "./errors.js";
import type { Gateway, Gateways } from "./gateways.js";
import { RETRY_MS } from "./lookup.js";
import { UNKNOWN_HOST, UNKNOWN_KEY, codeOf, isUnknown } from "./refusals.js";

/** The resolver may keep naming new addresses. */
const VISITS_MAX = 4096;

/** The gateways of one attempt. Call `next` after each visit that has not succeeded. */
export class Round {
  /** The id that a gateway must have. */
  cluster: string | undefined;
  /** The client's cluster, once all gateways have turned out to be foreign. */
  lost: string | undefined;
  /** The clusters that do not know the key or the receiver. `undefined` stands for any that has reported no id. */
  readonly refusers = new Set<string | undefined>();
  readonly #gateways: Gateways;
  readonly #visited: Set<Gateway>;
  #start: Gateway;
  #last: Gateway;
  #hasMetForeignCluster = false;
  #refusal: { gateway: Gateway; failure: HeliographError } | undefined;
  #outage: HeliographError | undefined;
  /** Of a gateway that may be unused. It does not make a rebuilt cluster an outage. */
  #absence: HeliographError | undefined;
  #misnamed: string | undefined;

  constructor(gateways: Gateways, start: Gateway) {
    this.cluster = gateways.hasChoice ? gateways.affinity.cluster : undefined;
    this.#gateways = gateways;
    this.#start = this.#last = start;
    this.#visited = new Set([start]);
  }

  onSuccess(): void {
    this.#stay();
    if (this.#refusal) {
      const { gateway, failure } = this.#refusal;
      const text = `the client's addresses lead to different clusters. It uses ${this.#last}`;
      this.#gateways.affinity.onForeignCluster(`${text}. Stop the node at ${gateway}, which says: ${failure.message}`);
    } else if (this.#misnamed) {
      this.#gateways.affinity.onForeignCluster(this.#misnamed);
    }
  }

  /** Throws the failure if it ends the attempt. */
  onFailure(failure: HeliographError): void {
    const gateway = this.#last;
    const isUnconnected = failure instanceof UnconnectedError;
    if (failure instanceof ForeignClusterError) {
      this.#hasMetForeignCluster = true;
    } else if (!this.cluster && isUnknown(failure)) {
      this.refusers.add(gateway.cluster);
      // A cluster that knows the key has more to say.
      if (!this.#refusal || codeOf(this.#refusal.failure) === UNKNOWN_KEY) this.#refusal = { gateway, failure };
    } else if (codeOf(failure) === UNKNOWN_HOST) {
      this.#misnamed = `the client skips ${gateway}, which says: ${failure.message}`;
      this.#outage ??= failure;
    } else if (this.#refusal) {
      const isRefused = failure.status > 0 && failure.status < 500;
      if (isRefused && failure instanceof NotGatewayError) return;
      if (isRefused) this.#stay();
      throw failure;
    } else if (gateway.mayBeUnused && (isUnconnected || (this.#hasMetForeignCluster && failure.status === 0))) {
      this.#absence = failure;
    } else if (isUnconnected) {
      this.#outage = failure;
    } else {
      throw failure;
    }
  }

  /** Throws if none is left. */
  async next(): Promise<Gateway> {
    const isWide = this.#hasMetForeignCluster || this.#refusal !== undefined;
    const lookups = (isWide ? this.#gateways.hosts : [this.#last.host]).flatMap(({ lookup }) => lookup ?? []);
    let gateway = this.#unvisited(isWide);
    if (!gateway || gateway.isUnresolved) {
      for (const lookup of lookups) lookup.start(RETRY_MS);
      for (const lookup of lookups) await lookup.wait();
      gateway = this.#unvisited(isWide);
    }
    if (!gateway) {
      const failure = this.#refusal?.failure ?? this.#outage ?? (this.#hasMetForeignCluster ? undefined : this.#absence);
      if (failure) throw failure;
      if (lookups.some(({ isStale }) => isStale)) {
        const text = "all known addresses belong to another cluster, and the resolver does not tell if there are more";
        throw new HeliographError(0, `${text}: check the DNS`);
      }
      gateway = this.#beginAgain();
    }
    this.#visited.add(gateway);
    return (this.#last = gateway);
  }

  #unvisited(isWide: boolean): Gateway | undefined {
    if (this.#visited.size >= VISITS_MAX) return undefined;
    const left = this.#gateways.after(this.#last).filter((gateway) => !this.#visited.has(gateway));
    return left.find((gateway) => isWide || gateway.host === this.#last.host);
  }

  #beginAgain(): Gateway {
    this.lost = this.cluster;
    this.cluster = undefined;
    this.#hasMetForeignCluster = false;
    this.#visited.clear();
    return (this.#start = this.#gateways.present);
  }

  #stay(): void {
    const { present } = this.#gateways;
    if (this.#last !== this.#start && present !== this.#last) this.#gateways.replace(present, this.#last);
  }
}
