// Sending, listing and receiving.

import assert from "node:assert/strict";
import { openAsBlob } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { argv } from "node:process";
import { setTimeout } from "node:timers/promises";

import { Heliograph, HeliographError, Image } from "heliograph";
import type { Options, Receipt, Receiving, Sending } from "heliograph";

const [address, token] = argv.slice(2) as [string, string];
const small = new TextEncoder().encode("a small picture");
const large = Uint8Array.from({ length: 2_259_000 }, (_, at) => at % 251);
await writeFile("cat.png", large);

const refused = (call: Promise<unknown>, status: number) =>
  assert.rejects(call, (error) => error instanceof HeliographError && error.status === status && error.name === "HeliographError");

assert.ok(new Heliograph());
await refused(new Heliograph(address).register("typescript"), 401);

const options: Options = { token, patience: 60_000 };
const helio = new Heliograph([address + "/", address], options);
await helio.register("typescript");
await helio.register("typescript-too");
const plain: Sending = { from: "typescript", to: "typescript" };
const receipt = await helio.send(await openAsBlob("cat.png"), { ...plain, name: "cat.png" });
const copy: Receipt = { image: receipt.image, record: receipt.record, bytes: receipt.bytes, checksum: receipt.checksum };
assert.deepEqual([typeof copy.image, copy.record > 0, copy.bytes], ["string", true, large.length]);
const once = () => helio.send(large, { ...plain, key: "typescript" });
assert.equal((await once()).image, (await once()).image);
await helio.send(new Blob([small]), { ...plain, to: ["typescript", "typescript-too"], name: "my cat (1).png" });
await helio.send(await readFile("cat.png"), plain);
await refused(helio.send(small, { ...plain, to: "nobody" }), 404);
await refused(helio.send(small, { ...plain, key: "typescript" }), 422);

const images: Image[] = await helio.waiting("typescript");
assert.deepEqual(images.map((image) => image.name), ["cat.png", "image", "my cat (1).png", "image"]);
const [first, , third] = images as [Image, Image, Image];
assert.ok(first instanceof Image);
const texts: string[] = [first.to, first.from, first.checksum, first.id, third.safeName];
assert.deepEqual(texts, ["typescript", "typescript", receipt.checksum, `${first.inbox}-1`, "my cat (1).png"]);
const facts: [number, number, boolean] = [first.place, first.length, first.isDamaged];
assert.deepEqual(facts, [1, large.length, false]);
assert.ok(Math.abs(first.accepted.getTime() - Date.now()) < 3_600_000);
const stream: AsyncGenerator<Uint8Array> = first.stream();
await writeFile("streamed.png", stream);
assert.ok((await readFile("streamed.png")).equals(large));
assert.deepEqual(await third.bytes(), small);
assert.deepEqual((await helio.waiting("typescript", third)).map((image) => image.place), [4]);
await helio.acknowledge(first);

// A handler's own error ends `receive`, and its image stays.
const failure = new Error("mine");
const failing = helio.receive("typescript", (image) => (image.place === 3 ? Promise.reject(failure) : undefined));
await assert.rejects(failing, (error) => error === failure);
const places: number[] = [];
const receiving: Receiving = { forever: false };
const count: number = await helio.receive("typescript", (image) => places.push(image.place), receiving);
assert.deepEqual([count, places], [2, [3, 4]]);

// It waits for what is sent later, until the signal.
const stop = new AbortController();
const waiting = helio.receive("typescript", () => stop.abort(), { signal: stop.signal });
await setTimeout(300);
await helio.send(small, plain);
assert.equal(await waiting, 1);
assert.deepEqual(await helio.waiting("typescript"), []);
