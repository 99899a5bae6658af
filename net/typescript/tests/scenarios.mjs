// Makes a test of each scenario in tests/clients, at the top of the repository. Those are written once for all clients, in Python.
// Each drives user.mjs or camera.mjs, which use this module. HELIO names the program, or the debug build is used.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { fileURLToPath } from "node:url";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const TIMEOUT_MS = 1000 * Number(readFileSync(path("../../../tests/timeout"), "utf8")) * Number(process.env.HELIO_SLOWDOWN || 1);
// Python starts for each scenario. It compiles each file once, and not into the tree.
const cache = mkdtempSync(join(tmpdir(), "pycache-"));
process.on("exit", () => rmSync(cache, { recursive: true, maxRetries: 3 }));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
const env = {
  ...process.env,
  PYTHONPATH: [path("../../../tests"), path("../../python")].join(delimiter),
  PYTHONPYCACHEPREFIX: cache,
  PYTHONDONTWRITEBYTECODE: "",
};

/** `ended` gives the exit code and the errors. It never rejects. */
function start(words, signal) {
  const child = spawn("python3", ["-m", "clients.scenarios", ...words], { env, signal });
  const code = once(child, "close").then(([code]) => code, (error) => error.message);
  return { child, ended: Promise.all([code, text(child.stderr)]) };
}

async function succeeds({ ended }) {
  const [code, errors] = await ended;
  assert.equal(code, 0, errors || undefined);
}

/** Declares the scenarios that take this fixture and are, or are not, marked as slow. They share their nodes. */
export function describeScenarios(title, { fixture, slow, concurrency }) {
  const lines = execFileSync("python3", ["-m", "clients.scenarios", "list"], { env, encoding: "utf8" }).trim().split("\n");
  const scenarios = lines.map((line) => line.split(" ")).filter(([taken, , mark]) => taken === fixture && (mark === "slow") === slow);
  assert.ok(scenarios.length > 0, "there are no scenarios");
  const program = path(fixture === "context" ? "user.mjs" : "camera.mjs");

  describe(title, { concurrency }, () => {
    let cluster;
    let served;

    before(async () => {
      cluster = start(["serve", fixture]);
      for await (served of createInterface(cluster.child.stdout)) return;
      await succeeds(cluster);
    });

    // It fails if a node has discarded a message unexpectedly.
    after(async () => {
      cluster.child.stdin.end();
      await succeeds(cluster);
    });

    for (const [, name] of scenarios) {
      it(name, { timeout: 5 * TIMEOUT_MS }, (test) => succeeds(start(["run", served, name, process.execPath, program], test.signal)));
    }
  });
}
