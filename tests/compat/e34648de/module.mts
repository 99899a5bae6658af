// Uses all that the module of e34648de added: module.mjs ADDRESS TOKEN, in an empty folder.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, HeliographError } from "heliograph";
import type { Erasing, Labels, Sending } from "heliograph";

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
await helio.register("ts5");

// The labels of options take any values, and can be read as texts.
for (const value of [true, "True"]) {
  const sending: Sending = { from: "camera", to: "ts5", labels: { ts5: value } };
  const labels: Labels | undefined = sending.labels;
  await helio.send(new TextEncoder().encode(String(value)), { ...sending, labels });
}
const images = await helio.waiting("ts5", undefined, { labels: { ts5: true } });
assert.deepEqual(images.map((image) => image.labels.ts5), ["true", "True"]);

// Erasing no more than is expected.
const erasing: Erasing = { labels: { ts5: true }, atMost: 0 };
await assert.rejects(helio.eraseMatching(erasing), (error) => error instanceof HeliographError && error.status === 409);
const erasure = await helio.eraseMatching({ ...erasing, atMost: 1 });
const otherSpelling: number | undefined = erasure.otherSpelling;
assert.deepEqual([erasure.pictures, otherSpelling], [1, 1]);
