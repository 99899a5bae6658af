// A camera, worker or receiver in TypeScript's module: client.mjs URL ROLE NAME... Any error ends it.

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { appendFile, rename, writeFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";

import { Heliograph } from "heliograph";

/** As in client.py. */
function imageBytes(number) {
  const digest = createHash("sha256").update(`typescript-${number}`).digest();
  const body = Buffer.alloc(digest.length * (number % 25 ? 1000 : 70_000), digest);
  return Buffer.concat([Buffer.from([0xff, 0xd8, 0xff, 0xe0]), body]);
}

const [url, role, name, target] = process.argv.slice(2);
const helio = new Heliograph([url], { keyFile: process.env.HELIO_KEY });
if (role === "worker") {
  await helio.work(name, (image) => image.bytes(), { resultTo: target });
} else if (role === "receiver") {
  await helio.receive(name, async (image) => {
    await writeFile(`${target}/draft`, await image.bytes());
    await rename(`${target}/draft`, `${target}/${image.place}-${image.safeName}`);
  });
} else {
  for (let count = 0; !existsSync("stop"); count++) {
    await helio.send(imageBytes(count), { from: "camera-typescript", to: name, name: `typescript-${count}.jpg` });
    await appendFile("sent-typescript", ".");
    await setTimeout(100);
  }
}
