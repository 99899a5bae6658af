// What all pages use: elements, requests, and how numbers are written.

/** An element. `of` has its attributes; a function is called at that event. */
export function el(name, of = {}, ...content) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(of)) {
    if (typeof value === "function") element.addEventListener(key, value);
    else if (value !== undefined && value !== false) element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...content.filter((part) => part !== undefined && part !== null));
  return element;
}

/** The token of a cluster that asks for one; it stays in this browser until the user signs out. */
export function token() {
  return localStorage.getItem("token") ?? "";
}

function headers(more) {
  // Behind a proxy, this header tells the gateway that no page of another site asks.
  const all = { ...more, "X-Requested-With": "console" };
  return token() ? { Authorization: `Bearer ${token()}`, ...all } : all;
}

/** Asks the gateway. Fails with its words and its `status` if it refuses. */
export async function ask(path, options = {}) {
  let answer;
  try {
    answer = await fetch(path, { ...options, headers: headers(options.headers ?? {}) });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Error("The node does not answer. Is it running?");
  }
  if (!answer.ok) throw Object.assign(new Error(await problem(answer)), { status: answer.status });
  return answer;
}

async function problem(answer) {
  const text = await answer.text();
  try {
    return JSON.parse(text).detail;
  } catch {
    return `${answer.status} ${answer.statusText}`;
  }
}

/** A question is given up after so long. Pictures may fill a slow line. */
const QUESTION_MS = 60_000;
/** The date of an answer has whole seconds, and takes time to arrive. */
const SKEW_MS_MIN = 2000;
/** The cluster's status may have waited for nodes that hang. */
const LEAD_MS_MIN = 10_000;

/** How far the gateway's clock is ahead of the browser's. */
let skewMs = 0;
/** How far the cluster's clock is ahead of the gateway's. That of `helio console` runs on the browser's machine. */
let leadMs = 0;

export async function json(path, options = {}) {
  const limits = [options.signal, options.method ? undefined : AbortSignal.timeout(QUESTION_MS)].filter(Boolean);
  const answer = await ask(path, { ...options, signal: AbortSignal.any(limits) });
  // Only here: pictures may come from a cache, with an old date.
  const skew = Date.parse(answer.headers.get("Date")) + 500 - Date.now();
  if (!Number.isNaN(skew)) skewMs = Math.abs(skew) > SKEW_MS_MIN ? skew : 0;
  return answer.json();
}

/** The time by the cluster's clock. The browser's may be far off. */
export const clusterNow = () => Date.now() + skewMs + leadMs;

/** @param {number} ms What the cluster's status has just said. */
export function setClusterNow(ms) {
  const lead = ms - Date.now() - skewMs;
  leadMs = Math.abs(lead) > LEAD_MS_MIN ? lead : 0;
}

let newsTimer;

/** A message at the bottom that goes away by itself. */
export function say(text, isFailure = false) {
  const news = document.getElementById("news");
  news.textContent = text;
  news.classList.toggle("failure", isFailure);
  clearTimeout(newsTimer);
  newsTimer = setTimeout(() => (news.textContent = ""), isFailure ? 15_000 : 5000);
}

/**
 * The same for something that has not happened.
 * @param {string} text
 */
export const warn = (text) => say(text, true);

/** Waits, or ends early with the page. */
export function pause(ms, signal) {
  return new Promise((done) => {
    const end = () => (clearTimeout(timer), signal.removeEventListener("abort", end), done());
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end);
  });
}

export const count = (number) => (number ?? 0).toLocaleString("en");

export function bytes(number) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let value = number ?? 0, unit = 0;
  while (value >= 1000 && unit < units.length - 1) (value /= 1000), unit++;
  return `${value.toFixed(unit && value < 10 ? 1 : 0)} ${units[unit]}`;
}

export const moment = (ms) => new Date(ms).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
