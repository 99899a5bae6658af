// Reviewers label images: side by side, one at a time and many at once.

import assert from "node:assert/strict";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { photograph, photographs } from "./files.mjs";
import { adminKey, baseUrl, fact, helio, inspect, key, send, signedIn, told, until, viewing, work } from "./harness.mjs";

const KEYS = ["verdict=ok", "verdict=scratch", "verdict=dent, severity=2"];
const LABELS = [{ verdict: "ok" }, { verdict: "scratch" }, { verdict: "dent", severity: "2" }];

const lines = async (...words) => (await helio(...words, "--json")).split("\n").filter(Boolean).map((line) => JSON.parse(line));
const leased = (pool, count) => until(async () => assert.equal((await lines("list", pool))[0].pool.leased, count));
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
const close = (...pages) => Promise.all(pages.map((page) => page.context().close()));

/** Waits until the image may be decided. */
async function ready(page, name) {
  await viewing(page, name);
  await page.locator(".review button:enabled").first().waitFor();
}

/** From now on, the page notes each image that its viewer shows. */
function watchViewer(page) {
  return page.evaluate(() => {
    window.shown = new Set();
    new MutationObserver(() => {
      const title = document.querySelector(".viewer h1");
      if (title) window.shown.add(title.textContent);
    }).observe(document.body, { childList: true, subtree: true });
  });
}

/** Presses a key for each image until none is left. Returns the names of those, each with the number of its key. */
async function labelAll(page) {
  const given = [];
  for (;;) {
    await page.locator(".viewer:not([aria-busy=true]) .label-keys button:enabled, .totals").first().waitFor();
    const name = await page.evaluate(() => document.querySelector(".viewer h1")?.textContent);
    if (!name) return given;
    const number = given.length % KEYS.length;
    await page.keyboard.press(`${number + 1}`);
    await told(page, `${name} is sent on`);
    await page.locator(".viewer h1").getByText(name, { exact: true }).waitFor({ state: "detached" });
    given.push([name, number]);
  }
}

/** A lead defines the keys and passes the link on. Two reviewers label 50 images, which a route sorts. */
export async function labels() {
  await helio("register", "inspect", "--pool");
  await helio("register", "labelled", "rework");
  await helio("route", "add", "judged", "--to=labelled");
  await helio("route", "add", "judged", "--label=verdict=scratch", "--to=rework");
  await send(photographs("line", 50), "--to=inspect", "--from=camera-1", "--label=verdict=unsure");
  const keyOf = async (name) => (await key(name, "--receive=inspect", "--send-to=judged", "--send-as=*")).file;
  const lead = await signedIn(await keyOf("jana"), `${baseUrl()}/#/inboxes/inspect/1`);
  await lead.getByText("Labels for the keys").click();
  await lead.fill("textarea[name=keys]", "scratch");
  await click(lead, "Save keys");
  assert.match(await lead.$eval("textarea", (field) => field.validationMessage), /write key=value/);
  await lead.fill("textarea[name=keys]", KEYS.join("\n"));
  await click(lead, "Save keys");
  const { hash } = new URL(await lead.inputValue("input[name=link]"));
  await leased("inspect", 0);

  const pages = { jana: lead, karl: await signedIn(await keyOf("karl"), baseUrl(2)) };
  await lead.goto(`${baseUrl()}/#/inboxes/inspect`);
  await lead.reload();
  for (const page of Object.values(pages)) await page.getByText("50 images").waitFor().then(() => watchViewer(page));
  await Promise.all([lead.getByText("Start reviewing").click(), pages.karl.goto(`${baseUrl(2)}/${hash}`)]);
  await leased("inspect", 2);
  await pages.karl.locator(".label-keys button:enabled").first().waitFor();
  await inspect(pages.karl, "viewer-labels", { isBrief: true });
  const given = await Promise.all(Object.values(pages).map(labelAll));
  assert(given.every((own) => own.length >= 5), "both have had their share");
  const [first, second] = await Promise.all(Object.values(pages).map((page) => page.evaluate(() => [...window.shown])));
  assert.equal(first.length + second.length, 50);
  assert.deepEqual(first.filter((name) => second.includes(name)), [], "no image was shown to both");

  await helio("find", "labelled", "--out=set", "--sidecar=json");
  const sidecars = (await readdir(join(work, "set"))).filter((name) => /IMG.*\.json$/.test(name));
  const exported = await Promise.all(sidecars.map(async (name) => JSON.parse(await readFile(join(work, "set", name)))));
  const expected = Object.keys(pages).flatMap((who, at) => given[at].map(([name, number]) => [`line/${name}`, who, "camera-1", LABELS[number].verdict, LABELS[number].severity]));
  assert.equal(expected.length, 50);
  assert.deepEqual(exported.map(({ path, sender, origin, labels }) => [path, sender, origin, labels.verdict, labels.severity]).sort(), expected.sort());
  assert.equal((await lines("find", "rework")).length, expected.filter((row) => row[3] === "scratch").length);
  await close(...Object.values(pages));
}

/** A reviewer holds the image in view for longer than a lease lasts, and gives it back on every way out. */
export async function holding() {
  await helio("register", "desk", "--pool", "--lease=3s");
  await helio("register", "filed");
  await send(photographs("a", 4), "--to=desk");
  const [lena, mark] = await Promise.all(["lena", "mark"].map(async (name) => signedIn((await key(name, "--receive=desk", "--send-to=filed")).file)));
  await lena.getByText("Start reviewing").click();
  await viewing(lena, "IMG_01.png");
  await mark.getByText("IMG_01.png").click();
  await viewing(mark, "IMG_01.png");
  assert(await mark.getByRole("button", { name: "Done" }).isDisabled());
  await sleep(4000);
  await mark.keyboard.press("v");
  await viewing(mark, "IMG_02.png");
  await lena.keyboard.press("ArrowRight");
  await viewing(lena, "IMG_03.png");
  await mark.keyboard.press("v");
  await leased("desk", 1);
  await lena.keyboard.press("ArrowLeft");
  await ready(lena, "IMG_02.png");
  await lena.keyboard.press("r");
  await told(mark, "lena has set aside IMG_02.png");

  // Typed labels are for one image.
  await ready(lena, "IMG_03.png");
  await lena.keyboard.press("l");
  await lena.keyboard.type("note=<b>1</b>, or 2, side=left\nlnext=1");
  await ready(lena, "IMG_04.jpg");
  assert.equal(await lena.inputValue("#labels"), "next=1", "what is typed ahead stays whole");
  await lena.fill("#labels", "");
  await lena.keyboard.press("Escape");
  await lena.keyboard.press("s");
  await ready(lena, "IMG_01.png");
  assert.deepEqual((await lines("find", "filed")).map(({ labels }) => [labels.note, labels.side]), [["<b>1</b>, or 2", "left"], [undefined, undefined]]);
  await lena.keyboard.press("Escape");
  await leased("desk", 0);
  await lena.getByText("Start reviewing").click();
  await viewing(lena, "IMG_01.png");
  await lena.goto("about:blank");
  await leased("desk", 0);
  assert.equal((await lines("find", "desk", "--place=1"))[0].attempts, 0);

  // The lease of a reviewer who is cut off runs out, and another gets the image.
  await lena.goto(`${baseUrl()}/#/inboxes/desk/1?review`);
  await ready(lena, "IMG_01.png");
  await lena.context().setOffline(true);
  await leased("desk", 0);
  await mark.goto(`${baseUrl()}/#/inboxes/desk/1?review`);
  await viewing(mark, "IMG_01.png");
  await lena.context().setOffline(false);
  await told(lena, "mark is working on IMG_01.png");
  await until(async () => assert(await lena.getByRole("button", { name: "Done" }).isDisabled()));
  await close(lena, mark);
}

/** The page ends while the answer to its request for a lease is on the way. */
export async function leaving() {
  await helio("register", "left", "--pool", "--lease=10m");
  await send(photographs("a", 1), "--to=left");
  const page = await signedIn(adminKey, `${baseUrl()}/#/inboxes/left`);
  await page.evaluate(() => {
    const ask = window.fetch;
    window.fetch = (address, options) => ask(address, options).then((answer) => (options?.method === "PUT" ? new Promise(() => {}) : answer));
  });
  await page.getByText("Start reviewing").click();
  await leased("left", 1);
  await page.goto("about:blank");
  await leased("left", 0);
  await close(page);
}

/** The cluster knows who holds an image, and who has finished or rejected it. */
export async function names() {
  await helio("register", "signed", "--pool");
  await send(photographs("a", 2), "--to=signed");
  const nora = await signedIn((await key("nora", "--receive=signed")).file, `${baseUrl()}/#/inboxes/signed/1?review`);
  await ready(nora, "IMG_01.png");
  const other = await signedIn(adminKey, `${baseUrl()}/#/inboxes/signed/1`);
  await until(async () => assert.deepEqual(await fact(other, "Held by"), ["nora"]));
  await nora.keyboard.press("d");
  await told(other, "nora has decided IMG_01.png");
  assert.deepEqual(await fact(other, "Finished by"), ["nora"]);
  await ready(nora, "IMG_02.png");
  await nora.keyboard.press("r");
  await nora.getByText("IMG_02.png", { exact: true }).and(nora.locator(".name")).click();
  await until(async () => assert.deepEqual(await fact(nora, "Set aside by"), ["nora"]));
  await nora.goto(`${baseUrl()}/#/inboxes/signed?state=received`);
  await nora.getByText("Finished by nora").waitFor();
  await close(nora, other);
}

/** The images of one camera are found after two workers, counted, and decided together. */
export async function bulk() {
  await helio("register", "first", "second", "heap", "--pool");
  await helio("register", "kept");
  await helio("route", "add", "picky", "--path=*.png", "--to=kept");
  await send(photographs("left", 6), "--to=first", "--from=camera-1");
  await send(photographs("right", 5), "--to=first", "--from=camera-2");
  for (const [pool, next] of [["first", "second"], ["second", "heap"]]) await helio("work", pool, "--jobs=1", "--pass-on", `--result-to=${next}`, "--", "true");
  const { file } = await key("olga", "--receive=heap", "--send-to=picky");
  const page = await signedIn(file, `${baseUrl()}/#/inboxes/heap?key=verdict=ok`);
  await page.getByText("11 images").waitFor();
  const searching = new Promise((hold) => void page.route(/origin=.*limit=|limit=.*origin=/, hold, { times: 1 }));
  await page.fill("input[name=origin]", "camera-1");
  await page.keyboard.press("Enter");
  await page.locator(".loading").waitFor();
  await (await searching).continue();
  await page.getByText("6 matches").waitFor();

  // Its key may not read the input, so the image has the viewer to itself.
  const secondTab = await signedIn(file, `${baseUrl()}/#/inboxes/heap/1`);
  await viewing(secondTab, "IMG_01.png");
  await click(page, "Select all");
  await inspect(page, "gallery-selected", { isBrief: true });
  assert.equal(await secondTab.locator(".pane").count(), 1);
  await click(page, "Decide 6 selected");
  await inspect(page, "bulk", { isBrief: true });
  await secondTab.keyboard.press("v");
  await leased("heap", 1);
  await page.keyboard.press("1");
  await page.locator("dialog").getByText(/Decided 2 images.*first: 1.*cannot be routed/).waitFor();
  assert.deepEqual((await lines("find", "kept")).map(({ from, labels }) => [from, labels.verdict]), [["olga", "ok"], ["olga", "ok"]]);
  await page.fill("input[name=reason]", "blurred");
  await page.keyboard.press("Enter");
  await told(page, "Decided 3 images.");
  await until(async () => assert.equal(await page.getByText("set aside by olga: blurred").count(), 3));
  await page.check("[data-place='4'] .pick");
  await page.click("[data-place='5'] .pick", { modifiers: ["Shift"] });
  await click(page, "Decide 2 selected");
  await page.getByText("Your decision overrules that").waitFor();
  await page.keyboard.press("d");
  await told(page, "Decided 2 images.");
  await page.getByText("2 matches").waitFor();
  await close(page, secondTab);
}

/** A label goes inside the seal, also for a receiver with the same key. */
export async function sealedLabels() {
  await helio("register", "ward", "--pool", "--seal");
  await helio("register", "records", "--seal", "--seal-key=config/heliograph/ward.seal-key");
  await send({ "scan.jpg": photograph("retina.jpg") }, "--to=ward", "--label=bed=4");
  const page = await signedIn(adminKey, `${baseUrl()}/#/inboxes/ward/1?to=records&key=finding=none`);
  await page.setInputFiles(".key input", join(work, "config/heliograph/ward.seal-key"));
  await ready(page, "scan.jpg");
  await page.fill("input[name=reviewer]", "paul");
  await page.keyboard.press("Enter");
  await page.keyboard.press("1");
  await told(page, "is sent on");
  // That result has bytes of its own. It is withdrawn, and made again.
  await page.locator(".title").getByRole("button", { name: "Undo" }).click();
  await page.click("[data-place='2'] a");
  await ready(page, "scan.jpg");
  await page.keyboard.press("1");
  await told(page, "is sent on");
  assert.equal((await lines("find", "records")).length, 1);
  assert.doesNotMatch(await helio("list", "records", "--json"), /finding/);
  await helio("inbox", "records", "--out=records", "--sidecar=json", "--seal-key=config/heliograph/ward.seal-key");
  const sidecar = (await readdir(join(work, "records"))).find((name) => /scan.*\.json$/.test(name));
  const { sender, labels } = JSON.parse(await readFile(join(work, "records", sidecar)));
  assert.deepEqual([sender, labels.bed, labels.finding], ["paul", "4", "none"]);
  await close(page);
}
