// The addresses of a client, and the one that it asks. In Node.js, each IP address of a host name is a gateway of its
// own.

import { Affinity } from "./affinity.js";
import { Departure } from "./departure.js";
import { Failback } from "./failback.js";
import { Isolation } from "./isolation.js";
import { Liveness } from "./liveness.js";
import { FRESH_MS, Lookup } from "./lookup.js";
import { isNode, ownAddresses } from "./node.js";

/** A gateway that the client has left must show its cluster again after this time. */
const LEFT_MS_MAX = 10_000;

/** How gateways are probed. None of these throws. */
export interface Probes {
  /** If the gateway answers, it calls `onHeard` and gives true. */
  isAlive(gateway: Gateway, signal: AbortSignal): Promise<boolean>;
  /** If the gateway says that it is not ready: the cluster to which a successor must belong. */
  clusterIfUnready(gateway: Gateway): Promise<string | undefined>;
  isReadyIn(gateway: Gateway, cluster: string): Promise<boolean>;
}

/** One server. Without `ip`, it is whichever one `fetch` reaches at the address. */
export class Gateway {
  readonly host: Host;
  readonly address: string;
  readonly ip: string | undefined;
  readonly isIpv6: boolean;
  readonly liveness: Liveness<Gateway>;
  /** Its last certificate was not from the cluster's authorities. */
  isPublic = false;
  /** Its answers have had the cluster's id. */
  hasHeader = false;
  /** Its last answer said that its node is marked as slow. */
  isSlow = false;
  /** The cluster id that it last reported. That holds until `checkedUntil`. */
  cluster: string | undefined;
  checkedUntil = -Infinity;
  /** When it last showed its cluster after a refusal that a foreign gateway would give. */
  clearedAt = -Infinity;
  readonly #owner: Gateways;

  constructor(gateways: Gateways, host: Host, ip: string | undefined) {
    this.#owner = gateways;
    this.host = host;
    this.address = host.address;
    this.ip = ip;
    this.isIpv6 = ip?.includes(":") ?? false;
    const { probes } = gateways;
    const others = (): Gateway[] => gateways.othersThan(this);
    const moveTo = (successor: Gateway): void => gateways.replace(this, successor);
    const isolation = new Isolation<Gateway>({
      others,
      clusterIfUnready: () => probes.clusterIfUnready(this),
      isReadyIn: probes.isReadyIn,
      moveTo,
    });
    this.liveness = new Liveness<Gateway>(this, {
      isAlone: () => !gateways.hasChoice,
      others,
      probe: probes.isAlive,
      moveTo,
      isIsolated: (since) => isolation.onQuiet(since),
    });
  }

  /** Whether it is the one that is asked. */
  get isPresent(): boolean {
    return this.#owner.present === this;
  }

  get isUnresolved(): boolean {
    return this.host.lookup !== undefined && this.ip === undefined;
  }

  /** Whether its name has answered only over the other version of IP, as `localhost` often does. */
  get mayBeUnused(): boolean {
    const heard = this.host.versionsHeard;
    return this.ip !== undefined && heard.size > 0 && !heard.has(this.isIpv6);
  }

  onAnswer(): void {
    this.liveness.onHeard();
    if (this.ip) this.host.versionsHeard.add(this.isIpv6);
  }

  onIdentified(cluster: string | undefined): void {
    this.cluster = cluster;
    this.checkedUntil = Infinity;
  }

  /** Another process may answer next. */
  onBroken(): void {
    this.cluster = undefined;
    this.checkedUntil = -Infinity;
  }

  toString(): string {
    return this.ip ? `${this.address} at ${this.ip}` : this.address;
  }
}

/** One address, as the user wrote it. */
export class Host {
  readonly address: string;
  readonly name: string;
  readonly lookup: Lookup | undefined;
  /** `isIpv6` of the gateways that have answered. */
  readonly versionsHeard = new Set<boolean>();
  readonly #owner: Gateways;
  #ips: readonly string[] | undefined;
  #gateways: Gateway[] = [];

  constructor(owner: Gateways, address: string) {
    this.address = address.replace(/\/+$/, "");
    this.name = nameOf(address);
    this.lookup = isNode && this.name && !/^[\d.]+$|:/.test(this.name) ? new Lookup(this.name) : undefined;
    this.#owner = owner;
  }

  /** Never empty. Those that stay keep their order, however the resolver shuffles them. */
  get gateways(): readonly Gateway[] {
    const found = this.lookup?.addresses;
    if (found === this.#ips && this.#gateways.length) return this.#gateways;
    const ips: readonly (string | undefined)[] = found?.length ? found : [undefined];
    const kept = this.#gateways.filter(({ ip }) => ips.includes(ip));
    const added = ips.filter((ip) => !kept.some((gateway) => gateway.ip === ip));
    this.#gateways = [...kept, ...added.map((ip) => new Gateway(this.#owner, this, ip))];
    this.#ips = found;
    return this.#gateways;
  }

  /** A random one, of this machine if there is any. The resolver lists first the version of IP that has a route. */
  pick(): Gateway {
    const used = this.gateways.filter((gateway) => !gateway.mayBeUnused);
    const usable = localOrAll(used.length ? used : this.gateways, ({ ip }) => ip ?? "");
    return anyOf(usable.filter(({ isIpv6 }) => isIpv6 === usable[0]!.isIpv6));
  }
}

/** All addresses, and the one that is asked. */
export class Gateways {
  readonly hosts: readonly Host[];
  /** False for a single address that is not looked up: whichever cluster answers there is the client's. */
  readonly hasChoice: boolean;
  readonly probes: Probes;
  readonly failback = new Failback();
  readonly departure = new Departure();
  readonly affinity = new Affinity();
  first: Gateway;
  present: Gateway;
  /** A slow gateway and its successor, while the client is pinned. */
  #move: [Gateway, Gateway] | undefined;

  constructor(addresses: readonly string[], probes: Probes) {
    this.probes = probes;
    this.hosts = addresses.map((address) => new Host(this, address));
    this.hasChoice = this.hosts.length > 1 || this.hosts.some(({ lookup }) => lookup);
    // Clients with the same list must not all load one node.
    this.present = this.first = anyOf(localOrAll(this.hosts, ({ name }) => name)).pick();
  }

  get all(): Gateway[] {
    return this.hosts.flatMap((host) => host.gateways);
  }

  /** All in their order, from the next one on. If `gateway` is no longer listed, one of its name is next. */
  after(gateway: Gateway): Gateway[] {
    const listed = this.all;
    const start = listed.includes(gateway) ? listed.indexOf(gateway) + 1 : listed.indexOf(gateway.host.pick());
    return [...listed.slice(start), ...listed.slice(0, start)];
  }

  /** Those that could replace a silent, isolated or slow gateway. The only one that answers may be new in its name. */
  othersThan({ address, ip }: Gateway): Gateway[] {
    this.refresh();
    return this.all.filter((other) => other.address !== address || other.ip !== ip);
  }

  /** Another gateway is ready. The first that is reported replaces the slow one. */
  onSuccessor(slow: Gateway, successor: Gateway): void {
    if (this.present !== slow) return;
    this.#move = [slow, successor];
    this.leaveSlow();
  }

  /** Goes on to the successor of a slow gateway, if one was found and no upload is pinned. */
  leaveSlow(): void {
    if (!this.#move || this.failback.isPinned) return;
    this.replace(...this.#move);
    this.#move = undefined;
  }

  /** Starts the lookups that are due, and follows those that have ended. */
  refresh(): void {
    for (const { lookup } of this.hosts) lookup?.start(FRESH_MS);
    const { first, present } = this;
    if (!first.host.gateways.includes(first)) this.first = first.host.pick();
    if (!present.host.gateways.includes(present) && (present.isUnresolved || !this.failback.isPinned)) {
      this.present = present === first ? this.first : present.host.pick();
    }
  }

  replace(left: Gateway, successor: Gateway): void {
    if (this.present !== left) return;
    this.present = successor;
    this.failback.onLeft();
    if (successor !== left) left.checkedUntil = Math.min(left.checkedUntil, performance.now() + LEFT_MS_MAX);
  }
}

/** Empty for a path, which a browser completes, and for what `fetch` will refuse. */
function nameOf(address: string): string {
  try {
    return new URL(address).hostname.replace(/^\[|\]$/g, "");
  } catch {
    return "";
  }
}

/** Those of this machine, if there are any. */
function localOrAll<T>(all: readonly T[], hostOf: (one: T) => string): readonly T[] {
  if (all.length < 2) return all;
  const own = ["localhost", "::1", ...ownAddresses()];
  const local = all.filter((one) => own.includes(hostOf(one)) || /^127(\.\d+){3}$/.test(hostOf(one)));
  return local.length ? local : all;
}

function anyOf<T>(choices: readonly T[]): T {
  return choices[Math.floor(Math.random() * choices.length)]!;
}
