// Receives images with the TypeScript module, and checks that each came once and in order. Meanwhile it sends every fourth one on
// through a stream, and checks the same of those.
// receive.mjs NAME COUNT ADDRESS...   (KEY_FILE in the environment names a key file)

import assert from "node:assert/strict";
import { Heliograph } from "heliograph";

const [name, count, ...addresses] = process.argv.slice(2);

const helio = new Heliograph(addresses, { keyFile: process.env.KEY_FILE });
const to = `${name}-streamed`;
await helio.register(to);

let expected = 1;
const sent = [];
const received = await helio.sending((stream) => helio.receive(name, async (image) => {
  const text = new TextDecoder().decode(await image.bytes());
  assert.equal(text, `image ${expected}`);
  if (expected++ % 4) return;
  sent.push(text);
  await stream.send(Buffer.from(text), { from: name, to, name: text });
}, { forever: false }));
assert.equal(received, Number(count));

const arrived = [];
await helio.receive(to, (image) => void arrived.push(image.name), { forever: false });
assert.deepEqual(arrived, sent);
console.log(`TypeScript: ${received} images, each once and in order`);
process.exit(0);
