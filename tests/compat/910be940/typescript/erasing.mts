// Labels of any type, outcomes by image, and erasing by a filter.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { argv, env } from "node:process";

import { Heliograph, Image, Output, PassOn, Result } from "heliograph";
import type { Erasing, Erasure, KeptPlace, LabelValue, LabelValues } from "heliograph";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = async (image: Image) => new TextDecoder().decode(await image.bytes());

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
for (const name of ["ts-erasing-kept", "ts-erasing-missed", "ts-erasing-results", "ts-erasing-crops"]) await helio.register(name);
await helio.registerPool("ts-erasing-pool");

// Values become these texts, in labels and in filters.
const box: LabelValue = [1, "a"];
const values = { ok: true, note: null, big: 7n, tiny: 1e-7, far: Infinity, box, lens: { "f no": 2.8 } };
const texts = { ok: "true", note: "null", big: "7", tiny: "0.0000001", far: "inf", box: '[1,"a"]', "lens.f_x0020_no": "2.8" };
const acme: LabelValues = new Map([["ts_customer", "acme"]]);
const route = { from: "node", to: ["ts-erasing-kept", "ts-erasing-pool"] };
await helio.send(bytesOf("one"), { ...route, name: "one.png", labels: { ts_customer: "acme", ...values } });
await helio.send(bytesOf("two"), { ...route, name: "two.png", labels: { ts_customer: "other" } });
const [one] = await helio.waiting("ts-erasing-kept");
assert.deepEqual({ ...one.labels }, { ts_customer: "acme", ...texts });
const hits: [string, number, string | undefined, string][] = [];
for await (const hit of helio.findEverywhere({ labels: values, newestFirst: true })) hits.push([hit.to, hit.place, hit.worker, await textOf(hit)]);
assert.deepEqual(hits.sort(), [["ts-erasing-kept", 1, undefined, "one"], ["ts-erasing-pool", 1, undefined, "one"]]);

// Outcomes by image, which leave out labels.
function inspect(image: Image): Result | PassOn {
  if (image.name === "two.png") return new PassOn({ removeLabels: ["ts_customer"] });
  const crop = new Output(bytesOf("crop"), { to: "ts-erasing-crops", removeLabels: ["ts_customer", ...Object.keys(texts)] });
  return new Result(bytesOf("ONE"), { labels: { score: [0.5] }, removeLabels: "ts_customer", outputs: [crop] });
}
const inspectAll = (images: readonly Image[]) => new Map([...images].reverse().map((image) => [image, inspect(image)]));
assert.equal(await helio.work("ts-erasing-pool", inspectAll, { resultTo: "ts-erasing-results", forever: false, batch: 2, batchWaitMs: 100 }), 2);
const [result, passed] = (await helio.waiting("ts-erasing-results")).sort((a, b) => a.name.localeCompare(b.name));
const firstSender: string = result.firstSender;
const input: string | undefined = one.imageId;
assert.deepEqual([await textOf(result), firstSender, { ...result.labels }], ["ONE", "node", { ...texts, score: "[0.5]", input }]);
assert.deepEqual([await textOf(passed), passed.labels.ts_customer], ["two", undefined]);
const [output] = await helio.waiting("ts-erasing-crops");
assert.deepEqual({ ...output.labels }, { input, output: "1", output_of: "ts-erasing-pool" });

// What a new rule has missed.
execFileSync(env.HELIO as string, "route add ts-erasing-line --label ts_customer=acme --to ts-erasing-missed".split(" "), { stdio: "pipe" });
assert.equal((await helio.replay("ts-erasing-kept", { from: "operator", to: "ts-erasing-missed", key: "ts_customer", beforeRoute: "ts-erasing-line" })).replayed, 1);
assert.deepEqual((await helio.waiting("ts-erasing-missed")).map((image) => image.name), ["one.png"]);

// Erasing.
const plan = await helio.eraseMatching({ receiver: "ts-erasing-kept", labels: acme, dryRun: true });
assert.deepEqual([plan.pictures, plan.remaining.sort()], [1, [result.imageId, output.imageId].sort()]);
const steps: Erasure[] = [];
const erasing: Erasing = { labels: acme, derived: true, onProgress: (step) => steps.push(step), signal: new AbortController().signal };
const erasure: Erasure = await helio.eraseMatching(erasing);
const kept = erasure.kept.map((at: KeptPlace): [string, number] => [at.name, at.place]);
assert.deepEqual([erasure.pictures, erasure.remaining, kept, erasure.linked, erasure.isEverywhere, erasure.isDone], [3, [], [], [], true, true]);
assert.ok(!erasure.sealed.includes("ts-erasing-kept"));
assert.deepEqual(steps.at(-1), erasure);
assert.deepEqual((await helio.waiting("ts-erasing-kept")).map((image) => image.name), ["two.png"]);
await assert.rejects(helio.eraseMatching({}), TypeError);
