// Carries out the orders of modules.rs. The arguments are the module for TypeScript, and the settings.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/**
 * @typedef {{ path: string, labels: Record<string, string> }} Details
 * @typedef {Details & { bytes(): Promise<Uint8Array> }} Image
 * @typedef {Details & { data: Buffer }} Source
 * @typedef {{ action: string, name: string, to: string, result_to: string, count: number, outputs_each: number }} Order
 */

const { Heliograph, Output, PassOn } = await import(process.argv[1] ?? "");
const settings = JSON.parse(process.argv[2] ?? "");
const helio = new Heliograph(settings.urls, { keyFile: settings.key_file });
const from = settings.sender;

/**
 * Returns the images that it has received.
 * @param {Order} order
 * @param {Source[]} images
 */
async function run(order, images) {
  const stop = new AbortController();
  const serials = new Set();
  /** @type {object[]} */
  const received = [];

  /** @param {Image} image */
  async function handle(image) {
    const data = await image.bytes();
    const serial = Number(image.labels.serial);
    if (serials.add(serial).size === order.count) stop.abort();
    if (order.action === "work") return data.slice(-settings.result_bytes);
    if (order.action === "outputs") {
      const crops = images.slice(serial * order.outputs_each, (serial + 1) * order.outputs_each);
      const outputs = crops.map((crop) => new Output(crop.data, { name: crop.path.split("/").pop(), to: order.to }));
      return new PassOn({ outputs });
    }
    received.push({ path: image.path, labels: image.labels, is_same: images[serial]?.data.equals(data) });
  }

  /** @param {{ send(data: Uint8Array, options: object): Promise<unknown> }} stream */
  async function produce(stream) {
    for (const { data, path, labels } of images) await stream.send(data, { from, to: order.to, path, labels });
  }

  if (order.action === "send") await helio.sending(produce);
  else if (order.action === "receive") await helio.receive(order.name, handle, { signal: stop.signal });
  else await helio.work(order.name, handle, { resultTo: order.result_to, from, signal: stop.signal });
  return received;
}

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
for (let line = await lines.next(); !line.done; line = await lines.next()) {
  /** @type {Order & { files: string[], images: (Details & { variant: number })[] }} */
  const order = JSON.parse(line.value);
  const contents = order.files.map((file) => readFileSync(file));
  const images = order.images.map((image) => ({ ...image, data: /** @type {Buffer} */ (contents[image.variant]) }));
  console.log("null");
  await lines.next();
  const received = await run(order, images);
  console.log("null");
  console.log(JSON.stringify(received));
}
