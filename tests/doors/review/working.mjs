// An operator looks for the slow worker of a pool.

import assert from "node:assert/strict";
import { background, baseUrl, helio, inspect, key, send, signedIn, until } from "./harness.mjs";

const MARKUP = "<img src=x onerror=alert(1)>";

export async function workers() {
  await helio("register", "grade", "--pool", "--attempts=100", "--retry-after=10ms");
  const { file } = await key("foreman", "--read=grade");
  const page = await signedIn(file, `${baseUrl(2)}/#/inboxes/grade`);
  await page.getByRole("link", { name: "Workers", exact: true }).click();
  await page.getByText("No worker is there").waitFor();
  await inspect(page, "workers-none", { isBrief: true });

  const scripts = { "gpu-1:4711": "sleep 0.1", [`gpu-2-${"x".repeat(58)}`]: "sleep 2", [MARKUP]: "false" };
  const running = Object.entries(scripts).map(([name, script]) => background("work", "grade", "--follow", "--name", name, "--", "sh", "-c", script));
  await send(Object.fromEntries(Array.from({ length: 400 }, (_, at) => [`${at}.png`, `image ${at}`])), "--to=grade");
  await until(async () => {
    const rows = await page.$$eval(".workers tbody tr", (all) => all.map((row) => [...row.cells].map((cell) => cell.textContent)));
    assert.deepEqual(rows.map(([name]) => name).sort(), Object.keys(scripts).sort());
    assert.match(rows[0].join(), /^gpu-2-x+,working,0\.\d\d,[23]\.\d s,0,0,1,/);
    assert.match(rows.find(([name]) => name === MARKUP).join(), /,0\.00,[\d.]+ ms,[1-9]\d*,[1-9]\d*,/);
    assert((await page.locator(".workers dd").allInnerTexts()).every((rate) => Number(rate) > 0));
  });
  await inspect(page, "workers");

  await page.getByRole("link", { name: "Inboxes" }).click();
  await page.getByRole("link", { name: /^\d workers?$/ }).click();
  await page.getByRole("heading", { name: "Workers of grade" }).waitFor();
  for (const worker of running) worker.kill("SIGKILL");
  await helio("unregister", "grade", "--yes");
  await page.locator(".workers > p.bad").getByText("grade").waitFor();
  await page.context().close();
}
