// Reviewers decide images.

import assert from "node:assert/strict";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { photographs } from "./files.mjs";
import { adminKey, baseUrl, helio, inView, inspect, key, send, signedIn, told, until, viewing, work } from "./harness.mjs";

const lines = async (...words) => (await helio(...words, "--json")).split("\n").filter(Boolean).map((line) => JSON.parse(line));
const names = (files) => Object.keys(files).map((path) => path.split("/").pop());

async function listed(name, token) {
  return (await (await fetch(`${baseUrl()}/v1/inboxes/${name}`, { headers: { Authorization: `Bearer ${token}` } })).json()).images;
}

/** Reloads the page, which then hears late that its address has changed. What it does meanwhile must not write the old one back. */
async function delayNextMove(page) {
  await page.addInitScript(() => addEventListener("hashchange", (event) => {
    if (!event.isTrusted || !sessionStorage.getItem("delay")) return;
    sessionStorage.removeItem("delay");
    event.stopImmediatePropagation();
    setTimeout(() => dispatchEvent(new Event("hashchange")), 2500);
  }));
  await page.evaluate(() => sessionStorage.setItem("delay", "yes"));
  await page.reload();
}

/**
 * One reviewer filters, steps through ten images by keyboard and decides them. The console deletes an image only after
 * the user has agreed.
 */
export async function review() {
  await helio("register", "review", "--pool");
  await helio("register", "approved");
  const files = photographs("day-2", 10);
  await send(photographs("day-1", 7), "--to=review", "--from=camera-1", "--label=line=3");
  await send(files, "--to=review", "--from=camera-2", "--label=line=3");
  await send(photographs("day-2", 5), "--to=review", "--from=camera-2", "--label=line=4");
  const page = await signedIn((await key("anna", "--receive=review", "--send-to=approved")).file);
  await page.getByText("22 images").waitFor();
  await inspect(page, "gallery-pool");
  const shows = (count) => until(async () => assert.equal(await page.locator(".pictures li").count(), count));
  const filter = async (name, text, count) => {
    await page.fill(`input[name=${name}]`, text);
    await page.press(`input[name=${name}]`, "Enter");
    await shows(count);
  };
  await filter("path", "DAY-1/", 7);
  await filter("path", "", 22);
  await filter("from", "camera-2", 15);
  await page.fill("input[name=label]", "scratch");
  await page.keyboard.press("Enter");
  await page.getByRole("alert").getByText("such as verdict=scratch").waitFor();
  await page.getByText("Start reviewing").click();
  await told(page, "press “Filter” first");
  await inspect(page, "bare-word", { isBrief: true });
  await filter("label", "line=3", 10);
  await page.press(".pictures a", "Enter");
  const all = names(files);
  await viewing(page, all[0]);
  await inspect(page, "viewer-pool");
  for (const [arrow, end] of [["ArrowRight", all[9]], ["ArrowLeft", all[0]]]) {
    for (let step = 0; step < 9; step++) await page.keyboard.press(arrow);
    await viewing(page, end);
  }
  for (const [at, letter] of [..."sssrdssrss"].entries()) {
    await viewing(page, all[at]);
    await page.keyboard.press(letter);
    await told(page, `${all[at]} is`);
  }
  await shows(2);
  await helio("inbox", "approved", "--out=approved", "--keep-paths");
  const arrived = (await readdir(join(work, "approved/day-2"))).sort();
  assert.deepEqual(arrived, [0, 1, 2, 5, 6, 8, 9].map((at) => all[at]));
  for (const name of arrived) assert(files[`day-2/${name}`].equals(await readFile(join(work, "approved/day-2", name))));
  assert.equal((await lines("list", "approved"))[0].received_upto, 7, "each result came once");

  await page.click("text=Clear");
  await shows(14);
  await delayNextMove(page);
  await shows(14);
  await page.selectOption("select[name=state]", "failed");
  await shows(2);
  await page.click(".pictures a");
  await page.locator(".details").getByText("set aside by anna").waitFor();
  await viewing(page, all[3]);
  await page.keyboard.press("t");
  await viewing(page, all[7]);
  await page.keyboard.press("d");
  await page.getByText("has failed. Overrule that?").waitFor();
  await page.keyboard.press("Escape");
  await viewing(page, all[7]);
  await page.keyboard.press("Delete");
  await inspect(page, "question");
  await page.keyboard.press("Enter");
  await viewing(page, all[7]);
  assert.equal((await lines("list", "review"))[0].pool.failed, 1, "the question was answered with no");
  await delayNextMove(page);
  await viewing(page, all[7]);
  await page.keyboard.press("Delete");
  await page.click("dialog .danger");
  await page.getByText("No image fits").waitFor();
  await page.getByText("13 images").waitFor();
  await page.context().close();
}

/**
 * Two reviewers at two nodes see the same image, and decide it at the same moment or one after the other. The console
 * decides an image only if nobody else has.
 */
export async function rivals() {
  await helio("register", "shared", "--pool");
  await helio("register", "passed");
  const cases = ["ss", "sd", "dd", "rd", "rs", "rr"].flatMap((letters) => [[letters, true], [letters, false]]);
  cases.push([["r", "Delete"], false], [["s", "Delete"], false]);
  const files = photographs("a", cases.length + 1);
  await send(files, "--to=shared");
  const keys = [await key("ben", "--receive=shared", "--receive=passed", "--send-to=passed"), await key("cleo", "--receive=shared", "--send-to=passed")];
  const pages = await Promise.all(keys.map(({ file }, at) => signedIn(file, baseUrl(at + 1))));
  const sent = [];
  const open = async (page, at) => {
    const { origin } = new URL(page.url());
    // Otherwise it would go on to the next image, and hold that.
    await page.goto(`${origin}/livez`);
    await page.unroute(/(search|history)\?/);
    await page.goto(`${origin}/#/inboxes/shared/${at + 1}`);
    await viewing(page, names(files)[at]);
    // The page does not learn in time what the other one does.
    await page.route(/(search|history)\?/, () => {});
  };
  for (const [at, [letters, isAtOnce]] of cases.entries()) {
    const name = names(files)[at];
    for (const page of pages) await open(page, at);
    const decide = async (who) => {
      await pages[who].keyboard.press(letters[who]);
      if (letters[who] === "Delete") await pages[who].click("dialog .danger");
      return (await pages[who].waitForSelector("#news:not(:empty)")).textContent();
    };
    const outcomes = isAtOnce ? await Promise.all([decide(0), decide(1)]) : [await decide(0), await decide(1)];
    assert.equal(outcomes.filter((text) => text.startsWith(name)).length, 1, `${letters}: ${outcomes}`);
    assert.equal(outcomes.filter((text) => text.startsWith("Nothing was changed")).length, 1, `${letters}: ${outcomes}`);
    if (outcomes.some((text) => text.includes("sent on"))) sent.push(name);
    const left = (await listed("shared", keys[0].token)).find((image) => image.name === name);
    assert.equal(left?.work.stage, outcomes.some((text) => text.includes("set aside")) ? "failed" : undefined);
  }
  // One rejects while the other's request to delete is on its way.
  const [deleter, rejecter] = pages;
  await Promise.all(pages.map((page) => open(page, cases.length)));
  const held = new Promise((hold) => void deleter.route(/\/images\/\d+\?/, hold));
  await deleter.keyboard.press("Delete");
  await deleter.click("dialog .danger");
  const request = await held;
  await rejecter.keyboard.press("r");
  await told(rejecter, "ben is working on");
  await request.continue();
  await told(deleter, "is deleted");
  assert.deepEqual((await listed("passed", keys[0].token)).map((image) => image.name), sent);
  await Promise.all(pages.map((page) => page.context().close()));
}

/** Sealed images are opened and sealed again in the browser, and never go on unsealed. */
export async function sealed() {
  await helio("register", "secret", "--pool", "--seal");
  await helio("register", "vault", "--seal");
  await helio("register", "open", "--pool");
  const files = photographs("ward-7", 2);
  await send(files, "--to=secret", "--from=scanner", "--label=bed=4");
  await send(photographs("plain", 1), "--to=open");
  const page = await signedIn(adminKey, `${baseUrl()}/#/inboxes/secret`);
  await page.getByText("Sealed", { exact: true }).first().waitFor();
  await inspect(page, "gallery-sealed");
  await page.setInputFiles(".key input", join(work, "config/heliograph/secret.seal-key"));
  await page.getByText("IMG_01.png").click();
  const sendOn = async (to, outcome) => {
    await viewing(page, "IMG_01.png");
    await page.fill("input[name=to]", to);
    await page.keyboard.press("Enter");
    await told(page, outcome);
  };
  await sendOn("open", "the cluster could read it");
  await sendOn("vault", "is sent on");
  await viewing(page, "IMG_02.png");
  await page.reload();
  await page.goto(`${baseUrl()}/#/inboxes/open/1`);
  await sendOn("nobody", "nobody");
  assert.deepEqual((await lines("list", "open"))[0].pool.leased, 0, "an image that was not sent is given back");
  await sendOn("vault", "is sent on");
  const token = await page.evaluate(() => localStorage.getItem("token"));
  assert.doesNotMatch(JSON.stringify(await listed("vault", token)), /IMG|ward|bed|plain/);
  await page.goto(`${baseUrl()}/#/inboxes/vault`);
  await page.setInputFiles(".key input", join(work, "config/heliograph/vault.seal-key"));
  await page.getByText("scanner via console").waitFor();
  await helio("inbox", "vault", "--out=vault", "--keep-paths");
  for (const folder of ["ward-7", "plain"]) assert(files["ward-7/IMG_01.png"].equals(await readFile(join(work, "vault", folder, "IMG_01.png"))));

  // For a receiver with the same key, it is forwarded as it is.
  await helio("register", "twin", "--seal", "--seal-key=config/heliograph/secret.seal-key");
  await page.goto(`${baseUrl()}/#/inboxes/secret/2`);
  await viewing(page, "IMG_02.png");
  const [{ checksum }] = await listed("secret", token);
  await page.fill("input[name=to]", "twin");
  await page.keyboard.press("Enter");
  await told(page, "is sent on to twin");
  assert.equal((await listed("twin", token))[0].checksum, checksum);
  await page.context().close();
}

/** On a phone: swiping, zooming, and "received up to here". Another page follows arrivals and removals. */
export async function ordered() {
  await helio("register", "studio");
  const { file } = await key("dora", "--receive=studio");
  const watcher = await signedIn(file, baseUrl(2));
  await watcher.getByText("No image waits here").waitFor();
  await send(photographs("shoot", 6), "--to=studio", "--label=take=1");
  await until(async () => assert.deepEqual(await inView(watcher), [6, 5, 4, 3, 2, 1]));
  const page = await signedIn(file, baseUrl(), { viewport: { width: 390, height: 800 }, hasTouch: true });
  await page.getByText("IMG_05.jpg").tap();
  await viewing(page, "IMG_05.jpg");
  const devtools = await page.context().newCDPSession(page);
  const touch = async (...moments) => {
    for (const [at, fingers] of [...moments, []].entries()) {
      const type = at === 0 ? "touchStart" : fingers.length ? "touchMove" : "touchEnd";
      await devtools.send("Input.dispatchTouchEvent", { type, touchPoints: fingers.map((x, id) => ({ x, y: 300, id })) });
    }
  };
  await touch([300], [200], [100]);
  await viewing(page, "IMG_04.jpg");
  await touch([100], [200], [300]);
  await viewing(page, "IMG_05.jpg");
  const width = async () => (await page.locator(".sheet").boundingBox()).width;
  const whole = await width();
  await touch([170, 220], [120, 270], [70, 320]);
  assert(await width() > 2 * whole, "two fingers zoom");
  await touch([300], [200], [100]);
  await viewing(page, "IMG_05.jpg");
  // Chromium may make no click of a tap that follows a quick pan sooner than a hand could.
  await sleep(1000);
  await page.getByLabel("Next").tap();
  await viewing(page, "IMG_04.jpg");
  assert.equal(await width(), whole);
  await inspect(page, "viewer-ordered");
  await page.getByText("Received up to here").tap();
  await page.getByText("and the 3 images before it").waitFor();
  await page.tap("dialog .danger");
  await viewing(page, "IMG_05.jpg");
  await until(async () => assert.deepEqual(await inView(watcher), [6, 5]));
  await Promise.all([page, watcher].map((each) => each.context().close()));
}

/**
 * A proxy answers in the gateway's place, and a name is registered anew while its image is shown. The console
 * acknowledges only in the inbox that it showed, and says "accepted" only on the gateway's own answer.
 */
export async function unproven() {
  await helio("register", "proof");
  const { file } = await key("egon", "--receive=proof", "--send-to=proof");
  await send(photographs("former", 1), "--to=proof");
  const page = await signedIn(file, baseUrl());
  await page.route("**/v1/uploads/**", (route) => (route.request().method() === "PATCH" ? route.fulfill({ body: "Sign in" }) : route.continue()));
  const outcome = await page.evaluate(async () => {
    const { uploadInPieces } = await import(new URL("pieces.js", document.querySelector("script[src]").src));
    return uploadInPieces(new File(["cat"], "cat.png"), [], "egon", "proof", "one", () => {});
  });
  assert.match(outcome.text ?? "accepted", /not sent/);
  // A gateway that would drop the label lacks this route.
  await page.route(/images\/described/, (route) => route.fulfill({ status: 404, json: { detail: "there is nothing here" } }));
  await page.goto(`${baseUrl()}/#/send`);
  await page.fill("input[name=to]", "proof");
  await page.fill("textarea[name=labels]", "line=3");
  await page.setInputFiles(".drop input", { name: "cat.png", mimeType: "image/png", buffer: Buffer.from("cat") });
  await page.locator(".sent .bad", { hasText: "upgrade the cluster to 0.7.0 or newer" }).waitFor();

  await page.goto(`${baseUrl()}/#/inboxes/proof/1`);
  await page.getByText("Received up to here").click();
  await page.locator("dialog .danger").waitFor();
  await helio("unregister", "proof", "--yes");
  await helio("register", "proof");
  await send(photographs("later", 1), "--to=proof");
  await page.click("dialog .danger");
  await page.getByText("another inbox").first().waitFor();
  assert.equal((await lines("list", "proof"))[0].images, 1);
  await page.context().close();
}
