// Paths, times and labels, a receiver that is superseded, and pools.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { argv } from "node:process";
import { setTimeout } from "node:timers/promises";

import { Heliograph, HeliographError, Image, RejectedError, SupersededError } from "heliograph";
import type { Details, Labels, Listing, Options, Rules, Source, Working } from "heliograph";

const address = argv[2] as string;
const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = async (image: Image) => new TextDecoder().decode(await image.bytes());

const options: Options = { keyFile: "../program.pem" };
await new Heliograph(address.replace("http:", "https:"), options).register("ts-results");
const helio = new Heliograph(address, { keyFile: await readFile("../program.pem", "utf8") });
await helio.register("ts-details");

// Paths, times, types and labels.
const route = { from: "typescript", to: "ts-details" };
const labels: Labels = { line: "3" };
const details: Details = { path: "trip/a.png", modified: new Date("2026-03-01T12:30:00Z"), contentType: "image/png", labels };
const source: Source = new Blob(["one"]);
await helio.send(source, { ...route, ...details });
await helio.send(bytesOf("two"), { ...route, modified: "1970-01-01T00:00:01.5Z", labels: new Map([["line", "4"]]) });
const notes: readonly string[] | undefined = (await helio.send(bytesOf("three"), { ...route, name: "n".repeat(300) })).notes;
assert.ok(notes?.length);
const [first, second, third] = (await helio.waiting("ts-details")) as [Image, Image, Image];
const received: Details = { path: first.path, modified: first.modified, contentType: first.contentType, labels: first.labels };
assert.deepEqual(received, details);
const facts: [string, string, number] = [first.name, first.safePath, first.attempt];
assert.deepEqual(facts, ["a.png", "trip/a.png", 0]);
assert.deepEqual([second.modified?.getTime(), third.path, third.modified], [1500, undefined, undefined]);
const listing: Listing = { labels };
const found = await helio.waiting("ts-details", undefined, listing);
assert.deepEqual(found.map((image) => image.id), [first.id]);
await assert.rejects(helio.acknowledge(found[0] as Image), TypeError);

// A newer receiver ends an older one.
let end: unknown;
await new Promise((begun) => helio.receive("ts-details", begun).catch((error: unknown) => (end = error)));
while (!end) {
  await helio.receive("ts-details", () => undefined, { forever: false });
  await setTimeout(200);
}
assert.ok(end instanceof SupersededError && end instanceof HeliographError);

// Pools.
const limits: Rules = { maxImages: 10, maxBytes: 1000, dropsOldest: false, keepForMs: 3_600_000 };
await helio.registerPool("ts-pool");
await helio.registerPool("ts-pool", { ...limits, attempts: 2, retryAfterMs: 1, leaseMs: 60_000, attemptTimeMs: 120_000 });
for (const name of ["good", "again", "bad"]) await helio.send(bytesOf(name), { from: "typescript", to: "ts-pool", name, labels });

async function shout(image: Image): Promise<Uint8Array> {
  if (image.name === "bad") throw new RejectedError("blurred");
  if (image.name === "again" && image.attempt === 1) throw new Error("busy");
  return bytesOf((await textOf(image)).toUpperCase());
}

const working: Working = { resultTo: ["ts-results"], from: "worker", forever: false };
const count: number = await helio.work("ts-pool", shout, working);
assert.equal(count, 2);
const results = await helio.waiting("ts-results");
assert.deepEqual(await Promise.all(results.map(textOf)), ["GOOD", "AGAIN"]);
assert.ok(results.every((image) => image.from === "worker" && image.labels.line === "3" && image.labels.input));
await helio.send(bytesOf("last"), { from: "typescript", to: "ts-pool" });
const stop = new AbortController();
assert.equal(await helio.work("ts-pool", () => stop.abort(), { signal: stop.signal }), 1);
assert.deepEqual((await helio.waiting("ts-pool")).map((image) => [image.name, image.attempt]), [["bad", 1]]);
