// How busy each node has been in the last seconds, and what limits the cluster's rate.

import { bytes, count, el } from "./parts.js";
import { sentence, table } from "./widgets.js";

/** @typedef {{ busy: number, written_bytes_per_second: number, read_bytes_per_second: number, write_us: number | null }} Drive */
/**
 * @typedef {object} Load
 * @property {number[]} cores_busy
 * @property {Drive[]} drives
 * @property {{ from_clients: number, to_clients: number, from_nodes: number, to_nodes: number }} bytes_per_second
 * @property {{ uploading: number, storing: number, committing: number }} images_under_way
 */
/** @typedef {{ node: number, load?: Load | null }} Node */

/**
 * Nothing for nodes that do not measure their load.
 * @param {{ leader: number | null, nodes: Node[], health: { bottleneck?: { reason: string, remedy: string } | null } }} state
 * @returns {HTMLElement[]}
 */
export function loadPanel({ leader, nodes, health: { bottleneck } }) {
  const rows = nodes.flatMap(({ node, load }) => (load ? [row(node, load, node === leader)] : []));
  if (!rows.length) return [];
  const verdict = bottleneck ? [el("b", {}, ...sentence(bottleneck.reason)), " ", ...sentence(bottleneck.remedy)] : ["No bottleneck is known."];
  const figures = ["Busiest core", "Core 0", "Drives", "Write time", "Network in", "Network out", "Uploading", "Storing", "Committing"];
  return [el("h2", {}, "Load"), el("p", { id: "bottleneck" }, ...verdict), table(["Node"], figures, rows)];
}

/**
 * @param {number} node
 * @param {Load} load
 * @param {boolean} leads
 * @returns {string[]}
 */
function row(node, { cores_busy: cores, drives, bytes_per_second: traffic, images_under_way: images }, leads) {
  const percent = (/** @type {number} */ share) => `${Math.round(share * 100)} %`;
  const rate = (/** @type {number} */ value) => `${bytes(value)}/s`;
  const writeMs = Math.max(...drives.map((drive) => drive.write_us ?? 0)) / 1000;
  return [
    leads ? `n${node}, leader` : `n${node}`,
    percent(Math.max(...cores)),
    percent(cores[0] ?? 0),
    rate(drives.reduce((sum, drive) => sum + drive.written_bytes_per_second + drive.read_bytes_per_second, 0)),
    writeMs ? `${writeMs.toFixed(writeMs < 10 ? 1 : 0)} ms` : "–",
    rate(traffic.from_clients + traffic.from_nodes),
    rate(traffic.to_clients + traffic.to_nodes),
    ...[images.uploading, images.storing, images.committing].map((mean) => count(Math.round(mean))),
  ];
}
