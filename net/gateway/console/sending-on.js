// The controls that send images on: a button for each of the keys 1 to 9, the receiver, and further labels.

import { sendOn } from "./decisions.js";
import { labelsOfLine } from "./details.js";
import { el } from "./parts.js";
import { receiverList } from "./receivers.js";
import { ReviewSettings } from "./review-settings.js";
import { button, enters, keyCap, refusal, refuse } from "./widgets.js";

const EXAMPLE = "verdict=ok\nverdict=scratch\nverdict=dent, severity=2";

export class SendingOn {
  /** @type {HTMLInputElement} */
  #to = el("input", { name: "to", list: "receivers", required: true, "aria-label": "Receiver", placeholder: "inbox or route", autocapitalize: "none" });
  /** @type {HTMLInputElement} */
  #labels = el("input", { name: "labels", id: "labels", placeholder: "key=value, …", autocomplete: "off", autocapitalize: "none" });
  /** @type {HTMLTextAreaElement} */
  #lines = el("textarea", { name: "keys", rows: 4, placeholder: EXAMPLE, autocapitalize: "none", spellcheck: "false" });
  /** @type {HTMLInputElement} */
  #link = el("input", { name: "link", readonly: true, focus: () => this.#link.select() });
  #keys = el("div", { class: "label-keys" });
  #savedLines = "";
  #sending = button("Send on to", "s", () => this.#send(""), "");
  /** @type {HTMLDetailsElement} */
  setup = el("details", { class: "setup", toggle: () => this.#showLink() });
  /** @type {HTMLElement} */
  element = el("div", { class: "sending" });

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {import("./keys.js").Rights} rights
   * @param {(decision: import("./review.js").Decision) => void} decide
   */
  constructor(selection, rights, decide) {
    this.selection = selection;
    this.decide = decide;
    this.settings = new ReviewSettings(selection.name);
    this.#to.value = this.settings.to || (rights.send_to.find((pattern) => !pattern.includes("*")) ?? "");
    this.#lines.value = this.settings.keys.join("\n");
    for (const field of [this.#labels, this.#lines]) field.addEventListener("input", () => field.setCustomValidity(""));
    this.#lines.addEventListener("keydown", ({ key }) => key === "Escape" && this.#lines.blur());
    for (const field of [this.#to, this.#labels]) enters(field, this.#sending);
    this.element.append(this.#keys, el("div", { class: "pair" }, this.#sending, this.#to), receiverList(rights, selection.signal),
      el("div", { class: "pair" }, el("label", { for: "labels", "aria-keyshortcuts": "l" }, "with labels", keyCap("l")), this.#labels));
    this.setup.append(el("summary", {}, "Labels for the keys 1 to 9"),
      el("label", {}, "One line for each key", this.#lines),
      el("button", { type: "button", class: "plain", click: () => this.#saveKeys() }, "Save keys"),
      el("label", {}, "A link that gives others these keys", this.#link));
    this.#drawKeys();
  }

  /** @param {boolean} isEnabled */
  enable(isEnabled) {
    for (const each of this.element.querySelectorAll("button")) each.disabled = !isEnabled;
  }

  /** Whether an action that takes no labels may go on. */
  mayIgnore() {
    return !this.#labels.value.trim() || refuse(this.#labels, "Nothing was done: only sending the image on saves the typed labels. Send it on, or clear them.");
  }

  #drawKeys() {
    this.#savedLines = this.#lines.value;
    this.#keys.replaceChildren(...this.settings.keys.flatMap((line, at) => (line ? [button(line, `${at + 1}`, () => this.#send(line))] : [])));
    this.enable(!this.#sending.disabled);
  }

  #saveKeys() {
    if (!accepts(this.#lines, (text) => (this.settings.keys = [text]))) return;
    this.#drawKeys();
    this.#showLink();
  }

  #showLink() {
    this.settings.to = this.#to.value;
    this.#link.value = this.settings.link(this.selection);
  }

  /** @param {string} line The labels of a key. Typed ones take precedence. */
  #send(line) {
    if (line && this.#lines.value !== this.#savedLines) return void refuse(this.#lines, "Nothing was sent: press “Save keys” first.");
    const typed = accepts(this.#labels, labelsOfLine);
    if (!typed || !this.#to.reportValidity()) return;
    this.settings.to = this.#to.value;
    const to = this.#to.value.replaceAll(" ", "");
    const labels = { ...labelsOfLine(line), ...typed };
    this.decide({ isVerdict: true, overrules: true, uses: "labels", make: (hold) => sendOn(hold, to, labels) });
  }
}

/**
 * What `parse` makes of a field. If it fails, the field shows why.
 * @template T
 * @param {HTMLInputElement | HTMLTextAreaElement} field
 * @param {(text: string) => T} parse
 */
function accepts(field, parse) {
  try {
    return parse(field.value);
  } catch (error) {
    field.setCustomValidity(refusal(error).message);
    field.reportValidity();
    return undefined;
  }
}
