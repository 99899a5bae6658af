// Keeps a worker's function in the order of each key, also among images that were leased ahead.
//
// A worker has leased images 1 to 3 of a key, and 1 fails. The cluster ends the other two leases, but the worker has their bytes
// already. So an image that was leased behind another one begins only if the function has just had that.

import { randomHex } from "./identity.js";
import type { Facts } from "./image.js";

/** With more keys, the oldest are forgotten. The function then begins with those anew. */
const KEYS_MAX = 65_536;

/** The last image of each key that one worker's function has got, unless its job has failed. */
export class KeyProgress {
  /** Tells the worker from its namesakes. */
  readonly session = randomHex(8);
  readonly #last = new Map<string, number>();

  /** Notes that the function gets an image, and clears its `previous` unless it continues from that. False if it is out of turn. */
  begin({ turn, place }: Facts): boolean {
    if (!turn) return true;
    if (this.#last.get(turn.order_key) !== turn.previous) {
      if (turn.is_ahead) return false;
      turn.previous = null;
    }
    this.#last.delete(turn.order_key);
    this.#last.set(turn.order_key, place);
    if (this.#last.size > KEYS_MAX) this.#last.delete(this.#last.keys().next().value!);
    return true;
  }

  /** Its job has not finished the image, so nothing continues from it. */
  forget({ turn }: Facts): void {
    if (turn) this.#last.delete(turn.order_key);
  }
}

/** How many of the first images can be committed together. Each way to end has its own request, so a key must keep to one. */
export function countInOrder(endings: readonly { facts: Facts; ending: unknown }[]): number {
  const first = new Map<string, unknown>();
  const count = endings.findIndex(({ facts: { turn }, ending }) => {
    if (!turn) return false;
    if (!first.has(turn.order_key)) first.set(turn.order_key, ending);
    return first.get(turn.order_key) !== ending;
  });
  return count < 0 ? endings.length : count;
}
