// An image that may have crashed its worker runs alone in this process, or those beside it would lose their attempts, too.

const shifts = new Set<Shift>();
const waiters: (() => void)[] = [];
const floor: { alone?: Shift } = {};

function changed(): Promise<void> {
  return new Promise((resolve) => waiters.push(resolve));
}

/** A worker's time from asking for an image until its job has ended. */
export class Shift {
  /** Waits while another worker has a suspect image. */
  async begin(): Promise<void> {
    while (floor.alone) await changed();
    shifts.add(this);
  }

  /** Waits for all other shifts to end. False if one of them does that already. */
  async beAlone(): Promise<boolean> {
    if (floor.alone) return false;
    floor.alone = this;
    while (shifts.size > 1) await changed();
    return true;
  }

  end(): void {
    shifts.delete(this);
    if (floor.alone === this) delete floor.alone;
    for (const resolve of waiters.splice(0)) resolve();
  }
}
