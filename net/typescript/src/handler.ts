// Runs a user's function to completion. Only what it returns tells whether work is left: a wrapper hides what kind of function it is.

import type { ChildProcess } from "node:child_process";
import type { Writable } from "node:stream";

import { isNode, processEnded, streamWritten } from "./node.js";

type Steps = Generator<unknown, unknown, unknown> | AsyncGenerator<unknown, unknown, unknown>;

/** Its signal is costly to make, so it is read only by those that need it. */
export type Abortable = Pick<AbortController, "signal">;

interface Finishing {
  /** Gets what the function yields, unless that is nothing. */
  onYield?: (value: unknown) => void;
  /** Ends a generator at its next step, and kills a child process. */
  abort?: Abortable;
}

/** The final value of what a function has returned. */
export async function finish(returned: unknown, finishing: Finishing = {}): Promise<unknown> {
  // So `receive` also waits for a returned write-only stream, and for each member of a returned array, set or plain
  // object.
  const value = await finishOne(returned, finishing);
  if (isFinal(value)) return value;
  const isPlain = value instanceof Object && Object.getPrototypeOf(value) === Object.prototype;
  const members: unknown[] = Array.isArray(value) || value instanceof Set ? [...value] : isPlain ? Object.values(value) : [];
  await Promise.all(members.filter((member) => typeof member === "object").map((member) => finishOne(member, finishing)));
  return value;
}

/** Whether this is code that waits to be called, subscribed to or iterated over. */
export function isUncalled(value: unknown): boolean {
  return typeof value === "function" || has(value, "subscribe", "pipe") || (has(value, Symbol.asyncIterator) && !has(value, "write"));
}

/** As `finish`, but leaves the members of a list or object as they are. */
export async function finishOne(returned: unknown, finishing: Finishing): Promise<unknown> {
  let value: unknown = await returned;
  if (isFinal(value)) return value;
  // Known by their methods, since compilers and other realms have classes of their own.
  while (has(value, "next", "return")) value = await drain(value as Steps, finishing);
  if (isNode && has(value, "kill", "spawn")) return processEnded(value as ChildProcess, finishing.abort?.signal);
  if (isNode && has(value, "_write", "end", "listenerCount") && !has(value, "read")) await streamWritten(value as Writable);
  return value;
}

async function drain(steps: Steps, finishing: Finishing): Promise<unknown> {
  try {
    let step = await steps.next();
    while (!step.done) {
      const value = await finish(step.value, finishing);
      if (value !== undefined && value !== null) finishing.onYield?.(value);
      finishing.abort?.signal.throwIfAborted();
      step = await steps.next(value);
    }
    return step.value;
  } catch (error) {
    await steps.return(undefined);
    throw error;
  }
}

/** The usual values, which need no closer look. */
function isFinal(value: unknown): boolean {
  return value === undefined || value instanceof Uint8Array;
}

function has(value: unknown, ...methods: PropertyKey[]): boolean {
  return methods.every((method) => typeof Object(value)[method] === "function");
}
