// The name is registered anew while the TypeScript module receives for it: the new inbox must lose nothing.
// anew.mjs ADDRESS COMMAND...   (that unregisters `anew`; KEY_FILE in the environment names a key file)

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { Heliograph } from "heliograph";

const [address, program, ...unregister] = process.argv.slice(2);
const helio = new Heliograph(address, { keyFile: process.env.KEY_FILE });

async function fill() {
  await helio.register("anew");
  await helio.send(new Blob(["picture"]), { from: "camera", to: "anew" });
}

async function handle() {
  execFileSync(program, unregister);
  await fill();
}

await fill();
await assert.rejects(helio.receive("anew", handle, { forever: false }), { status: 409 });
assert.equal(await helio.receive("anew", () => {}, { forever: false }), 1, "an image was acknowledged that nobody saw");
