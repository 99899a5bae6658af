// A receiver that takes turns with others: it waits until the inbox has none, and waits again if another takes over.

import { SupersededError } from "./errors.js";
import { withName } from "./identity.js";
import { warn } from "./log.js";
import { Outages } from "./outages.js";
import { pause } from "./time.js";
import type { Transport } from "./transport.js";

/** Between two requests: while it waits, and while it is active. */
const [ASK_MS, ALIVE_MS] = [500, 2000];

/** Runs `receive` in each turn, until that returns or `signal` aborts. */
export function standBy(transport: Transport, name: string, signal: AbortSignal | undefined, receive: (ownName: string) => Promise<void>): Promise<void> {
  return withName(undefined, async (ownName) => {
    const path = `/v1/inboxes/${encodeURIComponent(name)}/standby?receiver=${encodeURIComponent(ownName)}`;
    const outages = new Outages(transport, `the standby of ${name}`, true, signal);
    while (await waitForTurn(transport.observed(outages, 0), outages, path, signal)) {
      const ended = new AbortController();
      void sayAlive(transport, path, ended.signal);
      try {
        return await receive(ownName);
      } catch (error) {
        if (!(error instanceof SupersededError)) throw error;
        warn(`another receiver has taken over ${name}, so ${ownName} stands by again`);
      } finally {
        ended.abort();
      }
    }
  });
}

/** False after a stop. */
async function waitForTurn(transport: Transport, outages: Outages, path: string, signal?: AbortSignal): Promise<boolean> {
  try {
    while (!signal?.aborted) {
      if ((await transport.json<{ has_turn: boolean }>("POST", path, { expects: "has_turn" })).has_turn) return true;
      await pause(ASK_MS, signal);
    }
  } catch (error) {
    outages.throwUnlessStopped(error);
  }
  return false;
}

/** Without these requests the receiver counts as frozen, and loses its claim. */
async function sayAlive(transport: Transport, path: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const asked = transport.once("POST", `${path}&active=true`, { silenceMs: ALIVE_MS, signal });
    await asked.then((answer) => answer.text()).catch(() => undefined);
    await pause(ALIVE_MS, signal);
  }
}
