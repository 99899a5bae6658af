// The same as labelling.py.
import assert from "node:assert";
import { readFileSync, readdirSync } from "node:fs";
import { Heliograph } from "heliograph";

const { env } = process;
const folder = process.argv[2];
const helio = new Heliograph(env.ADDRESS, { keyFile: env.HELIO_KEY });
for (const file of readdirSync(folder)) {
  const name = file.split(".")[0];
  const labels = JSON.parse(readFileSync(`${folder}/${file}`));
  await helio.send(Buffer.from("image"), { from: env.SENDER, to: env.INBOX, name, labels });
  assert((await helio.waiting(env.INBOX, undefined, { labels })).some((image) => image.name === name));
}
