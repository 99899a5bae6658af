// Uses the console as people do: an image dropped on one page appears as a picture on another one, without a reload. Then takes a picture of
// every page, for a wide and a narrow screen.
// A sealed image is encrypted in one page, and opened in the other with the receiver's key file.
// node console.mjs ADDRESS IMAGE OUT CHROMIUM KEY
// ADDRESS may have a path. TOKEN is that of a cluster with keys; NODE_EXTRA_CA_CERTS names the authority of an https address.

import { X509Certificate, createHash } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { connect } from "node:tls";
import { chromium } from "playwright-core";

const [given, image, out, executablePath, key] = process.argv.slice(2);
const address = given.replace(/\/$/, "");
const browser = await chromium.launch({ executablePath, args: await trust(new URL(address)) });
const faults = [];
let isLarge = false;

/** The browser accepts exactly the certificate that this process has verified. */
async function trust({ protocol, hostname, port }) {
  if (protocol !== "https:") return [];
  const socket = connect({ host: hostname, port: port || 443 });
  await once(socket, "secureConnect");
  const { publicKey } = new X509Certificate(socket.getPeerCertificate().raw);
  socket.destroy();
  const hash = createHash("sha256").update(publicKey.export({ type: "spki", format: "der" })).digest("base64");
  return [`--ignore-certificate-errors-spki-list=${hash}`];
}

async function open(page, path) {
  page.on("pageerror", (error) => faults.push(`${path}: ${error.message}`));
  page.on("console", (message) => message.type() === "error" && !isLarge && faults.push(`${path}: ${message.text()}`));
  if (process.env.TOKEN) await page.addInitScript((token) => sessionStorage.setItem("token", token), process.env.TOKEN);
  await page.goto(`${address}/#/${path}`);
  await page.waitForSelector("h1");
  return page;
}

try {
  const context = await browser.newContext();
  const inboxes = await open(await context.newPage(), "inboxes");
  await inboxes.fill("input[name=name]", "console-gallery");
  await inboxes.press("input[name=name]", "Enter");
  await inboxes.waitForSelector(".pictures", { state: "attached" });

  const sender = await open(await context.newPage(), "send");
  const bytes = (await readFile(image)).toString("base64");
  const data = await sender.evaluateHandle(([bytes, name]) => {
    const data = new DataTransfer();
    const content = Uint8Array.from(atob(bytes), (letter) => letter.charCodeAt(0));
    data.items.add(new File([content], name, { type: "image/png" }));
    return data;
  }, [bytes, basename(image)]);
  const drop = async (receiver) => {
    await sender.fill("input[name=to]", receiver);
    await sender.dispatchEvent(".drop", "drop", { dataTransfer: data });
    await sender.waitForSelector(".sent li:first-child .good");
  };
  const appears = async (page) => {
    const picture = await page.waitForSelector(".pictures img");
    await page.waitForFunction((picture) => picture.complete && picture.naturalWidth > 0, picture);
  };
  await drop("console-gallery");
  await appears(inboxes);
  console.log("an image dropped on one page appears on the other");

  const receiver = await open(await context.newPage(), "inboxes/console-sealed");
  await drop("console-sealed");
  await receiver.waitForSelector(".pictures .file");
  await receiver.screenshot({ path: join(out, "sealed-without-key.png") });
  await receiver.setInputFiles(".key input", key);
  await appears(receiver);
  await receiver.getByText(basename(image)).waitFor();
  await receiver.screenshot({ path: join(out, "sealed-with-key.png") });
  console.log("a sealed image is opened in the browser");

  // A proxy may refuse the first request, which the browser logs as an error.
  isLarge = true;
  const large = Buffer.concat(Array(Math.ceil((3 << 20) / Buffer.byteLength(bytes, "base64"))).fill(Buffer.from(bytes, "base64")));
  await sender.fill("input[name=to]", "console-gallery");
  await sender.setInputFiles(".drop input", { name: "large.png", mimeType: "image/png", buffer: large });
  await sender.waitForSelector(".sent li:first-child:has-text('large.png') .good");
  isLarge = false;
  const headers = process.env.TOKEN ? { Authorization: `Bearer ${process.env.TOKEN}` } : {};
  const stored = await fetch(`${address}/v1/inboxes/console-gallery/2`, { headers });
  if (!large.equals(Buffer.from(await stored.arrayBuffer()))) faults.push("the large image has other bytes");
  console.log("an image of 3 MiB arrives whole");

  const pages = ["", "inboxes", "inboxes/console-gallery", "inboxes/console-gallery/1", "send"];
  for (const [width, colorScheme] of [[1280, "light"], [390, "dark"]]) {
    const context = await browser.newContext({ viewport: { width, height: 800 }, colorScheme });
    for (const path of pages) {
      const page = await open(await context.newPage(), path);
      // The cluster's numbers, and pictures that are still being decoded.
      await page.waitForFunction(() => [...document.images].every((image) => image.complete));
      const isWide = await page.evaluate(() => document.documentElement.scrollWidth > innerWidth);
      if (isWide) faults.push(`${path}: wider than a screen of ${width} pixels`);
      await page.screenshot({ path: join(out, `${path.replaceAll("/", "-") || "cluster"}-${width}.png`) });
    }
  }
} finally {
  await browser.close();
}
if (faults.length) throw new Error(faults.join("\n"));
console.log(`pictures of every page are in ${out}`);
