// The names of workers.

import { hostName, isNode } from "./node.js";

const NAME_BYTES_MAX = 64;

/** Of the running workers. A number is used again, so that the cluster sees repeated calls of `work` as one worker. */
const numbers = new Set<number>();
let page: string | undefined;

/** Runs a worker under the chosen name, or else as `HOST:PID`, `HOST:PID/2` and so on. */
export async function withName<T>(chosen: string | undefined, run: (name: string) => Promise<T>): Promise<T> {
  if (chosen !== undefined) return run(checked(chosen));
  let number = 1;
  while (numbers.has(number)) number++;
  numbers.add(number);
  try {
    return await run(await defaultName(number));
  } finally {
    numbers.delete(number);
  }
}

export function randomHex(bytes: number): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function checked(name: string): string {
  if (name && new TextEncoder().encode(name).length <= NAME_BYTES_MAX && !/\p{Cc}/u.test(name)) return name;
  throw new TypeError(`${JSON.stringify(name)} is not a worker's name: use 1 to ${NAME_BYTES_MAX} bytes without control characters`);
}

async function defaultName(number: number): Promise<string> {
  const host = isNode ? await hostName() : "browser";
  const id = isNode ? process.pid : (page ??= randomHex(4));
  const ending = number > 1 ? `:${id}/${number}` : `:${id}`;
  return host.replace(/[^ -~]/g, "_").slice(0, NAME_BYTES_MAX - ending.length) + ending;
}
