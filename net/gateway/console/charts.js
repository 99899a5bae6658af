// Charts of what the cluster accepts, from the counts of its nodes since this tab was opened.

import { bytes, el } from "./parts.js";
import { samples } from "./pulse.js";

/** Each point is the average over so long. */
const SMOOTH_MS = 4000;
const SPAN_MS_MIN = 30_000;

/** @typedef {import("./pulse.js").Sample} Sample */
/** @typedef {{ ms: number, images: number, bytes: number, median?: number, slowest?: number }} Point */

/** @returns {HTMLElement[]} */
export function charts() {
  const points = samples.flatMap((sample, at) => {
    const earlier = samples.slice(0, at).filter((other) => other.ms <= sample.ms - SMOOTH_MS).at(-1) ?? samples[0];
    return earlier && earlier.ms < sample.ms && earlier.nodes.size && sample.nodes.size ? [between(earlier, sample)] : [];
  });
  const rate = (/** @type {number} */ value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 });
  const time = (/** @type {number} */ ms) => (ms < 1000 ? `${rate(ms)} ms` : `${rate(ms / 1000)} s`);
  return [
    chart("Images accepted", points, (value) => `${rate(value)}/s`, [["images", ""]]),
    chart("Bytes accepted", points, (value) => `${bytes(value)}/s`, [["bytes", ""]]),
    chart("Time to acceptance", points, time, [["median", "median"], ["slowest", "p99"]]),
  ];
}

/**
 * A node counts only if it answered both times, and did not start again in between.
 * @param {Sample} earlier
 * @param {Sample} later
 * @returns {Point}
 */
function between(earlier, later) {
  const point = { ms: later.ms, images: 0, bytes: 0 };
  /** @type {number[]} */
  const buckets = [];
  let firstMs = 0;
  for (const [node, now] of later.nodes) {
    const before = earlier.nodes.get(node);
    if (!before || now.images < before.images) continue;
    point.images += (now.images - before.images) * 1000 / (later.ms - earlier.ms);
    point.bytes += (now.bytes - before.bytes) * 1000 / (later.ms - earlier.ms);
    now.buckets.forEach((count, at) => (buckets[at] = (buckets[at] ?? 0) + Math.max(0, count - (before.buckets[at] ?? 0))));
    firstMs = now.first_bucket_us / 1000;
  }
  return { ...point, median: quantile(buckets, firstMs, 0.5), slowest: quantile(buckets, firstMs, 0.99) };
}

/**
 * Each bucket ends at twice the time of the one before. Within one, times are taken to be spread evenly.
 * @param {number[]} buckets
 * @param {number} firstMs
 * @param {number} share
 */
function quantile(buckets, firstMs, share) {
  let left = share * buckets.reduce((sum, count) => sum + count, 0);
  for (const [at, count] of buckets.entries()) {
    const [start, end] = [at ? firstMs * 2 ** (at - 1) : 0, firstMs * 2 ** at];
    if (count && left <= count) return start + (end - start) * left / count;
    left -= count;
  }
  return undefined;
}

/**
 * @param {string} title
 * @param {Point[]} points
 * @param {(value: number) => string} written
 * @param {[keyof Point, string][]} lines What each line shows, and its name.
 * @returns {HTMLElement}
 */
function chart(title, points, written, lines) {
  const end = samples.at(-1)?.ms ?? 0;
  const span = Math.max(SPAN_MS_MIN, end - (points[0]?.ms ?? end));
  const most = Math.max(0, ...points.flatMap((point) => lines.map(([key]) => point[key] ?? 0)));
  const picture = shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" });
  for (const [at, [key]] of lines.entries()) {
    const steps = points.map((point, index) => {
      const [value, pen] = [point[key], points[index - 1]?.[key] === undefined ? "M" : "L"];
      return value === undefined ? "" : `${pen}${(100 - (end - point.ms) / span * 100).toFixed(2)} ${(98 - value / (most || 1) * 94).toFixed(2)}h0`;
    });
    picture.append(shape("path", { class: `line-${at}`, d: steps.join("") }));
  }
  const last = points.at(-1)?.ms === end ? points.at(-1) : undefined;
  const values = lines.map(([key, name], at) => {
    const value = last?.[key];
    return el("span", {}, el("b", { class: name ? `line-${at}` : undefined }, value === undefined ? "–" : written(value)), ` ${name}`);
  });
  return el("figure", {}, el("figcaption", {}, title), el("p", { class: "row" }, ...values), picture,
    el("p", { class: "axis" }, el("span", {}, `last ${span < 90_000 ? `${Math.round(span / 1000)} s` : `${Math.round(span / 60_000)} min`}`),
      el("span", {}, most ? `peak ${written(most)}` : "")));
}

/**
 * @param {string} name
 * @param {Record<string, string>} attributes
 */
function shape(name, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return element;
}
