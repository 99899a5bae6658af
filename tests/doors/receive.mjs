// Receives images with the TypeScript module, and checks that each came once and in order.
// receive.mjs NAME COUNT ADDRESS...   (KEY_FILE in the environment names a key file)

import assert from "node:assert/strict";
import { Heliograph } from "heliograph";

const [name, count, ...addresses] = process.argv.slice(2);

let expected = 1;
const received = await new Heliograph(addresses, { keyFile: process.env.KEY_FILE }).receive(name, async (image) => {
  assert.equal(new TextDecoder().decode(await image.bytes()), `image ${expected}`);
  expected++;
}, { forever: false });
assert.equal(received, Number(count));
console.log(`TypeScript: ${received} images, each once and in order`);
process.exit(0);
