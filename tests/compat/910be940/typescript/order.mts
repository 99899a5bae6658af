// Ordered pools, and a receiver that stands by.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, NO_RESULT, PassOn, RejectedError } from "heliograph";
import type { Image } from "heliograph";

const helio = new Heliograph(argv[2]!, { keyFile: "../program.pem" });
await helio.register("ts-tracked");
await helio.register("ts-standby");
const bytes = (text: string) => new TextEncoder().encode(text);

// A standby waits at its start, so this one begins first.
const stop = new AbortController();
const taken: string[] = [];
function take(image: Image) {
  taken.push(image.imageId);
  stop.abort();
}
const standby = helio.receive("ts-standby", take, { standby: true, signal: stop.signal });
const receipt = await helio.send(bytes("one"), { from: "typescript", to: "ts-standby" });

await helio.registerPool("ts-track", { orderBy: "origin", stopsKey: true });
for (const name of ["a1", "b1", "a2", "b2", "a3", "b3"]) await helio.send(bytes(name), { from: name[0]!, to: "ts-track", name });
const previous = new Map<string, string>();

function measure(image: Image) {
  if (image.name === "b2") throw new RejectedError("blurred");
  const before = image.beginsKey ? "unknown" : previous.get(image.orderKey!)!;
  previous.set(image.orderKey!, image.name);
  return image.name === "a2" ? NO_RESULT : new PassOn({ labels: { before } });
}

assert.equal(await helio.work("ts-track", measure, { resultTo: "ts-tracked", forever: false }), 4);
const results = (await helio.waiting("ts-tracked")).map((image) => `${image.name} ${image.labels.before}`);
assert.deepEqual(results.sort(), ["a1 unknown", "a3 a2", "b1 unknown"]);
assert.deepEqual(Object.fromEntries(previous), { a: "a3", b: "b1" });
assert.deepEqual((await helio.waiting("ts-track")).map((image) => image.name), ["b2", "b3"]);

assert.equal(await standby, 1);
assert.deepEqual(taken, [receipt.image]);
