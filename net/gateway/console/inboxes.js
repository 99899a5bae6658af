// The inboxes that the key may read, and what waits in them.

import { ask, bytes, count, el, warn } from "./parts.js";
import { listInboxes } from "./receivers.js";
import { loadOf } from "./selection.js";
import { age, counted, every, refill, table } from "./widgets.js";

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
  const after = query.get("after") ?? "";
  /** @type {import("./receivers.js").Listing | undefined} None while it would be out of date. */
  let listing;
  const input = () => {
    history.replaceState(null, "", addressOf(after, search.value));
    if (listing) refill(list, ...matching(listing, search.value));
  };
  const search = el("input", { type: "search", name: "search", class: "search", "aria-label": "Search inboxes", placeholder: "Search by name",
    value: query.get("search") ?? "", autocomplete: "off", autocapitalize: "none", input });
  draw(el("h1", {}, "Inboxes"), search, list, ...(allowed.administer || allowed.receive.length ? registering : []));
  /** @param {HTMLElement} notice */
  const showProblem = (notice) => {
    listing = undefined;
    refill(list, el("p", {}, notice));
  };
  await every(EVERY_MS, signal, async () => {
    try {
      listing = await listInboxes({ receivers: "true", after }, signal, showProblem);
      refill(list, ...matching(listing, search.value));
    } catch (error) {
      showProblem(el("span", { class: "bad" }, error.message));
    }
  });
}

/** @type {(after: string, search: string) => string} */
const addressOf = (after, search) => `#/inboxes?${new URLSearchParams(Object.entries({ after, search }).filter(([, value]) => value))}`;

/**
 * @param {import("./receivers.js").Listing} listing
 * @param {string} search A part of a name, in any case.
 * @returns {(HTMLElement | undefined)[]}
 */
function matching({ inboxes: all, next_after: after }, search) {
  const part = search.trim().toLowerCase();
  const found = all.filter(({ name }) => name.toLowerCase().includes(part));
  const lack = all.length ? "No name has this text." : "Nobody is registered yet.";
  return [
    after ? el("p", {}, `There are more than these ${count(all.length)}. `, el("a", { href: addressOf(after, search) }, "Next inboxes")) : undefined,
    found.length ? inboxTable(found) : el("p", { class: "quiet" }, lack),
  ];
}

export function inboxTable(inboxes) {
  const row = (inbox) => {
    const address = `#/inboxes/${encodeURIComponent(inbox.name)}`;
    const failed = inbox.pool?.failed;
    const load = loadOf(inbox);
    return [
      el("a", { href: address }, inbox.name),
      `${inbox.pool ? "pool" : "ordered"}${inbox.pool?.order ? ` by ${inbox.pool.order.by}` : ""}${inbox.key ? ", sealed" : ""}`,
      el("span", {}, inbox.is_full ? el("span", { class: "badge stopped", title: "It refuses new images." }, "full") : undefined, ` ${count(load.images)}`),
      bytes(load.bytes),
      load.images && inbox.oldest_ms ? age(inbox.oldest_ms) : "–",
      failed ? el("a", { class: "bad", href: `${address}?state=failed` }, count(failed)) : inbox.pool ? "0" : "–",
      el("span", { class: inbox.expired ? "bad" : undefined }, count(inbox.expired)),
      inbox.receivers === undefined ? "?" : inbox.pool ? el("a", { href: `${address}/workers` }, counted(inbox.receivers, "worker")) : count(inbox.receivers),
    ];
  };
  return table(["Receiver", "Kind"], ["Images", "Size", "Oldest", "Failed", "Expired", "Connected"], inboxes.map(row));
}
