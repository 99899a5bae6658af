// A stage that loads the picture of an image: first a copy for the screen, and a sharper one when the user zooms.

import { pictureOf, placeholder, sharpest } from "./pictures.js";
import { Stage } from "./stage.js";
import { persist, refusal } from "./widgets.js";

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./pictures.js").Picture} Picture */

export class Pane {
  /** @type {(() => void) | undefined} Until it has been called for this image. */
  #sharpen;

  /** @param {(direction: 1 | -1) => void} onSwipe */
  constructor(onSwipe) {
    this.stage = new Stage(onSwipe, () => this.#sharpen?.());
  }

  /**
   * Shows an image until the signal ends.
   * @param {string} receiver
   * @param {Image} image
   * @param {AbortSignal} signal
   * @param {(inside: Image) => void} [onSeen] Gets the details from inside a sealed one.
   */
  show(receiver, image, signal, onSeen) {
    this.#sharpen = undefined;
    void persist(signal, async () => {
      const picture = await pictureOf(receiver, image, "large", signal).catch((error) => refusal(error));
      if (signal.aborted) return true;
      if (picture instanceof Error) {
        this.stage.show(placeholder("Trying again", picture.message));
        return false;
      }
      this.stage.show(picture.element);
      onSeen?.(picture.image);
      if (picture.element instanceof HTMLImageElement) this.#sharpen = () => this.#showSharpest(receiver, image, signal);
      // The user may have zoomed already.
      this.stage.zoom(1);
      return !picture.mayChange;
    });
  }

  /**
   * @param {string} receiver
   * @param {Image} image
   * @param {AbortSignal} signal
   */
  #showSharpest(receiver, image, signal) {
    this.#sharpen = undefined;
    void persist(signal, () => sharpest(receiver, image, signal).then((picture) => {
      if (picture && !signal.aborted) this.stage.show(picture);
      return true;
    }, (error) => refusal(error).status === 422));
  }
}
