// A person sends to a route, decides into another, and looks at the rules.

import assert from "node:assert/strict";
import { utimes } from "node:fs/promises";
import { join } from "node:path";
import { photograph } from "./files.mjs";
import { baseUrl, fact, helio, inspect, key, rows, signedIn, told, until, viewing, written } from "./harness.mjs";

export async function routes() {
  await helio("register", "belt", "bin", "--pool");
  await helio("route", "add", "belt", "--to=bin", "--sender=camera-*", "--path=*.tif", "--label=note=<b>scratched</b>");
  await helio("route", "add", "sorter", "--to=bin", "--path=*.tif");
  const { file } = await key("packer", "--receive=belt", "--receive=bin", "--send-to=belt", "--send-to=sort*");
  const page = await signedIn(file, `${baseUrl()}/#/send`);
  const suggests = () => until(async () => {
    assert.deepEqual(await page.$eval("input[name=to]", ({ list }) => [...list.options].map(({ label }) => label)), ["belt (route)", "sorter (route)"]);
  });
  await suggests();
  const image = join(await written({ "part.jpg": photograph("grace_hopper.jpg") }), "part.jpg");
  await utimes(image, 0, new Date("2020-06-15"));
  await page.fill("input[name=to]", "belt");
  await page.setInputFiles(".drop input", image);
  await page.locator(".sent .good").waitFor();

  await page.goto(`${baseUrl()}/#/inboxes/belt/1`);
  await viewing(page, "part.jpg");
  await suggests();
  await page.fill("input[name=to]", "sorter");
  await page.keyboard.press("Enter");
  await told(page, "cannot be routed");
  await helio("route", "add", "sorter", "--default", "--to=bin");
  await viewing(page, "part.jpg");
  await page.getByRole("button", { name: "Send on to" }).click();
  await page.waitForSelector(".totals");

  // The result shares the bytes of its input. It is finished, and put back.
  await page.goto(`${baseUrl()}/#/inboxes/bin/1`);
  await viewing(page, "part.jpg");
  assert.deepEqual(await fact(page, "Origin"), ["packer"]);
  await page.keyboard.press("d");
  await page.locator(".title").getByRole("button", { name: "Undo" }).click();
  await page.click("[data-place='2'] a");
  await viewing(page, "part.jpg");
  assert.match((await fact(page, "Modified"))[0], /2020/);

  await page.getByRole("link", { name: "Routes" }).click();
  await page.getByRole("region", { name: "sorter" }).getByText("not read its rules").waitFor();
  const [rule, otherwise, sender] = await rows(page, "belt");
  assert.deepEqual(rule, ["Rule 1", "sender camera-*\npath *.tif\nlabel note=<b>scratched</b>", "bin", "0"]);
  assert.deepEqual(otherwise, ["Default", "any other", "belt", "1"]);
  assert.match(sender.join(), /^packer,1,\d+ s ago$/);
  await inspect(page, "routes", { isBrief: true });
  await page.context().close();
}
