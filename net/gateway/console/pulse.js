// Asks how the cluster is, shows that in the header of every page, and remembers its counts for the charts.

import { isShutOut } from "./keys.js";
import { json, setClusterNow } from "./parts.js";
import { every, refusal, timely } from "./widgets.js";

const EVERY_MS = 5000;
/** A gateway needs two seconds if most nodes hang. */
const PATIENCE_MS = 4000;
/** On other pages, pictures may fill a slow line. */
const PATIENCE_BESIDE_MS = 30_000;
const HISTORY_MS = 300_000;

/** @typedef {{ images: number, bytes: number, first_bucket_us: number, buckets: number[] }} Accepted */
/** @typedef {{ state: string, troubles: { reason: string, remedy: string }[], survives?: { text: string } }} Health */
/** @typedef {{ health: Health, now_ms?: number | null, nodes?: { node: number, accepted?: Accepted }[] }} Report */
/** @typedef {{ ms: number, nodes: Map<number, Accepted> }} Sample */

/** @type {Sample[]} */
export const samples = [];

/**
 * The state of the cluster. It has only its health if the gateway does not say more. Fails if the key is refused.
 * @param {AbortSignal} signal
 * @param {number} [patienceMs]
 * @returns {Promise<Report>}
 */
export async function report(signal, patienceMs = PATIENCE_MS) {
  /** @type {Report} */
  let state;
  try {
    state = await json("v1/cluster", { signal: AbortSignal.any([signal, AbortSignal.timeout(patienceMs)]) });
  } catch (error) {
    if (signal.aborted || isShutOut(refusal(error))) throw error;
    state = { health: unknown(refusal(error).status ? refusal(error).message : "the server of this page does not answer, or reaches no node") };
  }
  // The `Date` of the gateway's answers corrects the browser's clock. The leader's time, which is `now_ms` of
  // `/v1/cluster`, corrects the gateway's.
  if (state.now_ms) setClusterNow(state.now_ms);
  const ms = Date.now();
  samples.push({ ms, nodes: new Map(state.nodes?.flatMap(({ node, accepted }) => (accepted ? [[node, accepted]] : []))) });
  samples.splice(0, samples.findIndex((sample) => sample.ms > ms - HISTORY_MS));
  showBadge(state.health.state);
  return state;
}

/** @param {string} state */
function showBadge(state) {
  const pulse = /** @type {HTMLElement} */ (document.getElementById("pulse"));
  Object.assign(pulse, { hidden: false, className: `badge ${state}`, textContent: state });
  pulse.setAttribute("aria-label", `The cluster is ${state}`);
}

/**
 * Keeps the header current on a page that does not ask by itself.
 * @param {AbortSignal} signal
 * @param {() => void} onShutOut
 */
export function followHealth(signal, onShutOut) {
  const ask = () => timely(report(signal, PATIENCE_BESIDE_MS), () => showBadge("unknown"));
  every(EVERY_MS, signal, async () => void await ask()).catch(() => signal.aborted || onShutOut());
}

/**
 * @param {string} reason
 * @returns {Health}
 */
function unknown(reason) {
  return { state: "unknown", troubles: [{ reason, remedy: "open the console of another node, or run `helio status`" }] };
}
