// The types and texts that the module of 93aacb89 gave to labels: values.mjs ADDRESS TOKEN.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, PassOn } from "heliograph";
import type { Details, Filter, Labels, Listing, Sending } from "heliograph";

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
await helio.register("ts3v");

const sending: Sending = { from: "camera", to: "ts3v", name: "a.png", labels: { defect: "True", model: "2.0" } };
const labelsOf = (options: Sending | Details | Filter | Listing): Labels | undefined => options.labels;
await helio.send(new TextEncoder().encode("one"), sending);
const images = await helio.waiting("ts3v", undefined, { labels: labelsOf(sending) });
assert.deepEqual(images.map((image) => ({ ...image.labels })), [{ defect: "True", model: "2.0" }]);

type Value = string | number | boolean;
const passed: Readonly<Record<string, Value>> | ReadonlyMap<string, Value> | undefined = new PassOn({ labels: { ok: true } }).options.labels;
assert.deepEqual(passed, { ok: true });
