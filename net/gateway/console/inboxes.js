// The inboxes that the key may read, and what waits in them.

import { ask, bytes, count, el, json, warn } from "./parts.js";
import { age, counted, every, refill, table, timely } from "./widgets.js";

const EVERY_MS = 3000;

export async function inboxes(_, draw, signal, query, allowed) {
  const list = el("div");
  const open = (event) => {
    event.preventDefault();
    const name = encodeURIComponent(new FormData(event.target).get("name"));
    ask(`v1/${new FormData(event.target).has("pool") ? "pools" : "inboxes"}/${name}`, { method: "PUT" })
      .then(() => (location.hash = `#/inboxes/${name}`), (error) => warn(error.message));
  };
  const registering = [
    el("h2", {}, "Register a receiver"),
    el("form", { submit: open }, el("label", {}, "Name", el("input", { name: "name", required: true, autocomplete: "off" })),
      el("label", { class: "check" }, el("input", { type: "checkbox", name: "pool" }), "A pool, whose images workers or people share"),
      el("button", {}, "Register"))];
  draw(el("h1", {}, "Inboxes"), list, ...(allowed.administer || allowed.receive.length ? registering : []));
  const path = `v1/inboxes?${new URLSearchParams({ receivers: true, after: query.get("after") ?? "" })}`;
  await every(EVERY_MS, signal, () => timely(json(path, { signal }), (notice) => refill(list, el("p", {}, notice))).then(
    (page) => refill(list, page.inboxes.length ? inboxTable(page.inboxes) : el("p", { class: "quiet" }, "Nobody is registered yet."),
      page.next_after ? el("p", {}, el("a", { href: `#/inboxes?${new URLSearchParams({ after: page.next_after })}` }, "Next inboxes")) : undefined),
    (error) => refill(list, el("p", { class: "bad" }, error.message))));
}

export function inboxTable(inboxes) {
  const row = (inbox) => {
    const address = `#/inboxes/${encodeURIComponent(inbox.name)}`;
    const failed = inbox.pool?.failed;
    return [
      el("a", { href: address }, inbox.name),
      `${inbox.pool ? "pool" : "ordered"}${inbox.key ? ", sealed" : ""}`,
      el("span", {}, inbox.is_full ? el("span", { class: "badge stopped", title: "It refuses new images." }, "full") : undefined, ` ${count(inbox.waiting)}`),
      bytes(inbox.bytes),
      inbox.oldest_ms ? age(inbox.oldest_ms) : "–",
      failed ? el("a", { class: "bad", href: `${address}?state=failed` }, count(failed)) : inbox.pool ? "0" : "–",
      el("span", { class: inbox.expired ? "bad" : undefined }, count(inbox.expired)),
      inbox.receivers === undefined ? "?" : inbox.pool ? el("a", { href: `${address}/workers` }, counted(inbox.receivers, "worker")) : count(inbox.receivers),
    ];
  };
  return table(["Receiver", "Kind"], ["Images", "Size", "Oldest", "Failed", "Expired", "Connected"], inboxes.map(row));
}
