// Asks Prometheus every query of the dashboard's panels about nodes, or about watchers; each must return data.
// node dashboard.mjs DASHBOARD PROMETHEUS [watchers]

import { readFile } from "node:fs/promises";

const [file, prometheus, subject] = process.argv.slice(2);
const dashboard = JSON.parse(await readFile(file, "utf8"));
const panels = dashboard.panels.filter(({ title }) => title.startsWith("Watchers:") === (subject === "watchers"));
const faults = panels.length ? [] : ["there are no such panels"];
for (const { title, targets } of panels) {
  for (const { expr } of targets) {
    const query = expr.replaceAll("$__rate_interval", "10s");
    const answer = await (await fetch(`${prometheus}/api/v1/query?${new URLSearchParams({ query })}`)).json();
    const values = answer.data?.result ?? [];
    const isGood = values.length > 0 && values.every(({ value }) => value[1] !== "NaN");
    if (!isGood) faults.push(`${title}: ${query} returned ${JSON.stringify(answer)}`);
  }
}
if (faults.length) throw new Error(faults.join("\n"));
console.log(`${panels.length} panels have data`);
