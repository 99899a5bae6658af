// Signing in and out, the page of the cluster, and the demo.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { photographs } from "./files.mjs";
import { TIMEOUT_MS, adminKey, background, baseUrl, helio, inView, inspect, key, kill, program, send, signedIn, start, until, visit, work } from "./harness.mjs";

const heading = (page, text) => page.locator("h1").getByText(text, { exact: true }).waitFor();
const summary = (page, text) => page.locator("#summary").getByText(text).first().waitFor();
const statusFor = async (token) => (await fetch(`${baseUrl()}/v1/rights`, { headers: { Authorization: `Bearer ${token}` } })).status;

export async function keys() {
  await helio("register", "one", "two");
  const page = await visit(baseUrl());
  await heading(page, "Sign in");
  const posted = [];
  page.on("request", (request) => request.method() === "POST" && posted.push(request.url()));
  const refused = (text) => page.getByRole("alert").getByText(text).waitFor();
  const type = async (text) => {
    await page.fill("input[name=token]", text);
    await page.keyboard.press("Enter");
  };
  const signOut = async () => {
    await page.click("#sign-out");
    await heading(page, "Sign in");
  };
  await type("abc");
  await refused("has no token");
  await type("0".repeat(64));
  await refused("does not know the key");
  await page.setInputFiles("input[name=key]", join(work, "heliograph-keys/authority.pem"));
  await refused("must stay offline");
  const unmarked = Buffer.from(`Token: ${"0".repeat(64)}\r\n`, "utf16le");
  await page.setInputFiles("input[name=key]", { name: "key", mimeType: "text/plain", buffer: unmarked });
  await refused("without a byte order mark: save it as UTF-8");
  await inspect(page, "sign-in");

  // Each key lands on what it allows. This file is as Notepad saves it.
  const reader = await key("reader", "--receive=one");
  const buffer = Buffer.from(`\ufeff${(await readFile(reader.file, "utf8")).replaceAll("\n", "\r\n")}`, "utf16le");
  await page.setInputFiles("input[name=key]", { name: "key", mimeType: "text/plain", buffer });
  await heading(page, "one");
  assert(await page.locator("#to-send").isHidden());
  const tab = await page.context().newPage();
  await tab.goto(`${baseUrl()}/#/inboxes`);
  await tab.getByRole("link", { name: "one" }).click();
  await heading(tab, "one");
  await signOut();
  await heading(tab, "Sign in");
  await tab.close();
  assert.equal(await statusFor(reader.token), 200, "signing out does not revoke a client's own key");
  await type(` ${(await key("camera", "--send-to=one")).token.toUpperCase()} `);
  await heading(page, "Send");
  assert.equal(await page.inputValue("input[name=from]"), "camera");
  await inspect(page, "send");
  await helio("keys", "revoke", "camera");
  await refused("was revoked");
  assert.deepEqual(posted, [], "no key file has left the browser");

  await page.setInputFiles("input[name=key]", join(work, "heliograph-keys/node-1.pem"));
  await refused("only administrators");
  await page.goto(baseUrl());
  await page.setInputFiles("input[name=key]", adminKey);
  await summary(page, "Healthy");
  const token = await page.evaluate(() => localStorage.getItem("token"));
  await signOut();
  await until(async () => assert.equal(await statusFor(token), 403));
  await page.goto((await helio("console", `--url=${baseUrl()}/`)).trim());
  await summary(page, "Healthy");
  assert.equal(page.url(), `${baseUrl()}/#/`);

  const own = background("console");
  const link = `${await once(own.stdout, "data")}`.trim();
  await page.goto(link);
  await page.getByRole("link", { name: "two" }).click();
  await heading(page, "two");
  const linked = await page.evaluate(() => localStorage.getItem("token"));
  assert.equal(await statusFor(linked), 200);
  await Promise.all([once(own, "exit"), own.kill("SIGINT")]);
  assert.equal(own.exitCode, 0);
  await until(async () => assert.equal(await statusFor(linked), 403));
  await page.goto(`${baseUrl()}/${new URL(link).hash}`);
  await refused("used before");
  await page.context().close();
}

export async function health() {
  await helio("register", "followed");
  await helio("register", "stuck", "--max-images=12");
  await helio("register", "brief", "--ttl=1s");
  await helio("register", "detect", "--pool");
  const page = await signedIn(adminKey, `${baseUrl()}/#/`);
  await summary(page, "Healthy");
  await helio("register", "tracker", "--pool", "--order-by=origin", "--when-failed=stop-key");
  await send(photographs("a", 12), "--to=stuck,detect,brief,tracker");
  await helio("work", "tracker", "--", "sh", "-c", "exit 65").catch(() => {});
  await helio("work", "detect", "--", "sh", "-c", "exit 65").catch(() => {});
  const others = [["inbox", "followed", "--follow", "--out=followed"], ["work", "detect", "--follow", "--jobs=2", "--", "true"]];
  const clients = others.map((words) => background(...words));
  await until(async () => assert.equal(await page.locator("figure").getByText(/peak \d/).count(), 3));
  await page.click("#to-inboxes");
  const row = (name) => page.locator("tr", { has: page.getByText(name, { exact: true }) }).locator("td").allTextContents();
  await until(async () => assert.match(`${await row("detect")};${await row("followed")}`, /^pool, 12,.*,\d+ s,12,0,2 workers;ordered, 0,0 B,–,–,0,1$/));
  assert.equal((await row("stuck"))[1], "full 12");
  assert.match(await helio("list", "stuck"), / full; /);
  await inspect(page, "inboxes");
  clients.forEach((client) => client.kill("SIGKILL"));
  await page.click("#pulse");
  const needs = ["stuck is full", "detect has 12 failed images", "brief: 12 images expired", "tracker has 1 stopped key, with 11 images behind"];
  for (const text of needs) await page.locator("#attention").getByText(text).waitFor();
  await inspect(page, "cluster");

  const turns = async (text, cause) => {
    const began = Date.now();
    await cause();
    await summary(page, text);
    console.log(`the summary says "${text}" after ${Date.now() - began} ms`);
    assert(Date.now() - began < 3000);
  };
  const held = JSON.parse(await helio("status", "--json")).nodes[2].images;
  await turns("n3", () => kill(3));
  await summary(page, "Degraded");
  await summary(page, "add a node before you remove this one");
  const down = JSON.parse(await helio("status", "--json")).copies_down;
  assert(down > 0 && down <= held, `${down} of ${held}`);
  await page.locator(".facts div", { hasText: "node that is down" }).getByText(down.toLocaleString("en"), { exact: true }).waitFor();
  assert.match(await helio("status"), /of them with a copy on a node that is down[^]*^degraded: n3 is down/m);
  const headers = { Authorization: `Bearer ${await page.evaluate(() => localStorage.getItem("token"))}` };
  assert((await (await fetch(`${baseUrl()}/metrics`, { headers })).text()).includes(`heliograph_images_with_copy_down ${down}\n`));
  await inspect(page, "cluster-degraded");
  await turns("Stopped", () => kill(2));
  await inspect(page, "cluster-stopped");
  await turns("Unknown", () => kill(1));
  [1, 2, 3].forEach(start);
  await summary(page, "Healthy");
  await summary(page, "survives the loss of any 1 node.");
  for (const [node, zone] of [[1, "north"], [2, "north"], [3, "south"]]) await helio("cluster", "set", `--node=${node}`, `--zone=${zone}`);
  await summary(page, 'the zone "north" would stop the cluster');
  await inspect(page, "cluster-zones");
  await page.context().close();
}

export async function demo() {
  await Promise.all([1, 2, 3].map(kill));
  const before = await readdir(work);
  const running = spawn(program, ["demo", "--stay", `--dir=${work}`], { stdio: ["ignore", "ignore", "pipe"] });
  let said = "";
  running.stderr.on("data", (text) => (said += text));
  try {
    const page = await visit(await until(() => /Open (\S+)/.exec(said)[1], TIMEOUT_MS));
    await page.getByText(/^[2-9]\d images/).waitFor();
    await inView(page);
    await page.click(".pictures a");
    await page.waitForSelector(".sheet img");
    await page.fill("input[name=to]", "approved");
    await page.keyboard.press("Enter");
    await page.locator("#news").getByText("is sent on").waitFor();
    await page.click("#pulse");
    await page.locator("tr", { hasText: "detect" }).locator("a.bad").waitFor();
    process.kill(Number(/kill -9 (\d+)/.exec(said)[1]), "SIGKILL");
    await summary(page, "Degraded");
    await page.context().close();
  } finally {
    await Promise.all([once(running, "exit"), running.kill("SIGINT")]);
  }
  assert.equal(running.exitCode, 0, said);
  assert.deepEqual(await readdir(work), before, "the demo leaves nothing behind");
}
