// Asks a pool for images, and gives them back.
//
// An image is leased alone, or shared with others. If the leases of shared images run out, none is charged, and each is next leased alone.

import { type JobGuard, hasSuspect } from "./exclusive_lock.js";
import { randomHex } from "./identity.js";
import type { Facts } from "./image.js";
import type { KeyProgress } from "./key_order.js";
import { Lease, type LeasePath, type Renewal, Renewer } from "./lease.js";
import type { Outages } from "./outages.js";
import { type Query, poolPath } from "./pools.js";
import type { Transport } from "./transport.js";
import { type WorkerSession, runsOf } from "./worker_session.js";

/** How long a request for a lease waits. A worker that is told to end waits for its answer. */
const WAIT_MS = 1000;
/** The same for a worker that ends when the pool is drained. */
const WAIT_FOR_END_MS = 200;

/** The settings and state that all parts of one worker share. */
export interface Setup {
  transport: Transport;
  pool: string;
  name: string;
  /** Names it in the log. */
  who: string;
  isForever: boolean;
  stop: AbortSignal | undefined;
  outages: Outages;
  session: WorkerSession;
  keys: KeyProgress;
}

/** An image that a worker has leased. */
export interface Input {
  inbox: string;
  facts: Facts;
  attempt: number;
  /** Names it in the log. */
  subject: string;
  /** For requests about its ending. */
  transport: Transport;
  lease: Lease;
  leasedAt: number;
  guard: JobGuard;
  /** Its checked bytes, if they can be fetched ahead. Never rejects. */
  prefetched?: Promise<Uint8Array | undefined>;
}

/** The answer to a request for a lease. */
interface Offer extends Renewal {
  inbox: string;
  image: Facts | null;
  batch?: (Facts & { lease: string })[];
}

interface PoolCounts {
  waiting: number;
  pool: { failed: number; order?: { stopped_images: number } };
}

/** Has an image alone, or shared ones, or neither. */
interface Leased {
  alone?: Input;
  shared: Input[];
}

/** The requests of one worker. */
export class Leasing {
  readonly #setup: Setup;
  #inbox: string | undefined;
  #id = randomHex(8);

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  /** For a worker with nothing in hand. Waits a while for an image. */
  async take(guard: JobGuard, batch: number): Promise<Leased> {
    const query = { wait_ms: this.#setup.isForever ? WAIT_MS : WAIT_FOR_END_MS, ...(batch && { batch }) };
    const id = this.#id;
    const offer = await this.#ask(id, query);
    if (offer.image || offer.is_over) this.#id = randomHex(8);
    return this.#hold(id, offer, guard);
  }

  /** Shared images that wait now. */
  async takeAhead(guard: JobGuard, batch: number): Promise<Input[]> {
    const id = randomHex(8);
    return this.#hold(id, await this.#ask(id, { wait_ms: 0, batch, ahead: true }), guard).shared;
  }

  /** Ends the leases of shared images, and charges none. After `failed`, each is next leased alone. */
  async giveBack(inputs: readonly Input[], how: "untouched" | "failed"): Promise<void> {
    for (const { lease } of inputs) lease.close();
    for (const { first, batch } of runsOf(inputs, idOf)) {
      await first.transport.json("POST", this.#pathOf(first.lease.id)("/back", { how, batch }), { expects: "images" });
    }
  }

  /** Gives images back after an error that ends the worker. One try, since the error may be that the cluster is away. */
  async abandon(inputs: readonly Input[]): Promise<void> {
    for (const { lease } of inputs) lease.close();
    const paths = runsOf(inputs, idOf).map(({ first, batch }) =>
      this.#pathOf(first.lease.id)("/back", { how: "untouched", ...(batch > 1 && { batch }) }),
    );
    await Promise.allSettled(paths.map(async (path) => (await this.#setup.transport.once("POST", path)).text()));
  }

  /** Whether only failed images are left, and those of the keys that they have stopped. */
  async isDrained(): Promise<boolean> {
    const listing = `/v1/inboxes/${encodeURIComponent(this.#setup.pool)}?inbox=${this.#inbox}&limit=1`;
    const page = await this.#setup.transport.json<PoolCounts>("GET", listing, { expects: "pool" });
    return page.waiting === page.pool.failed + (page.pool.order?.stopped_images ?? 0);
  }

  async #ask(id: string, query: Query): Promise<Offer> {
    const { transport, outages, isForever, keys } = this.#setup;
    const path = this.#pathOf(id)("", { ...query, session: keys.session, ...(hasSuspect() && { avoid_suspects: true }) });
    // Without patience, a stop ends the wait for the cluster at once.
    const offer = await transport.observed(outages, isForever ? 0 : transport.patience).json<Offer>("PUT", path, { expects: "is_over" });
    this.#inbox = offer.inbox;
    return offer;
  }

  /** Begins to renew the leases. */
  #hold(id: string, { inbox, image, batch, lease_ms: leaseMs }: Offer, guard: JobGuard): Leased {
    if (!image) return { shared: [] };
    const { who, outages } = this.#setup;
    const transport = this.#setup.transport.observed({
      onProgress: (hadFailed) => outages.onProgress(hadFailed),
      onFailure: (failure) => {
        guard.end();
        return outages.onFailure(failure);
      },
    });
    const span = batch?.length ? Math.max(...batch.map(({ lease }) => distance(id, lease))) + 1 : undefined;
    const renewer = new Renewer(transport, this.#pathOf(id), leaseMs, span);
    const inputOf = (facts: Facts, own: string): Input => {
      const attempt = facts.work?.attempts ?? 1;
      const subject = `${who}, image ${facts.place} ${JSON.stringify(facts.name)}, attempt ${attempt}`;
      const lease = new Lease(own, renewer, transport, this.#pathOf(own));
      return { inbox, facts, attempt, subject, transport, lease, leasedAt: performance.now(), guard };
    };
    return batch?.length ? { shared: batch.map((facts) => inputOf(facts, facts.lease)) } : { alone: inputOf(image, id), shared: [] };
  }

  #pathOf(id: string): LeasePath {
    const { pool, name, session } = this.#setup;
    const known: Query = { ...(this.#inbox && { inbox: this.#inbox }), worker: name };
    return (rest, query) => poolPath(pool, `/leases/${id}${rest}`, { ...known, failures: session.failures, ...query });
  }
}

function idOf({ lease }: Input): bigint {
  return BigInt(`0x${lease.id}`);
}

function distance(firstId: string, id: string): number {
  return Number(BigInt(`0x${id}`) - BigInt(`0x${firstId}`));
}
