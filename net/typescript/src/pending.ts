// The outcomes of images that are under way. No failure passes silently: the program asks for it, or gets it at the end.

import { Reminder, warn } from "./log.js";
import type { Receipt } from "./upload.js";

/** Further failures are only counted. */
const KEPT_MAX = 1024;

/** An image that is under way. */
export interface Pending {
  /** The receipt, once the image is safe. Whoever calls this handles its failure, and `sending` does not throw it. */
  result(): Promise<Receipt>;
}

/** The failures of one stream that nobody has asked for. */
export class Failures {
  readonly #kept = new Map<Pending, unknown>();
  /** A stream may never end. */
  readonly #reminder = new Reminder();
  #count = 0;
  #last: unknown;

  expect(name: string): { pending: Pending; resolve(receipt: Receipt): void; reject(error: unknown): void } {
    let state: "open" | "unseen" | "asked" = "open";
    let settle: (outcome: { receipt: Receipt } | { error: unknown }) => void;
    const settled = new Promise<Parameters<typeof settle>[0]>((resolve) => (settle = resolve));
    const pending: Pending = {
      result: async () => {
        if (state === "unseen") this.#count--;
        state = "asked";
        this.#kept.delete(pending);
        const outcome = await settled;
        if ("error" in outcome) throw outcome.error;
        return outcome.receipt;
      },
    };
    const reject = (error: unknown): void => {
      settle({ error });
      if (state === "asked") return;
      state = "unseen";
      this.#count++;
      this.#last = error;
      if (this.#kept.size < KEPT_MAX) this.#kept.set(pending, error);
      this.#reminder.warn(`sending ${JSON.stringify(name)} failed: ${error}`);
    };
    return { pending, resolve: (receipt) => settle({ receipt }), reject };
  }

  logUnseen(): void {
    if (this.#count) warn(`sending failed for ${this.#count} of the stream's images, first with ${this.#first()}`);
  }

  throwUnseen(): void {
    if (this.#count) throw this.#first();
  }

  #first(): unknown {
    return this.#kept.values().next().value ?? this.#last;
  }
}
