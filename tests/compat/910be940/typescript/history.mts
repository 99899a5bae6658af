// Streams, retention, finding, replaying and deleting, and workers with outputs.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Heliograph, Image, MissingError, Output, PassOn, RejectedError, Result } from "heliograph";
import type { BatchWorking, Delivery, Filter, Finding, OutputOptions, PassOnOptions, Pending, Replay, Replaying } from "heliograph";
import type { ResultOptions, Retaining, Retention, SendStream, Sought, State, Trace } from "heliograph";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = async (image: Image) => new TextDecoder().decode(await image.bytes());
const DAY_MS = 86_400_000;
const moment = new Date("2026-03-01T12:30:00Z");

const helio = new Heliograph(argv[2] as string, { keyFile: "../program.pem" });
for (const name of ["ts-history-kept", "ts-history-again", "ts-history-results", "ts-history-crops"]) await helio.register(name);

async function find(finding: Finding): Promise<Image[]> {
  const images: Image[] = [];
  for await (const image of helio.find("ts-history-kept", finding)) images.push(image);
  return images;
}

// Retention.
await helio.retainByDefault({ forMs: DAY_MS });
const limits: Retaining = { forMs: 7 * DAY_MS, maxBytes: 1 << 20 };
const retention: Retention = await helio.retain("ts-history-kept", limits);
assert.deepEqual([retention.forMs, retention.maxBytes, retention.isDefault], [7 * DAY_MS, 1 << 20, false]);
assert.deepEqual([retention.images, retention.bytes, retention.oldest?.getTime()], [0, 0, undefined]);

// A stream.
const route = { from: "typescript", to: "ts-history-kept" };
const labels = { line: "3" };
const pending: Pending = await helio.sending(async (stream: SendStream) => {
  const sent = await stream.send(bytesOf("one"), { ...route, path: "ts-history/a.png", modified: moment, contentType: "image/png", labels });
  for (const name of ["two", "three", "four"]) await stream.send(bytesOf(name), { ...route, name });
  return sent;
});
const receipt = await pending.result();
assert.equal(await helio.receive("ts-history-kept", textOf, { forever: false }), 4);

// Finding.
const state: State = "received";
const times: Filter = { since: moment, until: new Date(Date.now() + DAY_MS), modifiedSince: moment, modifiedUntil: "2026-03-02T00:00:00Z" };
const wanted: Filter = { ...times, sentBy: "typescript", origin: "typescript", path: "ts-history/*", contentType: "image/*", labels, state: [state] };
const [found] = (await find(wanted)) as [Image];
const facts: [State | undefined, string | undefined, boolean] = [found.state, found.origin, found.isErased];
assert.deepEqual([await textOf(found), ...facts], ["one", "received", undefined, false]);
const [fourth, third, second, first] = (await find({ newestFirst: true })) as [Image, Image, Image, Image];
assert.equal((await helio.retention("ts-history-kept")).images, 4);

// Replaying.
const order: Replaying = { from: "operator", to: ["ts-history-again"], signal: new AbortController().signal };
assert.equal((await helio.replay("ts-history-kept", { ...order, dryRun: true, state })).found, 4);
const steps: Replay[] = [];
const replay: Replay = await helio.replay("ts-history-kept", { ...order, key: "ts-history-all", onProgress: (step) => steps.push(step) });
assert.deepEqual([replay.stage, replay.found, replay.bytes, replay.replayed, replay.missing, replay.next], ["done", 4, 15, 4, [], null]);
assert.equal((await helio.replay("ts-history-kept", { ...order, key: "ts-history-all", resume: steps[0] })).replayed, 4);
assert.deepEqual((await helio.waiting("ts-history-again")).map((image) => image.origin), Array(4).fill("typescript"));

// Where an image is.
const [trace] = (await helio.where(receipt)) as [Trace];
assert.deepEqual([trace.image, trace.record, trace.bytes, trace.checksum], [receipt.image, receipt.record, 3, receipt.checksum]);
assert.deepEqual([trace.from, trace.origin, trace.name, trace.path, trace.labels], ["typescript", undefined, "a.png", "ts-history/a.png", labels]);
assert.deepEqual([trace.accepted, trace.isDamaged, trace.isErased], [first.accepted, false, false]);
assert.deepEqual([trace.input, trace.results, trace.forwards.length], [undefined, [], 1]);
const [delivery] = trace.receivers as [Delivery];
assert.deepEqual([delivery.name, delivery.inbox, delivery.place, delivery.state], ["ts-history-kept", first.inbox, 1, "received"]);
assert.deepEqual([delivery.attempts, delivery.worker, delivery.reason, delivery.since instanceof Date], [0, "", "", true]);
const ways: Sought[] = [receipt.image, first, { record: receipt.record }, { to: "ts-history-kept", place: 1 }];
for (const sought of ways) assert.equal((await helio.where(sought))[0]?.image, receipt.image);
assert.equal((await helio.where({ path: "ts-history/a.png" })).length, 2);

// Deleting.
assert.equal(await helio.erase(second), 1);
const error: unknown = await helio.replay([second, third], { ...order, key: "ts-history-some" }).catch((error: unknown) => error);
assert.ok(error instanceof MissingError);
assert.deepEqual([error.status, error.replay.missing], [410, [2]]);
await helio.delete(fourth);
assert.equal(await helio.deleteRetained({ upto: third }), 2);
const forwards = await helio.waiting("ts-history-again");
assert.ok(forwards[1]?.isErased);
assert.equal(await helio.deleteWaiting({ upto: forwards.at(-1) as Image }), 5);
assert.ok((await helio.resetRetention("ts-history-kept")).isDefault);

// Workers with batches, labels and outputs.
await helio.registerPool("ts-history-pool");
for (const name of ["new", "same", "bad"]) await helio.send(bytesOf(name), { from: "typescript", to: "ts-history-pool", name });
const crop: OutputOptions = { name: "crop.png", labels: new Map([["part", 1]]), contentType: "image/png", to: "ts-history-crops" };
const result: ResultOptions = { name: "new.txt", labels: { score: 0.5 }, contentType: "text/plain", outputs: [new Output(bytesOf("crop"), crop)] };
const passed: PassOnOptions = { name: "same.png", labels: { score: "1" }, outputs: [] };
const outcomes: Record<string, unknown> = { new: new Result(bytesOf("NEW"), result), same: new PassOn(passed), bad: new RejectedError("blurred") };
const inspect = (images: readonly Image[]) => new Map(images.map((image) => (image.signal.throwIfAborted(), [image, outcomes[image.name]])));
const working: BatchWorking = { resultTo: "ts-history-results", forever: false, worker: "gpu-1", prefetch: 8, batch: 3, batchWaitMs: 100 };
assert.equal(await helio.work("ts-history-pool", inspect, working), 2);
const results = (await helio.waiting("ts-history-results")).map(async (image) => [image.name, await textOf(image), image.labels.score]);
assert.deepEqual((await Promise.all(results)).sort(), [["new.txt", "NEW", "0.5"], ["same.png", "same", "1"]]);
assert.deepEqual((await helio.waiting("ts-history-crops")).map((image) => [image.name, image.labels.output]), [["crop.png", "1"]]);
