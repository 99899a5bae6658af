// Does one job with the TypeScript module, for check.py. The job is a JSON argument, and each line of the output is JSON.

import assert from "node:assert/strict";
import { Blob, Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createReadStream, openAsBlob } from "node:fs";
import { appendFile, open, readFile, writeFile } from "node:fs/promises";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { Heliograph, HeliographError, RejectedError, SupersededError } from "heliograph";

const job = JSON.parse(process.argv[2]);
const helio = new Heliograph(job.addresses, { keyFile: job.key_file ?? undefined, patience: job.patience * 1000 });
const say = (facts) => process.stdout.write(`${JSON.stringify(facts)}\n`);
const { content_type: contentType, modified: seconds, ...given } = job.details ?? {};
const modified = seconds && new Date(seconds * 1000);
const sent = (source) => helio.send(source, { from: "camera", to: job.name, key: job.key, contentType, modified, ...given });

async function work() {
  const reverse = async (image) => {
    say({ place: image.place, attempt: image.attempt });
    const data = Buffer.from(await image.bytes());
    const text = data.toString();
    if (text === "reject") throw new RejectedError("no picture");
    if (text === "crash") throw new Error("broken");
    await setTimeout(text === "slow" ? 2500 : 0);
    return text === "nothing" ? undefined : data.reverse();
  };
  await helio.registerPool(job.name, { attempts: 2, retryAfterMs: 10, leaseMs: 1000 });
  return helio.work(job.name, reverse, { resultTo: job.to, from: "camera", forever: false });
}

async function workSideBySide() {
  const wait = async (image) => {
    const isPoison = Buffer.from(await image.bytes()).toString() === "poison";
    await setTimeout(isPoison ? 200 : 500);
    if (isPoison) process.exit(9);
  };
  await Promise.all([1, 2, 3, 4].map(() => helio.work(job.name, wait, { forever: false })));
}

async function sendOpen() {
  const file = await open(job.path);
  return sent(file).finally(() => file.close());
}

async function waiting() {
  const images = await helio.waiting(job.name, undefined, { labels: job.labels });
  if (job.labels && images.length) await assert.rejects(helio.acknowledge(images.at(-1)), TypeError);
  return images.map(details);
}

function details(image) {
  const { name, path = null, safePath, modified, contentType = null, labels, areDetailsKnown } = image;
  const seconds = modified ? modified / 1000 : null;
  return { name, path, safe_path: safePath, modified: seconds, content_type: contentType, labels, is_known: areDetailsKnown };
}

async function sources() {
  const data = await readFile(job.path);
  const padded = new Uint8Array(data.length + 16);
  padded.set(data, 8);
  const file = await open(job.path);
  await file.read(Buffer.alloc(100), 0, 100, null);
  const kinds = [
    data,
    padded.subarray(8, -8),
    new DataView(padded.buffer, 8, data.length),
    padded.buffer.slice(8, -8),
    new Blob([data], { type: "multipart/form-data; boundary=x" }),
    await openAsBlob(job.path),
    new Blob([data]).stream(),
    createReadStream(job.path),
    file,
    file,
  ];
  const receipts = [];
  for (const kind of kinds) receipts.push(await sent(kind));
  await file.close();

  const reused = Buffer.from(data);
  const sending = sent(reused);
  reused.fill(0);
  receipts.push(await sending);

  const begun = createReadStream(job.path);
  await once(begun, "readable");
  begun.read(100);
  for (const wrong of [{}, 17, undefined, [1, 2], begun, createReadStream(job.path, "utf8")]) {
    await assert.rejects(sent(wrong), TypeError);
  }
  begun.destroy();
  return receipts;
}

async function many() {
  const pictures = Array.from({ length: job.count }, (_, n) => randomBytes(1 + 5000 * n));
  const receipts = await Promise.all(pictures.map(sent));
  assert.deepEqual(receipts.map((receipt) => receipt.bytes), pictures.map((picture) => picture.length));
  const found = await Promise.all((await helio.waiting(job.name)).map((image) => image.bytes()));
  assert.deepEqual(found.map((bytes) => Buffer.from(bytes)).sort((one, other) => one.length - other.length), pictures);
}

async function handle(image) {
  say({ place: image.place, safe_name: image.safeName, details: details(image) });
  if (image.place === job.holds) {
    await once(process.stdin, "data");
    process.stdin.destroy();
  }
  if (job.pause) await setTimeout(job.pause * 1000);
  const path = `${job.folder}/${image.place}-${image.safeName}`;
  if (job.way === "save" || job.way === "whole") await writeFile(path, await image.bytes());
  if (job.way === "pieces") for await (const piece of image.stream()) await appendFile(path, piece);
  if (job.way === "careless") await image.bytes().catch(() => undefined);
}

const jobs = {
  sources,
  many,
  waiting,
  send: async () => sent(await openAsBlob(job.path, { type: job.path.endsWith(".jpg") ? "image/jpeg" : "" })),
  send_open: sendOpen,
  receive: () => helio.receive(job.name, handle, { forever: job.forever }),
  work,
  work_side_by_side: workSideBySide,
};
try {
  say({ result: (await jobs[job.do]()) ?? null });
} catch (error) {
  if (!(error instanceof HeliographError)) throw error;
  say({ status: error.status, error: error.message, is_superseded: error instanceof SupersededError });
}
