// Uses all that the module of fb2e7839 added: module.mjs ADDRESS TOKEN, in an empty folder, with the program `helio` in HELIO.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { argv, env } from "node:process";

import { Heliograph, Image, Output, PassOn, Result } from "heliograph";
import type { Erasing, Erasure, KeptPlace, LabelValue, LabelValues } from "heliograph";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = async (image: Image) => new TextDecoder().decode(await image.bytes());

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
for (const name of ["ts4-kept", "ts4-missed", "ts4-results", "ts4-crops"]) await helio.register(name);
await helio.registerPool("ts4-pool");

// Values become these texts, in labels and in filters.
const box: LabelValue = [1, "a"];
const values = { ok: true, note: null, big: 7n, tiny: 1e-7, far: Infinity, box, lens: { "f no": 2.8 } };
const texts = { ok: "true", note: "null", big: "7", tiny: "0.0000001", far: "inf", box: '[1,"a"]', "lens.f_x0020_no": "2.8" };
const acme: LabelValues = new Map([["ts4", "acme"]]);
const route = { from: "node", to: ["ts4-kept", "ts4-pool"] };
await helio.send(bytesOf("one"), { ...route, name: "one.png", labels: { ts4: "acme", ...values } });
await helio.send(bytesOf("two"), { ...route, name: "two.png", labels: { ts4: "other" } });
const [one] = await helio.waiting("ts4-kept");
assert.deepEqual({ ...one.labels }, { ts4: "acme", ...texts });
const hits: [string, number, string | undefined, string][] = [];
for await (const hit of helio.findEverywhere({ labels: values, newestFirst: true })) hits.push([hit.to, hit.place, hit.worker, await textOf(hit)]);
assert.deepEqual(hits.sort(), [["ts4-kept", 1, undefined, "one"], ["ts4-pool", 1, undefined, "one"]]);

// Outcomes by image, which leave out labels.
function inspect(image: Image): Result | PassOn {
  if (image.name === "two.png") return new PassOn({ removeLabels: ["ts4"] });
  const crop = new Output(bytesOf("crop"), { to: "ts4-crops", removeLabels: ["ts4", ...Object.keys(texts)] });
  return new Result(bytesOf("ONE"), { labels: { score: [0.5] }, removeLabels: "ts4", outputs: [crop] });
}
const inspectAll = (images: readonly Image[]) => new Map([...images].reverse().map((image) => [image, inspect(image)]));
assert.equal(await helio.work("ts4-pool", inspectAll, { resultTo: "ts4-results", forever: false, batch: 2, batchWaitMs: 100 }), 2);
const [result, passed] = (await helio.waiting("ts4-results")).sort((a, b) => a.name.localeCompare(b.name));
const firstSender: string = result.firstSender;
const input: string | undefined = one.imageId;
assert.deepEqual([await textOf(result), firstSender, { ...result.labels }], ["ONE", "node", { ...texts, score: "[0.5]", input }]);
assert.deepEqual([await textOf(passed), passed.labels.ts4], ["two", undefined]);
const [output] = await helio.waiting("ts4-crops");
assert.deepEqual({ ...output.labels }, { input, output: "1", output_of: "ts4-pool" });

// What a new rule has missed.
execFileSync(env.HELIO as string, "route add ts4-line --label ts4=acme --to ts4-missed".split(" "), { stdio: "pipe" });
assert.equal((await helio.replay("ts4-kept", { from: "operator", to: "ts4-missed", key: "ts4", beforeRoute: "ts4-line" })).replayed, 1);
assert.deepEqual((await helio.waiting("ts4-missed")).map((image) => image.name), ["one.png"]);

// Erasing.
const plan = await helio.eraseMatching({ receiver: "ts4-kept", labels: acme, dryRun: true });
assert.deepEqual([plan.pictures, plan.remaining.sort()], [1, [result.imageId, output.imageId].sort()]);
const steps: Erasure[] = [];
const erasing: Erasing = { labels: acme, derived: true, onProgress: (step) => steps.push(step), signal: new AbortController().signal };
const erasure: Erasure = await helio.eraseMatching(erasing);
const kept = erasure.kept.map((at: KeptPlace): [string, number] => [at.name, at.place]);
assert.deepEqual([erasure.pictures, erasure.remaining, kept, erasure.linked, erasure.isEverywhere, erasure.isDone], [3, [], [], [], true, true]);
assert.ok(!erasure.sealed.includes("ts4-kept"));
assert.deepEqual(steps.at(-1), erasure);
assert.deepEqual((await helio.waiting("ts4-kept")).map((image) => image.name), ["two.png"]);
await assert.rejects(helio.eraseMatching({}), TypeError);
