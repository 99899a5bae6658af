// Sends the same file to two receivers with Uppy in a browser, which remembers uploads. Both must get it.
// node uppy.mjs ADDRESS IMAGE CHROMIUM
// ADDRESS may have a path. TOKEN is that of a cluster with keys; NODE_EXTRA_CA_CERTS names the authority of an https address.

import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { chromium } from "playwright-core";

const [given, image, executablePath] = process.argv.slice(2);
const address = given.replace(/\/$/, "");
const headers = process.env.TOKEN ? { Authorization: `Bearer ${process.env.TOKEN}` } : {};
const bytes = await readFile(image);

async function ask(path, method) {
  const answer = await fetch(`${address}${path}`, { method, headers });
  if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
  return answer;
}

async function register() {
  const name = `uppy-${randomUUID()}`;
  await ask(`/v1/inboxes/${name}`, "PUT");
  return name;
}

async function check(receiver, count) {
  const { images } = await (await ask(`/v1/inboxes/${receiver}`)).json();
  if (images.length !== count) throw new Error(`${receiver} has ${images.length} images, not ${count}`);
  for (const { href, name, path, content_type } of images) {
    if (path !== `trip/${name}` || content_type !== "image/png") throw new Error(`${href} has ${path} and ${content_type}`);
    if (!bytes.equals(Buffer.from(await (await ask(href)).arrayBuffer()))) throw new Error(`${href} has other bytes`);
  }
}

/** Runs in the page. With `isLeft`, the upload is given up after its first piece, as when a tab is closed. */
async function send({ content, name, meta, options, isLeft }) {
  const { Uppy, Tus } = globalThis.library;
  const uppy = new Uppy({ meta });
  const left = new Promise((done) => {
    const onChunkComplete = () => isLeft && (uppy.pauseAll(), done({ failed: [] }));
    uppy.use(Tus, { ...options, onChunkComplete });
  });
  const data = new File([Uint8Array.from(content)], name, { type: "image/png", lastModified: 1 });
  uppy.addFile({ name, type: data.type, data, meta: { relativePath: `trip/${name}` } });
  const { failed } = await Promise.race([uppy.upload(), left]);
  if (failed.length) throw new Error(failed[0].error);
}

const contents = 'import Uppy from "@uppy/core"; import Tus from "@uppy/tus"; globalThis.library = { Uppy, Tus };';
const bundle = await build({ stdin: { contents, resolveDir: dirname(fileURLToPath(import.meta.url)) }, bundle: true, write: false });
const browser = await chromium.launch({ executablePath });
try {
  // `ask` verifies the certificate.
  const page = await browser.newPage({ bypassCSP: true, ignoreHTTPSErrors: true });
  await page.goto(`${address}/#/send`);
  await page.addScriptTag({ content: bundle.outputFiles[0].text });
  const content = [...bytes];

  const receivers = [await register(), await register()];
  for (const to of receivers) {
    const options = { endpoint: `${address}/v1/uploads`, headers };
    await page.evaluate(send, { content, name: "defaults.png", meta: { from: "browser", to }, options });
    await check(to, 1);
  }
  console.log("with Uppy's defaults, a file that was sent to one receiver also reaches the next");

  const [first, second] = [await register(), await register()];
  for (const [to, isLeft, counts] of [[first, true, [0, 0]], [second, false, [0, 1]], [first, false, [1, 1]]]) {
    const options = { endpoint: `${address}/v1/uploads/?from=browser&to=${to}`, headers, chunkSize: 64 << 10 };
    await page.evaluate(send, { content, name: "endpoint.png", meta: {}, options, isLeft });
    await check(first, counts[0]);
    await check(second, counts[1]);
  }
  console.log("with the receiver in the endpoint, an unfinished upload continues only for its own receiver");
} finally {
  await browser.close();
}
