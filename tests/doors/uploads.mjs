// Sends many files with tus-js-client through a balancer, and ends a node in the middle. Each must be in the inbox exactly once.
// node uploads.mjs BALANCER GATEWAY PID IMAGE
// Both addresses may have a path. PID 0 ends no node. TOKEN is that of a cluster with keys; NODE_EXTRA_CA_CERTS names the authority
// of https addresses. RECEIVER is a name that is not registered yet.

import { readFile } from "node:fs/promises";
import { Upload } from "tus-js-client";

const [balancer, gateway] = process.argv.slice(2).map((address) => address.replace(/\/$/, ""));
const [pid, image] = process.argv.slice(4);
const receiver = process.env.RECEIVER ?? "uploads";
const headers = process.env.TOKEN ? { Authorization: `Bearer ${process.env.TOKEN}` } : {};
const COUNT = Number(pid) ? 200 : 20;
const AT_ONCE = 8;
const bytes = await readFile(image);
const ask = async (path, options) => (await fetch(`${gateway}${path}`, { ...options, headers })).json();
await ask(`/v1/inboxes/${receiver}`, { method: "PUT" });

const send = (number) =>
  new Promise((done, failed) =>
    new Upload(bytes, {
      endpoint: `${balancer}/v1/uploads`,
      headers,
      // Several requests for each file, and each may reach another node.
      chunkSize: 64 << 10,
      retryDelays: Array(40).fill(250),
      metadata: { filename: `${number}.png`, from: "browser", to: receiver, key: `${receiver}-${pid}-${number}` },
      onSuccess: done,
      onError: failed,
    }).start());

let next = 0, finished = 0;
const work = async () => {
  while (next < COUNT) {
    await send(next++);
    if (++finished === COUNT / 4 && Number(pid)) process.kill(Number(pid), "SIGKILL");
  }
};
await Promise.all(Array.from({ length: AT_ONCE }, work));

const names = [];
for (let after = 0; after !== null; ) {
  const page = await ask(`/v1/inboxes/${receiver}?after=${after}`);
  names.push(...page.images.map(({ name }) => name));
  after = page.next_after;
}
const missing = Array.from({ length: COUNT }, (_, number) => `${number}.png`).filter((name) => !names.includes(name));
if (missing.length || names.length !== COUNT) throw new Error(`${names.length} images, missing: ${missing}`);
console.log(`${COUNT} files arrived exactly once${Number(pid) ? `; a node ended after ${COUNT / 4}` : ""}`);
