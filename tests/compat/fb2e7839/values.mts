// The types and texts that the module of fb2e7839 gave to labels: values.mjs ADDRESS TOKEN.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, PassOn } from "heliograph";
import type { Details, Filter, LabelValues, Listing, Sending } from "heliograph";

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
await helio.register("ts4v");

const sending: Sending = { from: "camera", to: "ts4v", name: "a.png", labels: { defect: true, model: 2.0, box: [1, 2], lens: { mm: 1e-7 } } };
const labelsOf = (options: Sending | Details | Filter | Listing): LabelValues | undefined => options.labels;
await helio.send(new TextEncoder().encode("one"), sending);
const images = await helio.waiting("ts4v", undefined, { labels: labelsOf(sending) });
assert.deepEqual(images.map((image) => ({ ...image.labels })), [{ defect: "true", model: "2", box: "[1,2]", "lens.mm": "0.0000001" }]);

const passed: LabelValues | undefined = new PassOn({ labels: { ok: true } }).options.labels;
assert.deepEqual(passed, { ok: true });
