// People sign in to the console, review images and see health issues, in Chromium. Every page is checked by axe, with screenshots in OUT.
//
//   node main.mjs HELIO IMAGES OUT CHROMIUM [PART...]
//
// It needs playwright-core and axe-core; `run` installs them.

import assert from "node:assert/strict";
import * as correcting from "./correcting.mjs";
import * as deciding from "./deciding.mjs";
import * as labelling from "./labelling.mjs";
import * as looking from "./looking.mjs";
import * as operating from "./operating.mjs";
import * as recalling from "./recalling.mjs";
import * as reporting from "./reporting.mjs";
import { routes } from "./routing.mjs";
import { faults, finish, helio, start, until } from "./harness.mjs";
import { tutorial } from "./tutorial.mjs";
import { workers } from "./working.mjs";

const { keys, health, demo } = operating;
const PARTS = { keys, ...deciding, ...labelling, ...recalling, ...correcting, ...reporting, routes, workers, tutorial: () => following, ...looking, health, demo };
const wanted = process.argv.slice(6);
assert(wanted.every((name) => name in PARTS), `the parts are ${Object.keys(PARTS).join(", ")}`);

process.once("SIGTERM", () => finish().finally(() => process.exit(1)));
// It has a node of its own and mostly waits, so it runs beside the first parts. Its failure is reported in its turn.
const following = !wanted.length || wanted.includes("tutorial") ? tutorial() : undefined;
const followed = Promise.allSettled([following]);
try {
  await helio("keys", "init", "--nodes=3");
  [1, 2, 3].forEach(start);
  await until(async () => assert.match(await helio("status"), /version \d+ on all nodes[^]*^healthy/m));
  for (const [name, part] of Object.entries(PARTS).filter(([name]) => !wanted.length || wanted.includes(name))) {
    const began = Date.now();
    await part();
    assert.deepEqual(faults, []);
    console.log(`ok: ${name}, ${Math.round((Date.now() - began) / 1000)} s`);
  }
} finally {
  await followed;
  await finish();
}
