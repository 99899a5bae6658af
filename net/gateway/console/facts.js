// What the viewer says of an image: its labels, and its technical details.

import { count, el, moment } from "./parts.js";
import { handlerOf, reasonOf, stageOf } from "./selection.js";

/** The labels that workers add by themselves. */
const LINEAGE = ["input", "output", "output_of"];

/** @typedef {import("./selection.js").Image} Image */

/** @param {import("./selection.js").Details} image */
export const labelsOf = (image) => Object.entries(image.labels ?? {}).filter(([key]) => !LINEAGE.includes(key));

/**
 * Says who has given which labels, where a person's name stands near those of a model.
 * @param {Image} image
 * @param {import("./counterpart.js").Located} [located]
 * @returns {string[]} Sentences.
 */
export function authorsOf(image, located) {
  const input = located?.related.find(({ record }) => record === located.input);
  const results = located?.related.filter(({ record }) => located.results.includes(record)) ?? [];
  const labels = labelsOf(image);
  const inherited = labels.filter(([key, value]) => input?.labels?.[key] === value);
  const finisher = stageOf(image) === "received" ? handlerOf(image)?.[1] : undefined;
  const sentences = [];
  if (finisher && labels.length) sentences.push(`The image arrived with these labels, before ${finisher} saw it.`);
  if (inherited.length) sentences.push(`It had ${listed(inherited)} before ${image.from} sent it on.`);
  for (const result of results.filter(({ labels: own }) => !own?.output)) {
    const given = labelsOf(result).filter(([key, value]) => image.labels?.[key] !== value);
    sentences.push(`${result.from} sent it on with ${given.length ? listed(given) : "no new label"}.`);
  }
  return sentences;
}

/** @param {string[][]} labels */
const listed = (labels) => labels.map((label) => label.join("=")).join(", ");

/**
 * @param {Image} image
 * @returns {(string | number | null | undefined)[][]}
 */
export function factsOf(image) {
  const { work, modified } = image;
  return [
    ["State", stageOf(image)],
    handlerOf(image) ?? [],
    ["Reason", reasonOf(image)],
    ["Attempts", work?.attempts],
    ["Path", image.path],
    ["Modified", modified === undefined || modified === null ? "" : moment(modified)],
    ["Accepted", moment(image.accepted_ms)],
    ["Received", image.state === "received" && image.since_ms ? moment(image.since_ms) : ""],
    ["From", image.from],
    ["Origin", image.origin],
    ["Type", image.content_type],
    ["Size", `${count(image.bytes)} bytes`],
    ["Place", image.place],
    ...LINEAGE.map((key) => [key, image.labels?.[key]]),
  ].filter(([, value]) => value);
}

/**
 * @param {(string | number | null | undefined)[][]} facts
 * @returns {HTMLElement[]}
 */
export const termsOf = (facts) => facts.flatMap(([name, value]) => [el("dt", {}, name), el("dd", {}, el("bdi", {}, value))]);
