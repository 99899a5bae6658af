// A user's program for the TypeScript module: module.mjs URLS send|receive|work|relay INBOX FOLDER [HANDLER]
//
// A handler that runs to its end has saved the image, or returned it as a result. KEY_FILE names the key, if one is needed.

import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, readdir, unlink, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { Heliograph } from "heliograph";

const [urls, role, inbox, folder, handler] = process.argv.slice(2);
let calls = 0;

const save = (image) => writeFile(`${folder}/${randomUUID()}.jpg`, image.stream());
const plain = (image) => (role === "relay" ? image.bytes() : save(image));
const slow = (image) => sleep(100).then(() => plain(image));

const handlers = {
  plain,
  slow,
  async gated(image) {
    const result = await plain(image);
    while (existsSync("gate")) await sleep(100);
    return result;
  },
  async flaky(image) {
    if (++calls % 3 === 0) throw new Error("the database is away");
    return plain(image);
  },
  thenable: (image) => ({ then: (resolve, reject) => slow(image).then(resolve, reject) }),
  *generator(image) {
    yield save(image);
  },
  async *asyncGenerator(image) {
    yield;
    await save(image);
  },
};

const helio = new Heliograph(urls.split(","), { keyFile: process.env.KEY_FILE });
if (role === "send") {
  for (const name of await readdir(folder)) {
    await helio.send(await readFile(`${folder}/${name}`), { from: "script", to: inbox, name });
    await unlink(`${folder}/${name}`);
  }
} else if (role === "receive") {
  await helio.receive(inbox, handlers[handler]);
} else {
  await helio.work(inbox, handlers[handler], role === "relay" ? { resultTo: "second" } : {});
}
