// Departure: decides when a client looks for a successor to a gateway whose node is marked as slow.
//
// A slow gateway still serves, so the client stays until another one is known to be ready. Those are probed in the background.

/** In each answer of a gateway whose node is marked as slow. */
export const SLOW_HEADER = "Heliograph-Slow";
/** Between two searches. It doubles also after one that succeeds, so a client cannot flap between gateways. */
const WAIT_MS_MIN = 3000;
const WAIT_MS_MAX = 30_000;

export class Departure {
  #waitMs = WAIT_MS_MIN;
  #dueAt = -Infinity;

  /** Called whenever the present gateway says that it is slow. */
  searchesNow(): boolean {
    const now = performance.now();
    if (now < this.#dueAt) return false;
    if (now - this.#dueAt >= WAIT_MS_MAX) this.#waitMs = WAIT_MS_MIN;
    this.#dueAt = now + this.#waitMs;
    this.#waitMs = Math.min(2 * this.#waitMs, WAIT_MS_MAX);
    return true;
  }
}
