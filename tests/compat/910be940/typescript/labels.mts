// The types and texts of labels, and how filters and erasures match them.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, HeliographError, PassOn } from "heliograph";
import type { Details, Erasing, Filter, LabelValues, Listing, Sending } from "heliograph";

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
await helio.register("ts-labels");

const sending: Sending = { from: "camera", to: "ts-labels", name: "a.png", labels: { defect: true, model: 2.0, box: [1, 2], lens: { mm: 1e-7 } } };
const labelsOf = (options: Sending | Details | Filter | Listing): LabelValues | undefined => options.labels;
await helio.send(new TextEncoder().encode("one"), sending);
const images = await helio.waiting("ts-labels", undefined, { labels: labelsOf(sending) });
assert.deepEqual(images.map((image) => ({ ...image.labels })), [{ defect: "true", model: "2", box: "[1,2]", "lens.mm": "0.0000001" }]);

const passed: LabelValues | undefined = new PassOn({ labels: { ok: true } }).options.labels;
assert.deepEqual(passed, { ok: true });

// `true` matches `True`, except in an erasure.
await helio.register("ts_flag");
for (const value of [true, "True"]) {
  const sending: Sending = { from: "camera", to: "ts_flag", labels: { ts_flag: value } };
  await helio.send(new TextEncoder().encode(String(value)), sending);
}
const flagged = await helio.waiting("ts_flag", undefined, { labels: { ts_flag: true } });
assert.deepEqual(flagged.map((image) => image.labels.ts_flag), ["true", "True"]);

// Erasing no more than is expected.
const erasing: Erasing = { labels: { ts_flag: true }, atMost: 0 };
await assert.rejects(helio.eraseMatching(erasing), (error) => error instanceof HeliographError && error.status === 409);
const erasure = await helio.eraseMatching({ ...erasing, atMost: 1 });
const otherSpelling: number | undefined = erasure.otherSpelling;
assert.deepEqual([erasure.pictures, otherSpelling], [1, 1]);
