// Galleries of very many images, of deep images, and of files that are no good.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { photograph, photographs, png, ramps, treacherous, turnedTiff } from "./files.mjs";
import { baseUrl, helio, inView, inspect, key, processes, send, signedIn, until, viewing, visit, written } from "./harness.mjs";

const CROWD = 100_000;

export async function crowd() {
  await helio("cluster", "set", `--inbox-images-max=${2 * CROWD}`);
  await helio("register", "archive");
  await helio("register", "pile", "--pool");
  const dot = png(4, 3);
  const filling = Object.fromEntries(Array.from({ length: (CROWD - 120) / 10 }, (_, at) => [`b/${at}.png`, dot]));
  await send(photographs("first", 60), "--to=archive,pile", "--label=roll=1");
  const folder = await written(filling);
  for (let time = 0; time < 10; time++) await helio("send", folder, "-r", "--to=archive,pile");
  await send(photographs("last", 60), "--to=archive,pile");
  const { token } = await key("emil", "--receive=archive", "--receive=pile");
  const page = await visit("about:blank", { viewport: { width: 1920, height: 1080 } });
  await page.addInitScript((token) => localStorage.setItem("token", token), token);
  const devtools = await page.context().newCDPSession(page);
  let transferred = 0;
  devtools.on("Network.loadingFinished", ({ encodedDataLength }) => (transferred += encodedDataLength));
  await devtools.send("Network.enable");
  await page.goto(`${baseUrl()}/#/inboxes/archive`);
  await page.getByText("100,000 images").waitFor();
  assert.equal((await inView(page))[0], CROWD);
  await sleep(2000);
  console.log(`the first screen of ${CROWD} images transfers ${Math.round(transferred / 1000)} kB`);
  assert(transferred < 1_000_000);
  await inspect(page, "gallery-ordered");

  // Scrolling skips no image and shows none twice, while tiles come and go.
  let before = await inView(page);
  for (const direction of [...Array(20).fill(1), ...Array(8).fill(-1)]) {
    await page.evaluate((pixels) => scrollBy(0, pixels), direction * 600);
    await sleep(100);
    const now = await inView(page);
    assert(now.every((place, at) => place === now[0] - at) && now.some((place) => before.includes(place)), `${before} and then ${now}`);
    assert(direction * (before[0] - now[0]) > 0, `stuck at ${now[0]}`);
    before = now;
  }
  assert(await page.locator(".pictures li").count() < 250);
  await send(photographs("late", 7), "--to=archive");
  await page.getByText("100,007 images").waitFor();
  assert.deepEqual(await inView(page), before, "arrivals move nothing that is in view");
  await page.click(`[data-place="${before[8]}"] a`);
  await page.waitForSelector(".sheet img");
  await page.keyboard.press("ArrowRight");
  await page.waitForURL(new RegExp(`/${before[9]}\\?`));
  await page.getByText(`${CROWD + 8 - before[9]} of 100,007`).waitFor();
  await page.goBack();
  assert.equal((await inView(page))[0], before[0], "the place survives going back");
  await page.reload();
  assert.equal((await inView(page))[0], before[0]);
  await page.setViewportSize({ width: 390, height: 800 });
  await until(async () => assert.equal((await inView(page))[0], before[0], "the place survives turning a phone"));

  await page.press(".bar input", "End");
  await until(async () => assert.equal((await inView(page)).at(-1), 1));
  await page.goto(`${baseUrl()}/#/inboxes/archive?label=roll=1`);
  await until(async () => assert.equal((await inView(page))[0], 60));

  // The newest image of a pool is decided, although all others lie before it.
  await page.goto(`${baseUrl()}/#/inboxes/pile/${CROWD}?order=newest`);
  await viewing(page, "IMG_60.jpg");
  await page.keyboard.press("d");
  await viewing(page, "IMG_59.jpg");
  await page.keyboard.press("Escape");
  await page.getByText("99,999 images").waitFor();
  await page.context().close();
}

/** Deep images look the same at every size, also if the first request for each size fails. */
export async function deep() {
  await helio("register", "sensor", "--pool");
  await send(ramps(2400, 60), "--to=sensor");
  const page = await visit(baseUrl());
  for (const [size, status] of [["small", 429], ["large", 404], ["full", 503]]) {
    await page.route(new RegExp(`size=${size}`), (route) => route.fulfill({ status }), { times: 1 });
  }
  await page.setInputFiles("input[name=key]", (await key("hanna", "--receive=sensor")).file);
  const showsRamp = (selector, width) => until(async () => {
    const seen = await page.$eval(selector, (image) => {
      const canvas = new OffscreenCanvas(100, 1).getContext("2d");
      canvas.drawImage(image, 0, 0, 100, 1);
      return [image.naturalWidth, ...[10, 50, 90].map((x) => Math.round(canvas.getImageData(x, 0, 1, 1).data[0] / 25.5))];
    });
    assert.deepEqual(seen, [width, 1, 5, 9]);
  });
  for (const place of [1, 2]) await showsRamp(`[data-place="${place}"] img`, 320);
  await page.click(".pictures a");
  for (const name of ["a.png", "b.pgm"]) {
    await viewing(page, name);
    await showsRamp(".sheet img", 2048);
    await page.keyboard.press("+");
    await showsRamp(".sheet img", 2400);
    await page.keyboard.press("ArrowRight");
  }
  await page.context().close();
}

/** Zooming changes nothing but the sharpness, also where a browser would show the file in its own way. */
export async function zoom() {
  await helio("register", "lens");
  const files = treacherous();
  await send(files, "--to=lens");
  const page = await signedIn((await key("ivo", "--receive=lens")).file, `${baseUrl()}/#/inboxes/lens/1?order=oldest`);
  const colours = async () => page.evaluate(async (bytes) => {
    const canvas = new OffscreenCanvas(6, 6).getContext("2d");
    canvas.drawImage(await createImageBitmap(new Blob([new Uint8Array(bytes)]), { resizeWidth: 6, resizeHeight: 6, resizeQuality: "high" }), 0, 0);
    return [...canvas.getImageData(0, 0, 6, 6).data];
  }, [...await page.locator(".stage").screenshot()]);
  for (const name of Object.keys(files)) {
    await viewing(page, name);
    const preview = await page.$(".sheet img");
    const before = await colours();
    await page.keyboard.press("+");
    await page.waitForFunction((image) => !image.isConnected, preview);
    await page.keyboard.press("-");
    const after = await colours();
    assert(before.every((value, at) => Math.abs(value - after[at]) <= 6), `${name}: ${before} and then ${after}`);
    await page.keyboard.press("ArrowRight");
  }
  await page.context().close();
}

export async function hostile() {
  await helio("register", "junk", "--pool");
  const [jpeg, markup] = [photograph("retina.jpg"), `<img src=x onerror=alert(1)>"'&amp;`];
  const bad = {
    "1 billion.png": png(32_768, 32_768, 1),
    "2 cut.jpg": jpeg.subarray(0, jpeg.length / 2),
    "3 cut.png": photograph("coffee.png").subarray(0, 99_000),
    "4 text.jpg": "this is no picture",
    "5 page.png": "<svg xmlns='http://www.w3.org/2000/svg' onload='alert(1)'/>",
    "6 cut.tiff": turnedTiff().subarray(0, 500),
  };
  const good = { "7 scan.tiff": turnedTiff(), "8 really a JPEG.png": jpeg, "9 huge.png": png(11_000, 11_000), [`<b>${markup}/${markup}.jpg`]: jpeg };
  await send({ ...bad, ...good }, "--to=junk", `--label=note=${markup}`);
  const { file, token } = await key("fritz", "--receive=junk");
  const thumbnail = (place, given = token) => fetch(`${baseUrl(3)}/v1/inboxes/junk/${place}/thumbnail`, { headers: { Authorization: `Bearer ${given}` } });
  const memory = async () => Number(/VmRSS:\s*(\d+)/.exec(await readFile(`/proc/${processes[3].pid}/status`, "utf8"))[1]) / 1024;
  assert.equal((await thumbnail(8)).status, 200);
  assert.equal((await thumbnail(8, (await key("gus")).token)).status, 403, "a known thumbnail is not for everybody");
  const before = await memory();
  let [most, slowest] = [before, 0];
  const sampling = setInterval(async () => (most = Math.max(most, await memory())), 5);
  try {
    for (const [at, name] of Object.keys(bad).entries()) {
      const began = Date.now();
      assert.equal((await thumbnail(at + 1)).status, 422, name);
      slowest = Math.max(slowest, Date.now() - began);
    }
    assert.equal((await thumbnail(9)).status, 200);
  } finally {
    clearInterval(sampling);
  }
  console.log(`bad files are refused within ${slowest} ms; the node grew by ${Math.round(most - before)} MiB`);
  assert(slowest < 1000 && most - before < 32);

  const page = await signedIn(file, baseUrl(3));
  await page.setViewportSize({ width: 1280, height: 1200 });
  await inView(page);
  const frames = await page.$$eval(".frame > *", (all) => all.map((each) => each.naturalWidth ? `${each.naturalWidth}x${each.naturalHeight}` : each.firstChild.textContent));
  assert.deepEqual(frames, [...Array(6).fill("No preview"), "30x60", "320x320", "320x320", "320x320"]);
  await inspect(page, "gallery-junk");
  await page.getByText(`${markup}.jpg`).click();
  await viewing(page, `${markup}.jpg`);
  await page.fill("input[name=reason]", markup);
  await page.keyboard.press("Enter");
  await page.locator("#news").getByText(`${markup}.jpg is set aside`).waitFor();
  await viewing(page, "1 billion.png");
  await page.keyboard.press("Escape");
  await page.locator(".pictures").getByText(`${markup}.jpg`, { exact: true }).click();
  await page.locator(".label-list dt:text-is('note') + dd").getByText(markup).waitFor();
  for (const text of [`<b>${markup}/`, `fritz: ${markup}`]) await page.locator(".details").getByText(text).waitFor();
  assert.equal(await page.locator("img[src=x]").count(), 0);
  await page.goto(`${baseUrl(3)}/#/inboxes/junk/1`);
  await page.getByText("32768 by 32768 pixels").waitFor();
  await page.context().close();
}
