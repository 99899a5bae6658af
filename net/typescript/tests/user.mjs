// Does one job with the TypeScript module, for tests/clients. The job is a JSON argument, and each line of the output is JSON.

import assert from "node:assert/strict";
import { Blob, Buffer } from "node:buffer";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createReadStream, existsSync, openAsBlob } from "node:fs";
import { appendFile, open, readFile, utimes, writeFile } from "node:fs/promises";
import process from "node:process";
import { Readable, Writable } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { inspect } from "node:util";
import { serialize } from "node:v8";
import { Heliograph, HeliographError, MissingError, NO_RESULT, Output, PassOn, RejectedError, Result, SupersededError } from "heliograph";

const job = JSON.parse(process.argv[2]);
const helio = new Heliograph(job.addresses, { keyFile: job.key_file ?? undefined, token: job.token ?? undefined, patience: job.patience * 1000 });
const stop = new AbortController();
const say = (facts) => process.stdout.write(`${JSON.stringify(facts)}\n`);
const { content_type: contentType, modified: seconds, ...given } = job.details ?? {};
const modified = seconds && new Date(seconds * 1000);
const sent = (source) => helio.send(source, { from: "camera", to: job.name, key: job.key, contentType, modified, ...given });

async function sendWeighed() {
  const before = process.resourceUsage().maxRSS;
  const { bytes } = await sent(await openAsBlob(job.path));
  return { bytes, growth: (process.resourceUsage().maxRSS - before) * 1024 };
}

async function work() {
  const reverse = async (image) => {
    say({ place: image.place, attempt: image.attempt });
    const data = Buffer.from(await image.bytes());
    const text = data.toString();
    if (text === "reject") throw new RejectedError("no picture");
    if (text === "crash") throw new Error("broken");
    await setTimeout(text === "slow" ? 2500 : 0);
    return text === "nothing" ? NO_RESULT : data.reverse();
  };
  await helio.registerPool(job.name, { attempts: 2, retryAfterMs: 10, leaseMs: 1000 });
  return helio.work(job.name, reverse, { resultTo: job.to, from: "camera", forever: false });
}

/** What caches, task queues and logs make of the module's objects. */
async function serialized() {
  const receipt = await sent(Buffer.from("picture"));
  const error = await helio.waiting("nobody").catch((error) => error);
  const objects = [helio, receipt, error, await helio.waiting(job.name)];
  return [JSON.stringify(objects), serialize(objects).toString("latin1"), inspect(objects, { depth: null, showHidden: true })];
}

async function workSideBySide() {
  const wait = async (image) => {
    const isPoison = Buffer.from(await image.bytes()).toString() === "poison";
    await setTimeout(isPoison ? 200 : 500);
    if (isPoison) process.exit(9);
  };
  await Promise.all([1, 2, 3, 4].map(() => helio.work(job.name, wait, { forever: false })));
}

async function sendInTurn() {
  const sequences = [];
  for (const text of job.texts) sequences.push((await sent(Buffer.from(text))).image.split(".")[1]);
  return sequences.join("");
}

async function sendOpen() {
  const file = await open(job.path);
  return sent(file).finally(() => file.close());
}

async function waiting() {
  const images = await helio.waiting(job.name, undefined, { labels: job.labels });
  if (job.labels && images.length) {
    const following = await helio.waiting(job.name, images.at(-1));
    for (const image of [images.at(-1), ...following]) await assert.rejects(helio.acknowledge(image), TypeError);
  }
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
  const contents = Array.from({ length: job.count }, (_, n) => randomBytes(1 + 5000 * n));
  const receipts = await Promise.all(contents.map(sent));
  assert.deepEqual(receipts.map((receipt) => receipt.bytes), contents.map((content) => content.length));
  const found = await Promise.all((await helio.waiting(job.name)).map((image) => image.bytes()));
  assert.deepEqual(found.map((bytes) => Buffer.from(bytes)).sort((one, other) => one.length - other.length), contents);
  await streamWithRefusals();
  await streamToFullReceiver();
  await streamWithLostAnswers();
}

async function registered(ending) {
  await helio.register(`${job.name}-${ending}`);
  return `${job.name}-${ending}`;
}

async function textsOf(name) {
  return Promise.all((await helio.waiting(name)).map(async (image) => Buffer.from(await image.bytes()).toString()));
}

/** Its bundles are too large for nginx. */
async function streamWithRefusals() {
  const route = { from: "camera", to: await registered("refusals") };
  const buffer = Buffer.alloc(300_000);
  const streaming = helio.sending(async (stream) => {
    const send = (source, options) => stream.send(source, { ...route, ...options });
    const mislabelled = await send("x", { labels: { "no key": "" } });
    for (const letter of "abcde") await send(buffer.fill(letter));
    await send("x", { to: "nobody" });
    await assert.rejects(send(17), TypeError);
    const twice = { key: route.to };
    const [, first, second] = await Promise.all([send(new Blob([Buffer.alloc(1_100_000, "f")])), send("g", twice), send("g", twice)]);
    assert.equal((await first.result()).image, (await second.result()).image);
    await assert.rejects(mislabelled.result(), { status: 400 });
    await send("h");
  });
  await assert.rejects(streaming, { status: 404 });
  assert.equal((await textsOf(route.to)).map((text) => text[0]).join(""), "abcdefgh");
  await assert.rejects((await helio.sending((stream) => stream)).send("x", route), /has ended/);
}

async function streamToFullReceiver() {
  const to = `${job.name}-full`;
  await helio.registerPool(to, { maxImages: 1 });
  await helio.sending(async (stream) => {
    await (await stream.send("a", { from: "camera", to })).result();
    await stream.send("b", { from: "camera", to });
    await setTimeout(200);
    await helio.registerPool(to, { maxImages: 2 });
  });
  assert.deepEqual(await textsOf(to), ["a", "b"]);
}

/** Over HTTPS with a key file the module does not use `fetch`, and loses nothing. */
async function streamWithLostAnswers() {
  const route = { from: "camera", to: await registered("lost") };
  const { fetch } = globalThis;
  const lies = {
    lost: (ask) => ask().then((answer) => new Response(answer.body, { status: 502 })),
    short: async (ask) => Response.json({ answers: (await (await ask()).json()).answers.slice(0, 1) }),
    misrouted: async () => Response.json({ status: 404, detail: "no such URL", reason: "no_such_route" }, { status: 404 }),
  };
  const texts = [];
  for (const [name, lie] of Object.entries(lies)) {
    globalThis.fetch = (url, options) => (url.includes("/batch/") ? lie(() => fetch(url, options)) : fetch(url, options));
    texts.push(...[1, 2, 3, 4].map((number) => `${name} ${number}`));
    await helio.sending((stream) => Promise.all(texts.slice(-4).map((text) => stream.send(text, route))));
  }
  globalThis.fetch = fetch;
  assert.deepEqual(await textsOf(route.to), texts);
}

async function handle(image) {
  say({ place: image.place, safe_name: image.safeName, details: details(image) });
  if (image.place === job.holds || existsSync(`${job.folder}.holds-${image.place}`)) {
    if (String(await once(process.stdin, "data")) === "stop\n") stop.abort();
    process.stdin.destroy();
  }
  if (job.pause) await setTimeout(job.pause * 1000);
  if (image.place > job.reads_upto) return;
  const path = `${job.folder}/${image.place}-${image.safeName}`;
  if (job.way === "save" || job.way === "whole") await writeFile(path, await image.bytes());
  if (job.way === "pieces") for await (const piece of image.stream()) await appendFile(path, piece);
  if (job.way === "careless") await image.bytes().catch(() => undefined);
}

/** As quickly as it can. */
async function drain() {
  const contents = [];
  const keep = async (image) => contents.push(Buffer.from(await image.bytes()).toString("hex"));
  await helio.receive(job.name, keep, { forever: false });
  return contents;
}

const receive = () => helio.receive(job.name, handle, { forever: job.forever, signal: stop.signal });

/** Functions that return before they have taken their last step, whose value is their result. */
function kindsOf(lastStep) {
  const promise = (image) => setTimeout(10).then(() => lastStep(image));
  function* generator(image) {
    yield;
    yield promise(image);
  }
  function* returning(image) {
    yield setTimeout(1);
    return promise(image);
  }
  async function* asyncGenerator(image) {
    const buffer = Buffer.from((await image.bytes()).subarray(0, 2));
    yield buffer;
    buffer.set((await promise(image)).subarray(2, 4));
    yield buffer;
  }
  const thenable = (image) => ({ then: (resolve, reject) => void promise(image).then(resolve, reject) });
  return [promise, thenable, generator, returning, asyncGenerator, asyncGenerator.bind(null), async (image) => generator(image)];
}

const receiveWith = (handle) => helio.receive(job.name, handle, { forever: false });
const workWith = (handle, options) => helio.work(job.name, handle, { resultTo: job.to, from: "camera", forever: false, ...options });

/** An image is a JSON list of lengths. Each output is filled with its number, and `astray` has no receiver at first. */
async function cut(image) {
  const astray = image.attempt === 1 ? job.astray : undefined;
  const crop = (length, index) => new Output(Buffer.alloc(length, index + 1), { to: index + 1 === astray ? "nobody" : undefined });
  return new Result(Buffer.from("end"), { outputs: JSON.parse(Buffer.from(await image.bytes())).map(crop) });
}

async function workOutcomes() {
  const crops = (image) => {
    const buffer = Buffer.from(`1${image.attempt}`);
    const labels = { crop: 1 };
    const first = new Output(buffer, { labels });
    buffer[0]++;
    labels.crop++;
    return [first, new Output(buffer, { labels, contentType: "text/x-crop", to: image.attempt > 1 ? job.to : "nobody" })];
  };
  const outcomes = {
    pass: () => new PassOn({ labels: { score: 0.9, ok: false, text: "a=b&c +%41\n😀" } }),
    crops: (image) => new Result(Buffer.from("{}"), { name: "boxes.json", outputs: crops(image) }),
    long: () => new PassOn({ labels: { text: "x".repeat(99_000) } }),
    many: () => new PassOn({ labels: new Map(Array.from({ length: 65 }, (_, number) => [`k${number}`, number])) }),
    key: () => new PassOn({ labels: { "no key": 1 } }),
    bare: () => new PassOn({ outputs: [Buffer.from("crop")] }),
    typo: () => new PassOn({ score: 0.9 }),
  };
  const count = await workWith((image) => outcomes[image.name](image));
  await assert.rejects(helio.receive(job.to, () => new PassOn(), { forever: false }), /sends no results/);
  assert.deepEqual((await helio.waiting(job.to)).flatMap((image) => image.labels.crop ?? []), ["1", "1", "2"]);
  const origins = [];
  for await (const image of helio.find(job.to, { contentType: "text/*" })) origins.push(image.origin);
  return [count, origins];
}

/** Each kind fails in its last step the first time, and must get its image again. */
async function receiveKinds() {
  const steps = [];
  const kinds = kindsOf((image) => {
    const isFirst = !steps.includes(image.place);
    steps.push(image.place);
    if (isFirst) throw new Error("the last step failed");
    return image.bytes();
  });
  const target = (image) => new Writable({ write: (_piece, _encoding, done) => void kinds[0](image).then(() => done(), done) });
  kinds.push(
    (image) => [image].map(kinds[0]),
    (image) => Readable.from(image.stream()).pipe(target(image)),
    async (image) => target(image).end(await image.bytes()),
  );
  await Promise.all(kinds.map(() => sent(Buffer.from("picture"))));
  const handle = (image) => kinds[image.place - 1](image);
  for (let left = kinds.length; left > 0; left--) await assert.rejects(receiveWith(handle), /last step/);
  assert.equal(await receiveWith(handle), 1);
  assert.deepEqual(steps, kinds.flatMap((_, at) => [at + 1, at + 1]));
}

async function receiveUndone() {
  await assert.rejects(receiveWith((image) => () => image.bytes()), /without running/);
  await assert.rejects(receiveWith((image) => void writeFile(`${job.folder}/a`, image.stream())), /not been read to the end/);
  await assert.rejects(receiveWith((image) => void image.bytes().then((bytes) => writeFile(`${job.folder}/b`, bytes))), /still being read/);
  await assert.rejects(receiveWith(() => spawn("sh", ["-c", "sleep 0.1; exit 3"])), /ended with 3/);
}

const take = (handle, forever = false) => helio[job.call](job.name, handle, { forever });

async function readLate() {
  const images = [];
  const found = [];
  await take((image) => {
    // This download is still running when the function returns.
    if (images.length) found.push(images.at(-1).bytes());
    images.push(image);
  });
  found.push(...images.map((image) => image.bytes()));
  found.push(...images.map((image) => Readable.from(image.stream()).toArray().then(Buffer.concat)));
  return (await Promise.all(found)).map((bytes) => Buffer.from(bytes).toString("hex"));
}

async function readTooLate() {
  const read = (image) => once(process.stdin, "data").then(() => image.bytes());
  await take((image) => void read(image).catch(() => process.stdin.destroy()), true);
}

async function readBetweenCalls() {
  const images = [];
  await take((image) => void images.push(image));
  await assert.rejects(images[0].stream().next(), /retained/);
  await sent(Buffer.from("next"));
  await take(() => {});
}

async function workKinds() {
  const kinds = kindsOf(async (image) => {
    assert.equal(Buffer.from(await image.bytes()).toString(), "good");
    return Buffer.from("good");
  });
  for (const text of kinds.flatMap(() => ["bad", "good"])) await sent(Buffer.from(text));
  await workKindsInBatches(kinds);
  return workWith((image) => kinds[(image.place - 1) >> 1](image));
}

const byImage = (handle) => (images) => new Map(images.map((image) => [image, handle(image)]));

/** Each outcome of a batch ends or fails by itself. */
async function workKindsInBatches(kinds) {
  const pool = `${job.name}-batches`;
  const working = { batch: 4, resultTo: await registered("results"), from: "camera", forever: false };
  const fill = (texts) => helio.sending((stream) => Promise.all(texts.map((text) => stream.send(text, { from: "camera", to: pool }))));
  await helio.registerPool(pool, { attempts: 1 });
  await fill(kinds.flatMap(() => ["bad", "good"]));
  assert.equal(await helio.work(pool, byImage((image) => kinds[(image.place - 1) >> 1](image)), working), kinds.length);
  assert.deepEqual(await textsOf(working.resultTo), kinds.map(() => "good"));

  const scratch = Buffer.alloc(8);
  const reuse = async (image) => scratch.subarray(0, Buffer.from(await image.bytes()).copy(scratch));
  await fill([..."wxyz"]);
  await helio.work(pool, byImage(reuse), working);
  assert.deepEqual((await textsOf(working.resultTo)).slice(kinds.length).sort(), [..."wxyz"]);

  const outputs = [];
  const crops = await registered("crops");
  const crop = async (image) => {
    const data = await image.bytes();
    outputs[0] = new Output(data, { to: crops });
    return new PassOn({ outputs });
  };
  await fill([..."stuv"]);
  await helio.work(pool, byImage(crop), { ...working, resultTo: await registered("passed") });
  assert.deepEqual((await textsOf(crops)).sort(), [..."stuv"]);

  // The bytes of the second batch have come ahead.
  await fill([..."abcdefgh"]);
  const handlers = [(images) => images[0].bytes().then(() => NO_RESULT), (images) => setTimeout(200).then(() => void images[0].bytes())];
  await assert.rejects(helio.work(pool, (images) => handlers.shift()(images), working), /still being read/);
  assert.deepEqual(await textsOf(pool), [...kinds.map(() => "bad"), ..."efgh"]);
}

async function workByPosition() {
  const sorted = (images) => images.sort((one, other) => one.length - other.length);
  const measure = (image) => new PassOn({ labels: { measured: image.length } });
  const mistakes = [
    (images) => sorted([...images]).map(measure),
    (images) => images.map(() => Promise.reject(new Error("no model"))),
    (images) => measure(images[0]),
    function* (images) {
      yield* images.map(measure);
    },
  ];
  for (const handle of mistakes) {
    for (const batch of [1, 8]) await assert.rejects(workWith(handle, { batch }), { name: "TypeError", message: /return a Map/ });
  }
  return workWith((images) => byImage(measure)(sorted(images)), { batch: 8 });
}

async function workWithoutReturn() {
  const forgetful = [
    [() => {}],
    [async () => null, { prefetch: 0 }],
    [() => {}, { batch: 3 }],
    [(images) => byImage(() => new PassOn())(images).set(images.at(-1), undefined), { batch: 3 }],
  ];
  for (const [handle, options] of forgetful) {
    await assert.rejects(workWith(handle, options), { name: "TypeError", message: /returned nothing.*NO_RESULT/ });
  }
}

async function workDeclining() {
  async function* yielding() {
    yield NO_RESULT;
  }
  const declining = [[() => NO_RESULT], [yielding], [() => NO_RESULT, { batch: 2 }], [byImage(async () => NO_RESULT), { batch: 2 }]];
  if (!job.to.length) declining.push([() => {}], [() => {}, { batch: 2 }]);
  for (const [handle, options] of declining) {
    await sent(Buffer.from("picture"));
    assert.equal(await workWith(handle, options), 1);
  }
}

/** Each kind hangs until the worker ends it. What it gives after that is no result. */
async function workHung() {
  const ended = [];
  const kinds = [
    async (image) => {
      await once(image.signal, "abort");
      ended.push(image.signal.reason.name);
      return Buffer.from("half");
    },
    () => spawn("sleep", ["50"]).on("exit", (_code, signal) => ended.push(signal)),
    async function* () {
      try {
        for (;;) yield setTimeout(50, Buffer.from("piece"));
      } finally {
        ended.push("generator");
      }
    },
  ];
  await helio.registerPool(job.name, { attemptTimeMs: 1000 });
  await Promise.all(kinds.map(() => sent(Buffer.from("picture"))));
  assert.deepEqual(await Promise.all(kinds.map(() => workWith((image) => kinds[image.place - 1](image)))), [0, 0, 0]);
  while (ended.length < kinds.length) await setTimeout(20);
  assert.deepEqual(ended.sort(), ["SIGKILL", "TimeoutError", "generator"]);
  assert.deepEqual(await helio.waiting(job.to), []);
}

async function acknowledgeReadable() {
  for (const image of await helio.waiting(job.name)) {
    if (await image.bytes().catch(() => undefined)) await helio.acknowledge(image);
  }
}

async function sendParts() {
  const download = async (name) => (await globalThis.fetch(`${job.url}/${name}`)).body;
  const begun = new Blob(["pic", "ture"]).stream();
  const reader = begun.getReader();
  await reader.read();
  reader.releaseLock();
  await assert.rejects(sent(begun), /already read/);
  await assert.rejects(sent(job.path), /name instead of its bytes/);
  await assert.rejects(download("cut").then(sent));
  const file = await open(job.path);
  const read = (...where) => utimes(job.path, 0, 0).then(() => file.read(...where));
  await assert.rejects(sent({ fd: file.fd, stat: () => file.stat(), read }), /changed/);
  await file.close();
  await sent(await download("whole"));
}

async function found(finding) {
  const images = [];
  for await (const image of helio.find(job.name, finding)) images.push(image);
  return images;
}

async function history() {
  const places = async (finding) => (await found(finding)).map((image) => image.place);
  const kept = await helio.retain(job.name, { forMs: 600_000 });
  assert.deepEqual([kept.forMs, kept.images, kept.isDefault, await helio.retention(job.name)], [600_000, 4, false, kept]);
  await helio.retainByDefault({ forMs: 86_400_000 });
  assert.equal((await helio.resetRetention(job.name)).forMs, 86_400_000);
  assert.deepEqual(await places({ newestFirst: true, labels: { odd: "1" }, sentBy: "camera", since: new Date(Date.now() - 600_000) }), [5, 3, 1]);
  assert.deepEqual(await places({ modifiedSince: new Date(2_000_000), modifiedUntil: "1970-01-01T10:00:00+09:00" }), [2, 3]);
  await assert.rejects(places({ label: { odd: "1" } }), /no option `label`/);
  await assert.rejects(places({ since: "2026-12-26T08:00:00" }), /zone/);
  const images = await found();
  assert.deepEqual([Buffer.from(await images[0].bytes()).toString(), images[0].state], ["image 1", "received"]);
  await assert.rejects(helio.acknowledge(images[4]), /filter/);

  const route = { from: "camera", to: job.to };
  assert.equal((await helio.replay(job.name, { ...route, dryRun: true, state: ["received"] })).bytes, 28);
  for (const count of [0, 1, 1]) assert.equal((await helio.replay(images.slice(0, count), { ...route, key: "undo" })).replayed, count);
  const [trace] = await helio.where(images[0]);
  const [forward] = trace.forwards;
  assert.deepEqual([trace.receivers[0].state, forward.origin, forward.receivers[0].name], ["received", "camera", job.to]);
  for (const sought of [trace.image, { record: trace.record }, { to: job.name, place: 1 }]) assert.deepEqual(await helio.where(sought), [trace]);
  assert.deepEqual(await helio.where({ path: `${job.name}/1.png` }), [forward, trace]);

  assert.deepEqual([await helio.erase(images[0]), await helio.where(trace.image)], [2, []]);
  assert.deepEqual([await helio.deleteRetained({ upto: images[2] }), await helio.deleteWaiting({ upto: images[4] }), await places()], [2, 1, [4]]);
  const receipt = await sent(Buffer.from("cat"));
  assert.deepEqual([(await helio.where(receipt)).length, await helio.erase(receipt)], [1, 1]);
}

async function replayWithGap() {
  const replay = (options) => helio.replay(job.name, { from: "camera", to: job.name, key: "again", ...options }).catch((error) => error);
  const stop = new AbortController();
  const stored = await replay({ signal: stop.signal, onProgress: (progress) => stop.abort(JSON.stringify(progress)) });
  await helio.delete((await found())[1]);
  const error = await replay({ resume: JSON.parse(stored) });
  assert.ok(error instanceof MissingError, error);
  return [error.replay.found, error.replay.replayed, error.replay.missing];
}

const jobs = {
  history,
  replay_with_gap: replayWithGap,
  delete_first: async () => helio.delete((await found())[0]),
  register: () => helio.register(job.name),
  read_late: readLate,
  read_too_late: readTooLate,
  read_between_calls: readBetweenCalls,
  receive_kinds: receiveKinds,
  receive_undone: receiveUndone,
  work_outcomes: workOutcomes,
  work_crops: () => workWith(cut),
  work_by_position: workByPosition,
  work_kinds: workKinds,
  work_hung: workHung,
  work_without_return: workWithoutReturn,
  work_without_results: () => workWith((image) => (image.length === "empty".length ? new Uint8Array() : NO_RESULT)),
  work_declining: workDeclining,
  work_carelessly: () => workWith((image) => image.bytes().catch(() => Buffer.from("placeholder"))),
  acknowledge_readable: acknowledgeReadable,
  send_parts: sendParts,
  serialized,
  sources,
  many,
  waiting,
  send: async () => sent(await openAsBlob(job.path, { type: job.path.endsWith(".jpg") ? "image/jpeg" : "" })),
  send_weighed: sendWeighed,
  send_in_turn: sendInTurn,
  send_open: sendOpen,
  drain,
  receive,
  receive_later: () => once(process.stdin, "data").then(receive).finally(() => process.stdin.destroy()),
  work,
  work_side_by_side: workSideBySide,
};
try {
  say({ result: (await jobs[job.do]()) ?? null });
} catch (error) {
  if (!(error instanceof HeliographError)) throw error;
  say({ status: error.status, error: error.message, is_superseded: error instanceof SupersededError });
}
