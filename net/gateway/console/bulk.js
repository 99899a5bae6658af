// Decides the ticked images of a gallery, one after the other, as the viewer would.
//
// Each image costs two commits. Those that somebody else holds are skipped.

import { mayFinish } from "./decisions.js";
import { Hold, Taken } from "./hold.js";
import { count, el, say, warn } from "./parts.js";
import { reviewPanel } from "./review.js";
import { stageOf } from "./selection.js";
import { Deed } from "./undo.js";
import { counted, press, refill, refusal, sentence } from "./widgets.js";

/** @typedef {import("./selection.js").Image} Image */

export class BulkDialog {
  #title = el("h2", { id: "question" });
  /** @type {HTMLProgressElement} */
  #progress = el("progress", { hidden: true, "aria-label": "Decided" });
  #status = el("p", { role: "status" });
  #cancel = el("button", { type: "button", class: "plain", autofocus: true, click: () => this.#dialog.close() });
  /** @type {HTMLDialogElement} */
  #dialog = el("dialog", { class: "bulk", "aria-labelledby": "question" });
  #running = Promise.resolve();

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {import("./keys.js").Rights} rights
   * @param {Map<number, Image>} ticked By place. Those that get decided, also by others, are removed.
   */
  constructor(selection, rights, ticked) {
    this.selection = selection;
    this.rights = rights;
    this.ticked = ticked;
    this.panel = reviewPanel(selection, rights, (decision) => void (this.#running = this.#run(decision)));
  }

  /** Ends when it is closed, and no decision is under way. */
  async show() {
    const failed = [...this.ticked.values()].filter((image) => stageOf(image) === "failed").length;
    const warning = failed ? `Failed or set aside: ${count(failed)} of them. Your decision overrules that.` : "";
    this.#dialog.append(this.#title, el("p", { class: "bad" }, warning || undefined), this.panel.element, this.#progress, this.#status,
      el("div", { class: "row" }, this.#cancel));
    // The focus leaves the dialog with a field that is left, or a button that is disabled.
    const onKey = (/** @type {KeyboardEvent} */ event) => press(this.#dialog, event);
    addEventListener("keydown", onKey, { signal: this.selection.signal });
    this.#setRunning(false);
    document.getElementById("page")?.append(this.#dialog);
    this.#dialog.showModal();
    await new Promise((done) => this.#dialog.addEventListener("close", done));
    removeEventListener("keydown", onKey);
    this.#dialog.remove();
    await this.#running;
  }

  /** @param {import("./review.js").Decision} decision */
  async #run(decision) {
    const deed = new Deed(this.selection);
    const images = [...this.ticked.values()].sort((one, other) => one.place - other.place);
    let made = 0;
    let taken = 0;
    let unanswered = 0;
    let problem = "";
    this.#progress.max = images.length;
    this.#setRunning(true);
    if (decision.needsHistory && !await mayFinish(this.selection, images)) return this.#setRunning(false);
    for (const [at, image] of images.entries()) {
      if (!this.#dialog.open || this.selection.signal.aborted) break;
      this.#progress.value = at;
      const hold = new Hold(this.selection, this.rights, image);
      const error = await deed.make(decision, hold).then(() => undefined, refusal);
      if (error && !(error instanceof Taken)) {
        problem = error.message;
        // These concern one image, such as one that a route refuses. Any other would come again.
        if (error.status === 410 || error.status === 422) continue;
        break;
      }
      this.ticked.delete(image.place);
      if (hold.isInDoubt) unanswered++;
      else if (error) taken++;
      else made++;
    }
    const outcome = [
      `Decided ${counted(made, "image")}.`,
      taken && `Left to others, who were first: ${count(taken)}.`,
      unanswered && `Gone from the pool, but the answer was lost: ${count(unanswered)}.`,
    ].filter(Boolean).join(" ");
    this.#setRunning(false);
    if (problem && this.#dialog.open) return refill(this.#status, `${outcome} `, el("span", { class: "bad" }, ...sentence(problem)));
    if (problem || taken || unanswered) warn(`${outcome} ${problem}`.trim());
    else say(outcome);
    this.#dialog.close();
  }

  /** @param {boolean} isRunning */
  #setRunning(isRunning) {
    this.#title.textContent = `Decide ${counted(this.ticked.size, "image")}`;
    this.panel.offer(isRunning ? undefined : "several");
    this.#progress.hidden = !isRunning;
    this.#cancel.textContent = isRunning ? "Stop" : "Close";
    refill(this.#status);
  }
}
