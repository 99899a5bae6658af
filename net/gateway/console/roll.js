// A grid that has only the images around those in view, however many there are.
//
// One step serves scrolling, jumping and changes of the inbox alike: ask for the images around the first visible one, replace the
// tiles, and scroll so that what the user sees stays where it is.
//
// Positions are places, not offsets, so removals elsewhere shift nothing, and the grid never waits for a count.

import { el } from "./parts.js";
import { Tiles } from "./tiles.js";

/** No tile is lower. */
const ROW_PIXELS_MIN = 160;
/** Screens of tiles before the first visible one. Twice as many follow it. */
const SCREENS = 2;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./tiles.js").Tile} Tile */

export class Roll {
  /** @type {HTMLElement} */
  element = el("ul", { class: "pictures", "aria-label": "Images" });
  /** @type {Map<number, Tile>} By place, in the order in which they are shown. */
  #tiles = new Map();
  #hasBefore = false;
  #hasAfter = false;

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {HTMLElement} bar It lies over the top of the grid when that scrolls.
   * @param {import("./picks.js").Picks} picks
   */
  constructor(selection, bar, picks) {
    this.selection = selection;
    this.bar = bar;
    this.maker = new Tiles(selection, picks);
  }

  get isEmpty() {
    return this.#tiles.size === 0;
  }

  /** Whether new images would be among its tiles. */
  get hasNewest() {
    return !(this.selection.isNewestFirst ? this.#hasBefore : this.#hasAfter);
  }

  /** Whether the user is about to scroll past its tiles. */
  get isShort() {
    const { top, bottom } = this.element.getBoundingClientRect();
    return (this.#hasBefore && top > -innerHeight) || (this.#hasAfter && bottom < 2 * innerHeight);
  }

  /** The place of the first visible image; 0 at the very top, where new images may push it on. */
  get place() {
    const [first] = this.#visible();
    return !first || (!this.#hasBefore && first === this.#tiles.values().next().value) ? 0 : first.image.place;
  }

  /** @param {number} [goal] The place to show at the top, instead of what is there. 0 for the first image. */
  async step(goal) {
    const columns = getComputedStyle(this.element).gridTemplateColumns.split(" ").length;
    // Whole rows, so that tiles keep their columns.
    const count = columns * SCREENS * Math.ceil(innerHeight / ROW_PIXELS_MIN);
    const place = goal ?? this.place;
    const [after, before] = await Promise.all([
      this.selection.beside(place && place + (this.selection.isNewestFirst ? 1 : -1), 1, 2 * count),
      place ? this.selection.beside(place, -1, count) : { images: [], hasMore: false },
    ]);
    const images = [...before.images.reverse(), ...after.images];
    const places = new Set(images.map((image) => image.place));
    const held = goal === undefined && this.place ? this.#visible().find((tile) => places.has(tile.image.place)) : undefined;
    const heldTop = held?.element.getBoundingClientRect().top;
    [this.#hasBefore, this.#hasAfter] = [before.hasMore, after.hasMore];
    this.#replace(images, places);
    const anchor = held ?? (place ? this.#tiles.get((after.images[0] ?? images.at(-1))?.place ?? 0) : undefined);
    if (anchor) scrollBy(0, anchor.element.getBoundingClientRect().top - (heldTop ?? this.bar.offsetHeight));
    else if (goal === 0) scrollTo(0, 0);
  }

  #visible() {
    return [...this.#tiles.values()].filter(({ element }) => {
      const { top, bottom } = element.getBoundingClientRect();
      return bottom > this.bar.offsetHeight && top < innerHeight;
    });
  }

  /**
   * Tiles that stay are not moved, so they keep their pictures and the focus.
   * @param {Image[]} images
   * @param {Set<number>} places Theirs.
   */
  #replace(images, places) {
    const former = this.#tiles;
    for (const tile of former.values()) {
      if (places.has(tile.image.place)) continue;
      this.maker.forget(tile);
      tile.element.remove();
    }
    this.#tiles = new Map();
    let next = this.element.firstElementChild;
    for (const image of images) {
      const tile = former.get(image.place) ?? this.maker.make(image);
      this.maker.update(tile, image);
      this.#tiles.set(image.place, tile);
      if (tile.element === next) next = next.nextElementSibling;
      else this.element.insertBefore(tile.element, next);
    }
  }
}
