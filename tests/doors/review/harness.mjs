// Three nodes with keys on loopback, and browsers that visit them.
//
// The shape gives cores and drives. The rest is the subject: people sign in with keys, search history, and see nodes fail.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import axe from "axe-core";
import { chromium } from "playwright-core";

export const [program, images, out, executablePath] = process.argv.slice(2);
export const work = await mkdtemp(join(tmpdir(), "review-"));
export const adminKey = join(work, "heliograph-keys/admin.pem");
export const processes = [];
/** What pages did that they must not: errors of scripts, dialogs of the browser, violations of the policy. Also unexpected discards of nodes. */
export const faults = [];

const shape = join(images, "../../tests/shape.py");
/** Only a failing test waits so long. By default a page gets a third of it. */
export const TIMEOUT_MS = 1000 * Number(await readFile(join(images, "../../tests/timeout"), "utf8")) * Number(process.env.HELIO_SLOWDOWN || 1);
const part = () => 2 + Math.floor(Math.random() * 250);
const net = `127.${part()}.${part()}`;
const env = { ...process.env, XDG_CONFIG_HOME: join(work, "config"), HELIO_NODES: [1, 2, 3].map((node) => `${net}.${node}:7400`).join(), HELIO_KEY: adminKey };
const browser = await chromium.launch({ executablePath });

export const baseUrl = (node = 1) => `http://${net}.${node}:7480`;

export async function helio(...words) {
  return (await promisify(execFile)(program, words, { cwd: work, env, maxBuffer: 1 << 28 })).stdout;
}

/** A command that runs until it is killed. */
export function background(...words) {
  const process = spawn(program, words, { cwd: work, env, stdio: ["ignore", "pipe", "ignore"] });
  processes.push(process);
  return process;
}

export function start(node) {
  const pinned = { ...process.env, HELIO_SHAPE: `${process.env.HELIO_SHAPE ?? ""} keys=on nodes=3` };
  const flags = execFileSync(shape, ["flags", node, net], { encoding: "utf8", env: pinned }).trim().split("\n");
  processes[node] = spawn(program, ["node", "--log=error", "--volatile-data", ...flags, `--http=${net}.${node}:7480`], { cwd: work, stdio: ["ignore", "inherit", "pipe"] });
  createInterface({ input: processes[node].stderr }).on("line", (line) => {
    console.error(line);
    if (line.includes("unexpected discard")) faults.push(line);
  });
}

export async function kill(node) {
  const process = processes[node];
  if (process && process.exitCode === null && process.signalCode === null) await Promise.all([once(process, "exit"), process.kill("SIGKILL")]);
}

export async function finish() {
  await browser.close();
  await Promise.all([...processes.keys()].map(kill));
  await rm(work, { recursive: true });
}

/** Waits until `check` stops failing. */
export async function until(check, ms = TIMEOUT_MS / 3) {
  for (const end = Date.now() + ms; ; await sleep(50)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** Makes a client's key. */
export async function key(name, ...rights) {
  await helio("keys", "client", name, ...rights);
  const file = join(work, `${name}.pem`);
  return { file, token: /^Token: (\w+)/m.exec(await readFile(file, "utf8"))[1] };
}

/** Sends files, which are given by their paths, in the order of those. */
export async function send(files, ...flags) {
  await helio("send", await written(files), "-r", ...flags);
}

/** A new folder with these files. */
export async function written(files) {
  const folder = await mkdtemp(join(work, "files-"));
  const folders = new Set(Object.keys(files).map(dirname));
  for (const each of folders) await mkdir(join(folder, each), { recursive: true });
  const entries = Object.entries(files);
  for (let at = 0; at < entries.length; at += 200) await Promise.all(entries.slice(at, at + 200).map(([path, bytes]) => writeFile(join(folder, path), bytes)));
  return folder;
}

/** A page of a browser of its own. */
export async function visit(address, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  context.setDefaultTimeout(TIMEOUT_MS / 3);
  context.on("page", (page) => {
    page.on("pageerror", (error) => faults.push(error.stack));
    page.on("dialog", (dialog) => faults.push(`a dialog of the browser: ${dialog.message()}`));
    // Refusals are logged, too.
    page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load") && faults.push(message.text()));
  });
  const page = await context.newPage();
  await page.goto(address);
  return page;
}

export async function signedIn(file, address = baseUrl(), options = {}) {
  const page = await visit(address, options);
  await page.setInputFiles("input[name=key]", file);
  await page.waitForSelector("#sign-out");
  return page;
}

/** Waits until every tile in view has its image or placeholder, and returns their places. */
export async function inView(page) {
  return until(async () => {
    const tiles = await page.$$eval(".pictures li", (all) => all.flatMap((tile) => {
      const { top, bottom } = tile.getBoundingClientRect();
      const isSeen = top < innerHeight && bottom > document.querySelector(".bar").offsetHeight + 1;
      return isSeen ? [[Number(tile.dataset.place), tile.querySelector(".frame > *") !== null]] : [];
    }));
    assert(tiles.length > 0 && tiles.every(([, isLoaded]) => isLoaded), "tiles are blank");
    return tiles.map(([place]) => place);
  });
}

/** Waits until the viewer shows that image, and may be used. */
export async function viewing(page, name) {
  await page.locator(".viewer:not([aria-busy=true]):has(.sheet > *) h1").getByText(name, { exact: true }).waitFor();
}

export const told = (page, text) => page.locator("#news").getByText(text).waitFor();

/** What the viewer says under that heading. */
export const fact = (page, name) => page.locator(`.viewer dt:text-is("${name}") + dd`).allInnerTexts();

/** The cells of a route's rules and senders. */
export const rows = (page, route) => page.$$eval(`.route[aria-label="${route}"] tbody tr`, (all) => all.map((row) => [...row.cells].map((cell) => cell.innerText)));

/** Checks a page with axe and takes a screenshot, wide and narrow, light and dark. A brief check takes one scheme for each width. */
export async function inspect(page, name, { isBrief = false } = {}) {
  await page.evaluate(axe.source);
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    for (const colorScheme of isBrief ? [width === 390 ? "dark" : "light"] : ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      if (await page.$(".pictures li")) await inView(page);
      assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} pixels`);
      await page.screenshot({ path: join(out, `${name}-${width}-${colorScheme}.png`) });
      const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"] }));
      const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
      assert.deepEqual(serious.map(({ id, nodes }) => `${id}: ${nodes[0].html}`), [], `${name}, ${width} pixels, ${colorScheme}`);
    }
  }
}
