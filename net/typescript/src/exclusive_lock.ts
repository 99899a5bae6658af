// An image that may have crashed its worker runs alone in this process, or those beside it would lose their attempts, too.
//
// Any job may hang, so both waits are bounded. Two suspect images never run at once.

import { pause } from "./time.js";

/** A suspect image waits this long for running jobs, and then has the process to itself for as long. */
const ALONE_MS = 10_000;
const POLL_MS = 25;

const shifts = new Set<Shift>();
let suspect: { shift: Shift; aloneUntil: number } | undefined;

/** Whether a worker of this process has a suspect image. */
export function hasSuspect(): boolean {
  return suspect !== undefined;
}

/** Whether a suspect image has the process to itself, or waits for that. */
export function isReserved(): boolean {
  return suspect !== undefined && performance.now() < suspect.aloneUntil;
}

/** A worker's time from asking for an image until its job has ended, hangs, or only waits. */
export class Shift {
  /** Waits while a suspect image has the process to itself. */
  async begin(stop?: AbortSignal): Promise<void> {
    while (isReserved() && !stop?.aborted) await pause(POLL_MS);
    shifts.add(this);
  }

  /** Waits for the other shifts to end. False if one of them has a suspect image already. */
  async beAlone(stop?: AbortSignal): Promise<boolean> {
    if (suspect) return false;
    suspect = { shift: this, aloneUntil: Infinity };
    const until = performance.now() + ALONE_MS;
    while (shifts.size > 1 && performance.now() < until && !stop?.aborted) await pause(POLL_MS);
    suspect = { shift: this, aloneUntil: performance.now() + ALONE_MS };
    return true;
  }

  get hasEnded(): boolean {
    return !shifts.has(this);
  }

  /** May be called more than once. */
  end(): void {
    shifts.delete(this);
    if (suspect?.shift === this) suspect = undefined;
  }
}
