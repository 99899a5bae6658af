// The nodes, and whether the cluster works.

import { bytes, count, el, json, pause } from "./parts.js";

const EVERY_MS = 2000;

export async function cluster(_, draw, signal) {
  let before;
  while (!signal.aborted) {
    const state = await json("v1/cluster", { signal });
    draw(...page(state, rate(before, state)));
    before = { committed: state.committed, at: performance.now() };
    await pause(EVERY_MS, signal);
  }
}

function rate(before, state) {
  if (!before) return "…";
  const seconds = (performance.now() - before.at) / 1000;
  return count(Math.round(Math.max(0, state.committed - before.committed) / seconds));
}

function page(state, records) {
  const fact = (name, value, kind) => el("div", {}, el("dt", {}, name), el("dd", { class: kind }, String(value)));
  const works = state.majority && state.leader;
  const links = Object.entries(state.links ?? {});
  return [
    el("h1", {}, "Cluster"),
    el("dl", { class: "facts" },
      fact("State", works ? "works" : "no leader", works ? "good" : "bad"),
      fact("Images that wait", count(state.undelivered)),
      fact("Receivers", count(state.clients)),
      fact("Records a second", records),
      fact("Images with too few copies", count(state.few_copies), state.few_copies ? "bad" : undefined)),
    el("h2", {}, "Nodes"),
    el("div", { class: "wide", tabindex: "0", role: "region", "aria-label": "Nodes" }, el("table", {},
      el("thead", {}, el("tr", {}, ...["Node", "State", "Role", "Address"].map((name) => el("th", { scope: "col" }, name)),
        ...["Receivers", "Images", "Stored", "Room"].map((name) => el("th", { scope: "col", class: "number" }, name)))),
      el("tbody", {}, ...state.nodes.map(row)))),
    ...(links.length ? [el("h2", {}, "Links to other clusters"), el("ul", {}, ...links.map(link))] : []),
  ];
}

function row(node) {
  const up = node.answered && node.up;
  const number = (text) => el("td", { class: "number" }, text);
  return el("tr", {},
    el("th", { scope: "row" }, `n${node.node}`),
    el("td", { class: up ? "good" : "bad" }, up ? "up" : node.gone ? "gone" : "down"),
    el("td", {}, node.role ?? "–", node.voter ? "" : ", no vote"),
    el("td", {}, node.client ?? "–"),
    number(`${Math.round((node.ring_share ?? 0) * 100)} %`),
    number(node.answered ? count(node.images) : "–"),
    number(node.answered ? bytes(node.image_bytes) : "–"),
    number(node.answered ? bytes(node.room_bytes) : "–"));
}

function link([name, trouble]) {
  return el("li", {}, `${name}: `, el("span", { class: trouble ? "bad" : "good" }, trouble || "works"));
}
