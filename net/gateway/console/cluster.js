// The nodes, and whether the cluster works.

import { attention } from "./attention.js";
import { charts } from "./charts.js";
import { inboxTable } from "./inboxes.js";
import { mayRead } from "./keys.js";
import { loadPanel } from "./load.js";
import { bytes, count, el } from "./parts.js";
import { report } from "./pulse.js";
import { listInboxes } from "./receivers.js";
import { every, refill, sentence, table } from "./widgets.js";

const EVERY_MS = 800;
const INBOXES_EVERY_MS = 3000;
const INBOXES_MAX = 8;
const HEADLINES = {
  healthy: ["Healthy", "All nodes are up, and every image has its copies."],
  degraded: ["Degraded", "Images are still accepted and delivered."],
  stopped: ["Stopped", "No image is accepted."],
  unknown: ["Unknown", "The cluster cannot be asked."],
};

export async function cluster(_, draw, signal, query, allowed) {
  const summary = el("section", { id: "summary", "aria-label": "Summary", "aria-live": "polite" }, el("p", {}, "Asking the nodes …"));
  const [facts, graphs, nodes, waiting] = [el("dl", { class: "facts" }), el("div", { class: "charts" }), el("div"), el("div")];
  const notices = el("div", { id: "attention", class: "degraded" });
  draw(el("h1", {}, "Cluster"), summary, notices, facts, graphs, nodes, waiting);
  if (mayRead(allowed)) every(INBOXES_EVERY_MS, signal, () => oldestInboxes(waiting, notices, signal));
  await every(EVERY_MS, signal, async () => {
    const state = await report(signal);
    summary.className = state.health.state;
    refill(summary, ...verdict(state.health));
    refill(facts, ...(state.cluster ? figures(state) : []));
    refill(graphs, ...charts());
    refill(nodes, ...(state.cluster ? members(state) : []));
  });
}

function verdict({ state, troubles: faults, refused = [], survives }) {
  const troubles = [...faults, ...refused];
  const [word, meaning] = HEADLINES[state];
  const item = ({ reason, remedy }) => el("li", {}, el("b", {}, ...sentence(reason)), " ", ...sentence(remedy));
  const margin = survives && state !== "stopped" ? ` The cluster ${survives.text}.` : "";
  return [el("h2", {}, word), el("p", {}, meaning + margin), troubles.length ? el("ul", {}, ...troubles.map(item)) : undefined];
}

function figures(state) {
  const fact = (name, value, kind) => el("div", {}, el("dt", {}, name), el("dd", { class: kind }, String(value)));
  const up = state.nodes.filter((node) => node.answered && node.up).length;
  return [
    fact("Nodes up", `${up} of ${state.nodes.length}`, up < state.nodes.length ? "bad" : undefined),
    fact("Images that wait", count(state.undelivered)),
    fact("With a copy on a node that is down", count(state.copies_down), state.copies_down ? "bad" : undefined),
    fact("With too few copies", count(state.few_copies), state.few_copies ? "bad" : undefined),
  ];
}

function members(state) {
  const links = Object.entries(state.links ?? {});
  return [
    el("h2", {}, "Nodes"),
    table(["Node", "State", "Role", "Address"], ["Share", "Images", "Stored", "Room"], state.nodes.map(row)),
    ...loadPanel(state),
    ...(links.length ? [el("h2", {}, "Links to other clusters"), el("ul", {}, ...links.map(link))] : []),
  ];
}

function row(node) {
  const state = node.gone ? "gone" : !node.up ? "down" : !node.answered ? "silent" : node.slow ? "slow" : "up";
  return [
    node.zone ? `n${node.node} (${node.zone})` : `n${node.node}`,
    el("span", { class: state === "up" ? "good" : "bad" }, state),
    `${node.role ?? "–"}${node.voter ? "" : ", no vote"}`,
    node.client ?? "–",
    `${Math.round((node.ring_share ?? 0) * 100)} %`,
    ...(node.answered ? [count(node.images), bytes(node.image_bytes), bytes(node.room_bytes)] : ["–", "–", "–"]),
  ];
}

function link([name, trouble]) {
  return el("li", {}, `${name}: `, el("span", { class: trouble ? "bad" : "good" }, trouble || "works"));
}

async function oldestInboxes(place, notices, signal) {
  const onLate = (notice) => {
    refill(place, el("h2", {}, "Inboxes"), el("p", {}, notice));
    refill(notices);
  };
  // The summary says why there is no answer.
  const list = await listInboxes({ receivers: "true" }, signal, onLate).catch(() => ({ inboxes: [] }));
  const sorted = list.inboxes.sort((one, other) => other.is_full - one.is_full || (one.oldest_ms ?? Number.MAX_VALUE) - (other.oldest_ms ?? Number.MAX_VALUE));
  const hasMore = sorted.length > INBOXES_MAX || list.next_after;
  refill(place, ...(sorted.length ? [el("h2", {}, "Inboxes"), inboxTable(sorted.slice(0, INBOXES_MAX))] : []),
    hasMore ? el("p", {}, `Of ${list.next_after ? "the first " : ""}${sorted.length}, these are full or have the oldest images. `, el("a", { href: "#/inboxes" }, "All inboxes")) : undefined);
  refill(notices, ...attention(list));
}
