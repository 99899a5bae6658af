// The routes that the key may see: their rules, what each matched, and when each sender last sent.

import { mayReadFrom } from "./keys.js";
import { count, el, json, moment } from "./parts.js";
import { age, every, refill, sentence, table, timely } from "./widgets.js";

const EVERY_MS = 3000;

/** @typedef {import("./keys.js").Rights} Rights */
/**
 * @typedef {{ number: number, sender: string | null, origin: string | null, path: string | null, content_type: string | null,
 *   labels: Record<string, string>, modified_since_ms: number | null, modified_until_ms: number | null, to: string[], matched: number }} Rule
 * @typedef {{ name: string, images: number, last_ms: number }} Sender
 * @typedef {{ name: string, has_inbox: boolean, is_hidden: boolean, rules: Rule[], default: string[], defaulted: number, senders: Sender[] }} Route
 */

/**
 * @param {string[]} _parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 * @param {URLSearchParams} _query
 * @param {Rights} rights
 */
export async function routes(_parts, draw, signal, _query, rights) {
  const list = el("div");
  const show = (/** @type {{ routes: Route[] }} */ page) => refill(list,
    ...page.routes.map((route) => section(route, rights)), page.routes.length ? undefined : note("There is no route that you may see."));
  draw(el("h1", {}, "Routes"), note("An image goes to the inboxes of all rules that it matches. Administrators change them with `helio route`."), list);
  const ask = () => timely(json("v1/routes", { signal }), (notice) => refill(list, el("p", {}, notice)));
  await every(EVERY_MS, signal, () => ask().then(show, (error) => refill(list, el("p", { class: "bad" }, error.message))));
}

/** @param {string} text */
const note = (text) => el("p", { class: "quiet" }, ...sentence(text));

/**
 * @param {Route} route
 * @param {Rights} rights
 * @returns {HTMLElement}
 */
function section(route, rights) {
  const content = route.is_hidden ? [note("Your key may send to it, but not read its rules.")] : [ruleTable(route, rights), senderTable(route.senders)];
  const remark = route.has_inbox ? note("An inbox has this name, too. It gets only what the route sends to it.") : undefined;
  return el("section", { class: "route", "aria-label": route.name }, el("h2", {}, route.name), remark, el("div", {}, ...content));
}

/**
 * @param {Route} route
 * @param {Rights} rights
 */
function ruleTable(route, rights) {
  const inbox = (/** @type {string} */ name) => (mayReadFrom(rights, name) ? el("a", { href: `#/inboxes/${encodeURIComponent(name)}` }, name) : name);
  const targets = (/** @type {string[]} */ names) => el("span", {}, ...names.flatMap((name) => [", ", inbox(name)]).slice(1));
  const rows = route.rules.map((rule) => [`Rule ${rule.number}`, conditions(rule), targets(rule.to), count(rule.matched)]);
  const otherwise = route.default.length ? [targets(route.default), count(route.defaulted)] : ["refused", "–"];
  return table(["Rule", "Images", "Go to"], ["Matched"], [...rows, ["Default", "any other", ...otherwise]]);
}

/**
 * @param {Rule} rule
 * @returns {HTMLElement | string}
 */
function conditions(rule) {
  const time = (/** @type {number | null} */ ms) => (ms === null ? null : moment(ms));
  const given = [
    ["sender", rule.sender],
    ["origin", rule.origin],
    ["path", rule.path],
    ["type", rule.content_type],
    ...Object.entries(rule.labels).map((label) => ["label", label.join("=")]),
    ["modified since", time(rule.modified_since_ms)],
    ["modified before", time(rule.modified_until_ms)],
  ].filter(([, value]) => value);
  return given.length ? el("span", { class: "labels" }, ...given.map((condition) => el("bdi", {}, condition.join(" ")))) : "all";
}

/** @param {Sender[]} senders */
function senderTable(senders) {
  if (!senders.length) return note("Nobody has sent to it yet.");
  const time = (/** @type {number} */ ms) => el("time", { datetime: new Date(ms).toISOString(), title: moment(ms) }, `${age(ms)} ago`);
  return table(["Sender"], ["Images", "Last sent"], senders.map(({ name, images, last_ms }) => [name, count(images), time(last_ms)]));
}
