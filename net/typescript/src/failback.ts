// Failback: decides when a client returns to its first gateway after a failover.
//
// Clients begin at random addresses, so they load the nodes evenly. Each restart of a node moves its clients to the next one. If they
// stayed there, a rolling restart would gather them all at one node. The first gateway is probed in the background, so no request waits.

/** Before a probe. It doubles with each one, until a return has lasted for the longest wait. */
const WAIT_MS_MIN = 3000;
const WAIT_MS_MAX = 30_000;
/** Short, since Node.js does not exit during a probe. */
export const PROBE_MS_MAX = 3000;

/** Whether the first gateway can accept images. It never throws. */
export type Readiness = (signal: AbortSignal) => Promise<boolean>;

export class Failback {
  #waitMs = WAIT_MS_MIN;
  #leftAt = -Infinity;
  #dueAt = -Infinity;
  #returnedAt = Infinity;
  #isReady = false;
  #pins = 0;

  get isPinned(): boolean {
    return this.#pins > 0;
  }

  /** The client has gone on to another gateway. Earlier probes no longer count. */
  onLeft(): void {
    const now = performance.now();
    if (now - this.#returnedAt >= WAIT_MS_MAX) this.#waitMs = WAIT_MS_MIN;
    this.#returnedAt = Infinity;
    this.#leftAt = now;
    this.#dueAt = now + this.#waitMs;
    this.#isReady = false;
  }

  /** Meanwhile the client stays, since the present gateway has a part of an upload. */
  async pinned<T>(upload: () => Promise<T>): Promise<T> {
    this.#pins++;
    try {
      return await upload();
    } finally {
      this.#pins--;
    }
  }

  /** Called before each request to another gateway than the first. */
  returnsNow(isReady: Readiness): boolean {
    if (this.#isReady && !this.#pins) {
      this.#isReady = false;
      this.#returnedAt = performance.now();
      return true;
    }
    if (performance.now() >= this.#dueAt && !this.#isReady) void this.#probe(isReady);
    return false;
  }

  async #probe(isReady: Readiness): Promise<void> {
    const leftAt = this.#leftAt;
    this.#dueAt = Infinity;
    this.#isReady = (await isReady(AbortSignal.timeout(PROBE_MS_MAX))) && leftAt === this.#leftAt;
    this.#waitMs = Math.min(2 * this.#waitMs, WAIT_MS_MAX);
    this.#dueAt = performance.now() + this.#waitMs;
  }
}
