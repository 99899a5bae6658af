// A process-wide lock that runs a suspected poison image alone, so that its crash costs other images no attempt.
//
// Any job may hang, so both waits are bounded. Two suspect images never run at once.

import { pause } from "./time.js";

/** A suspect image waits this long for running jobs, and then has the process to itself for as long. */
const ALONE_MS = 10_000;
const POLL_MS = 25;

const guards = new Set<JobGuard>();
let suspect: { guard: JobGuard; aloneUntil: number } | undefined;

/** Whether a worker of this process has a suspect image. */
export function hasSuspect(): boolean {
  return suspect !== undefined;
}

/** Whether a suspect image has the process to itself, or waits for that. */
export function isReserved(): boolean {
  return suspect !== undefined && performance.now() < suspect.aloneUntil;
}

/** A shared hold on the lock, from asking for an image until its job has ended, hangs, or only waits. */
export class JobGuard {
  /** Waits while a suspect image has the process to itself. */
  async begin(stop?: AbortSignal): Promise<void> {
    while (isReserved() && !stop?.aborted) await pause(POLL_MS);
    guards.add(this);
  }

  /** Waits for the other jobs to end. False if one of them has a suspect image already. */
  async beAlone(stop?: AbortSignal): Promise<boolean> {
    if (suspect) return false;
    suspect = { guard: this, aloneUntil: Infinity };
    const until = performance.now() + ALONE_MS;
    while (guards.size > 1 && performance.now() < until && !stop?.aborted) await pause(POLL_MS);
    suspect = { guard: this, aloneUntil: performance.now() + ALONE_MS };
    return true;
  }

  get hasEnded(): boolean {
    return !guards.has(this);
  }

  /** May be called more than once. */
  end(): void {
    guards.delete(this);
    if (suspect?.guard === this) suspect = undefined;
  }
}
