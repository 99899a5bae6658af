// How fast a pool is, and which of its workers is slow.

import { isShutOut } from "./keys.js";
import { count, el, json } from "./parts.js";
import { every, refill, refusal, sentence, table, timely } from "./widgets.js";

const EVERY_MS = 2000;
const MEANING = "The slowest worker comes first. Job time is the mean for one image, with fetching it and committing its result.";

/**
 * @typedef {{ name: string | null, state: string, per_second: number, job_ms: number | null, failures: number, failures_total: number,
 *   leased: number, running_ms: number | null }} Worker
 * @typedef {{ name: string, span_ms: number, in_per_second: number, out_per_second: number, workers: Worker[] }} Pool
 */

/**
 * @param {string[]} parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 */
export async function workers([name = ""], draw, signal) {
  const ask = () => json(`v1/pools/${encodeURIComponent(name)}/workers`, { signal });
  const content = el("div", { class: "workers" }, ...figures(await ask()));
  const images = el("p", { class: "totals" }, el("a", { href: `#/inboxes/${encodeURIComponent(name)}` }, "Its images"));
  draw(el("div", { class: "title" }, el("h1", {}, `Workers of ${name}`), images), content);
  await every(EVERY_MS, signal, async () => {
    try {
      refill(content, ...figures(await timely(ask(), (notice) => refill(content, el("p", {}, notice)))));
    } catch (error) {
      if (isShutOut(refusal(error))) throw error;
      // Old figures would look like present ones.
      refill(content, el("p", { class: "bad" }, ...sentence(refusal(error).message)));
    }
  });
}

/**
 * @param {Pool} pool
 * @returns {HTMLElement[]}
 */
function figures(pool) {
  /** @type {(name: string, value: string) => HTMLElement} */
  const fact = (name, value) => el("div", {}, el("dt", {}, name), el("dd", {}, value));
  const facts = el("dl", { class: "facts" },
    fact("Images in, per second", rate(pool.in_per_second)),
    fact("Images out, per second", rate(pool.out_per_second)));
  const span = pool.span_ms ? `In the last ${Math.round(pool.span_ms / 1000)} s. ` : "";
  /** @type {(text: string) => HTMLElement} */
  const note = (text) => el("p", { class: "quiet" }, ...sentence(span + text));
  if (!pool.workers.length) return [facts, note(`No worker is there. Start one with \`helio work ${pool.name} --follow -- COMMAND\``)];
  const numbers = ["Images/s", "Job time", "Failures", "Failures in all", "Leased", "Running for"];
  return [facts, note(MEANING), table(["Worker", "State"], numbers, pool.workers.map(row))];
}

/**
 * @param {Worker} worker
 * @returns {(Node | string)[]}
 */
function row(worker) {
  return [
    worker.name === null ? el("i", {}, "others") : el("bdi", {}, worker.name),
    el("span", { class: worker.state === "absent" ? "word bad" : "word" }, worker.state),
    rate(worker.per_second),
    time(worker.job_ms),
    el("span", { class: worker.failures ? "bad" : undefined }, count(worker.failures)),
    count(worker.failures_total),
    count(worker.leased),
    time(worker.running_ms),
  ];
}

/** @param {number} perSecond */
const rate = (perSecond) => (perSecond < 100 ? perSecond.toFixed(perSecond < 1 ? 2 : 1) : count(Math.round(perSecond)));

/** @param {number | null} ms */
function time(ms) {
  if (ms === null) return "–";
  if (ms < 1000) return `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
  return ms < 120_000 ? `${(ms / 1000).toFixed(1)} s` : `${count(Math.floor(ms / 60_000))} min`;
}
