// The TypeScript module's worker and receiver. It does what the image's name says: see scenario.py.
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Heliograph, Output, PassOn, RejectedError, Result } from "heliograph";

const { env } = process;

async function begin(image) {
  const content = image.name.includes(".lazy") ? null : await image.bytes();
  const [tag, ...steps] = (image.name + env.ALWAYS).split(".");
  appendFileSync(env.CALLS, `${tag} ${image.attempt} ${process.pid}\n`);
  return { image, content, tag, steps };
}

function factsOf(image) {
  const told = [image.name, image.path, image.from, image.firstSender, image.contentType, image.imageId, image.place, image.length];
  return [...told, image.checksum, +image.accepted, image.attempt, image.modified / 1000, image.labels];
}

/** Returns a batch's images in the order in which they were taken from its list. */
function emptied(images, way) {
  if (way === "keyed") return images.toReversed();
  if (way === "sort") images.sort((one, other) => other.name.localeCompare(one.name));
  return Array.from({ length: images.length }, () => (way === "pop" ? images.pop() : images.shift()));
}

async function handleSteps({ image, content, tag, steps }) {
  const changes = {};
  const ending = steps.includes("vary") ? ` of attempt ${image.attempt}` : "";
  const crop = (number) => new Output(Buffer.from(`crop ${number}${ending}`), { labels: { kind: "crop" } });
  if (steps.includes("once") && image.attempt > 1) steps.length = 0;
  for (const step of steps) {
    while (step === "wait" && !existsSync(`go-${tag}`)) await sleep(200);
    if (step === "hang") await new Promise(() => {});
    if (step === "fail") throw new RangeError("no model");
    if (step === "ramble") throw new RangeError("é".repeat(3000));
    if (step === "reject") throw new RejectedError("not a cat");
    if (step === "panic") throw null;
    if (step === "crash") process.kill(process.pid, "SIGKILL");
    if (step === "empty") return new Uint8Array(0);
    if (step === "huge") return new Uint8Array(2 << 20);
    if (step === "number") return 7;
    if (step === "label") changes.labels = { score: 0.9, ok: true, line: "4" };
    if (step === "turn") changes.labels = { turn: `${image.orderKey},${+image.beginsKey},${process.pid}` };
    if (step === "told") changes.labels = JSON.parse(Buffer.from(content));
    if (step === "unlabel") changes.removeLabels = ["line", "absent"];
    if (step === "facts") return Buffer.from(JSON.stringify(factsOf(image)));
    if (step === "mislabel") changes.labels = { "no key": "x" };
    if (step === "rename") changes.name = `${tag}.json`;
    if (step === "crops") changes.outputs = [1, 2].map(crop);
  }
  if (steps.includes("pass")) return new PassOn(changes);
  const data = Buffer.concat([Buffer.from("seen "), content ?? (await image.bytes())]);
  return Object.keys(changes).length ? new Result(data, changes) : data;
}

async function handle(image) {
  return handleSteps(await begin(image));
}

async function handleBatch(images) {
  appendFileSync(env.BATCHES, `${images.map((image) => image.name.split(".")[0]).join(" ")}\n`);
  if (env.TAKING) images = emptied(images, env.TAKING);
  const jobs = [];
  for (const image of images) jobs.push(await begin(image));
  const outcomes = new Map();
  for (const job of jobs) {
    const outcome = await handleSteps(job).catch((error) => error ?? Promise.reject(error));
    if (!job.steps.includes("short")) outcomes.set(job.image, outcome);
  }
  return outcomes;
}

async function store(image) {
  await handle(image);
  writeFileSync(`received/${image.place}-${image.name}`, await image.bytes());
}

const stop = new AbortController();
process.on("SIGTERM", () => stop.abort());
const helio = new Heliograph(env.ADDRESSES.split(","), { keyFile: env.HELIO_KEY, patience: env.PATIENCE * 1000 });
if (env.ROLE === "receive") {
  await helio.receive(env.INBOX, store, { signal: stop.signal, standby: "STANDBY" in env });
} else {
  const number = (text) => text && Number(text);
  const pacing = { prefetch: number(env.PREFETCH), batch: number(env.BATCH), batchWaitMs: number(env.BATCH_WAIT_MS) };
  const options = { resultTo: env.RESULTS, worker: env.WORKER, signal: stop.signal, ...pacing };
  await Promise.all(Array.from({ length: Number(env.JOBS) }, () => helio.work(env.INBOX, env.BATCH ? handleBatch : handle, options)));
}
