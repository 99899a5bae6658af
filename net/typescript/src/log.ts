// What workers and receivers write to the console. In Node.js it all goes to standard error, since standard output is the program's.

const REPEAT_MS = 60_000;

export function warn(text: string): void {
  console.warn(`heliograph: ${text}`);
}

/** Logs an error with its whole stack, and its causes. */
export function logError(text: string, error: unknown): void {
  // A file name may contain `%`, so the text must not be the format.
  console.error("heliograph: %s:", text, error);
}

/** Reports a lasting condition when it begins, each minute, and when it ends. */
export class Reminder {
  #warnedAt: number | undefined;

  warn(text: string): void {
    if (this.#warnedAt !== undefined && performance.now() - this.#warnedAt < REPEAT_MS) return;
    this.#warnedAt = performance.now();
    warn(text);
  }

  end(text: string): void {
    if (this.#warnedAt !== undefined) warn(text);
    this.#warnedAt = undefined;
  }
}
