// Images that wait: as thumbnails, and one of them whole. New ones appear by themselves.

import { ask, bytes, count, el, json, moment, say, token } from "./parts.js";
import { hasKey, isSealed, keyForm, unseal } from "./seals.js";

const SHOWN_MAX = 200;
const SHOWN_IN_BROWSERS = /\.(jpe?g|png|gif|webp|avif|bmp)$/i;
const SHOWN_TYPES = /^image\/(jpeg|png|gif|webp|avif|bmp)\b/i;

export async function inboxes(_, draw, signal) {
  const list = await json("v1/inboxes", { signal });
  const row = (inbox) => el("tr", {},
    el("th", { scope: "row" }, el("a", { href: `#/inboxes/${encodeURIComponent(inbox.name)}` }, inbox.name)),
    el("td", { class: "number" }, count(inbox.waiting)),
    el("td", { class: "number" }, bytes(inbox.bytes)));
  const open = (event) => {
    event.preventDefault();
    const name = new FormData(event.target).get("name");
    ask(`v1/inboxes/${encodeURIComponent(name)}`, { method: "PUT" })
      .then(() => (location.hash = `#/inboxes/${encodeURIComponent(name)}`), (error) => say(error.message));
  };
  draw(
    el("h1", {}, "Inboxes"),
    list.inboxes.length
      ? el("div", { class: "wide", tabindex: "0", role: "region", "aria-label": "Inboxes" }, el("table", {},
        el("thead", {}, el("tr", {}, el("th", { scope: "col" }, "Receiver"),
          el("th", { scope: "col", class: "number" }, "Waiting"), el("th", { scope: "col", class: "number" }, "Size"))),
        el("tbody", {}, ...list.inboxes.map(row))))
      : el("p", { class: "quiet" }, "Nobody is registered yet."),
    list.next_after ? el("p", { class: "quiet" }, "More follow; `helio list` shows all.") : undefined,
    el("h2", {}, "Register a receiver"),
    el("form", { submit: open }, el("label", {}, "Name", el("input", { name: "name", required: true, autocomplete: "off" })),
      el("button", {}, "Register")));
}

export async function inbox([name], draw, signal) {
  const path = `v1/inboxes/${encodeURIComponent(name)}`;
  const state = await json(`${path}?limit=1`, { signal });
  const pictures = el("ul", { class: "pictures" });
  const empty = el("p", { class: "quiet" }, "No image waits here. New ones appear by themselves.");
  // With the key the page is drawn again, and shows what is in the images.
  const key = state.key && !hasKey(name) ? keyForm(name, () => dispatchEvent(new HashChangeEvent("hashchange"))) : undefined;
  draw(el("h1", {}, name), el("p", { class: "quiet" }, "These images wait for their receiver. Looking at them does not take them."),
    key, empty, pictures);
  empty.hidden = state.waiting > 0;
  const add = (image) => {
    empty.hidden = true;
    pictures.prepend(card(name, image));
    if (pictures.children.length > SHOWN_MAX) pictures.lastChild.remove();
  };
  // A token cannot be sent with EventSource, so the events are read as a stream.
  let after = Math.max(state.received_upto, state.received_upto + state.waiting - SHOWN_MAX);
  while (!signal.aborted) {
    try {
      const answer = await ask(`${path}/events?after=${after}`, { signal });
      for await (const image of events(answer.body)) {
        after = image.place;
        add(image);
      }
    } catch (error) {
      if (signal.aborted) return;
      say(error.message);
      await new Promise((again) => setTimeout(again, 2000));
    }
  }
}

/** The data of server-sent events, one after the other. */
async function* events(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    text += value;
    const parts = text.split("\n\n");
    text = parts.pop();
    for (const part of parts) {
      const data = part.split("\n").filter((line) => line.startsWith("data:")).map((line) => line.slice(5).trim());
      if (data.length) yield JSON.parse(data.join("\n"));
    }
  }
}

function card(name, image) {
  const title = el("p", {}, image.name || `image ${image.place}`);
  const [folder, labels] = [el("p", { class: "quiet" }), el("p", { class: "quiet" })];
  const describe = ({ path, labels: all }) => {
    folder.textContent = folder.title = path?.replace(/[^/]*$/, "") ?? "";
    labels.textContent = labels.title = Object.entries(all ?? {}).map((label) => label.join("=")).join(", ");
  };
  describe(image);
  return el("li", {}, el("a", { href: `#/inboxes/${encodeURIComponent(name)}/${image.place}` },
    shown(name, image, title, describe), title, folder, labels,
    el("p", { class: "quiet" }, `${image.from}, ${bytes(image.bytes)}`)));
}

/** The image as a file with its name. A sealed one is opened. */
async function read(receiver, image) {
  const blob = await (await ask(`.${image.href}`)).blob();
  if (isSealed(image) && hasKey(receiver)) return unseal(receiver, image, blob);
  return { ...image, blob };
}

/** The picture itself if a browser can show it. It decodes it; the nodes never look into an image. `describe` gets its details. */
function shown(receiver, image, title, describe, whole) {
  if (image.is_damaged) return el("span", { class: "file bad" }, "lost");
  const name = image.name;
  const isOpened = isSealed(image) && hasKey(receiver);
  const file = el("span", { class: "file quiet" }, isSealed(image) ? "sealed" : name.includes(".") ? name.split(".").pop().slice(0, 8) : "file");
  if (isSealed(image) && !isOpened || !whole && !isOpened && !SHOWN_IN_BROWSERS.test(name) && !SHOWN_TYPES.test(image.content_type)) return file;
  const picture = el("img", { class: whole ? "whole" : undefined, alt: title.textContent, loading: "lazy", decoding: "async" });
  picture.addEventListener("error", () => picture.replaceWith(file), { once: true });
  if (token() || isOpened) {
    // An <img> sends no token.
    read(receiver, image).then(({ name, blob, ...details }) => {
      describe(details);
      title.textContent = picture.alt = name || title.textContent;
      picture.src = URL.createObjectURL(blob);
    }, (error) => (picture.replaceWith(file), isOpened && say(`image ${image.place}: ${error.message}`)));
  } else {
    picture.src = `.${image.href}`;
  }
  return picture;
}

export async function picture([name, place], draw, signal) {
  const path = `v1/inboxes/${encodeURIComponent(name)}`;
  const list = await json(`${path}?after=${place - 1}&limit=1`, { signal });
  const image = list.images.find((image) => image.place === Number(place));
  const back = el("p", {}, el("a", { href: `#/inboxes/${encodeURIComponent(name)}` }, `All images for ${name}`));
  if (!image) return draw(back, el("p", {}, "This image was received, or never was here."));
  const title = el("h1", {}, image.name || `image ${image.place}`);
  const facts = [["From", image.from], ["Accepted", moment(image.accepted_ms)], ["Size", `${count(image.bytes)} bytes`],
    ["Place", image.place]];
  const details = el("dl", { class: "details" });
  const describe = ({ path, modified, content_type, labels }) => {
    const known = [["Path", path], ["Modified", modified == null ? "" : moment(modified)], ["Content type", content_type],
      ...Object.entries(labels ?? {}).map((label) => ["Label", label.join("=")])].filter(([, value]) => value);
    details.replaceChildren(...known.flatMap(([name, value]) => [el("dt", {}, name), el("dd", {}, value)]));
  };
  describe(image);
  const save = async () => {
    const { name: own, blob } = await read(name, image);
    const link = el("a", { href: URL.createObjectURL(blob), download: own || title.textContent });
    link.click();
    URL.revokeObjectURL(link.href);
  };
  draw(back, title, shown(name, image, title, describe, true), details,
    el("dl", { class: "facts" }, ...facts.map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, String(value))))),
    el("p", {}, el("button", { type: "button", click: () => save().catch((error) => say(error.message)) }, "Save a copy")));
}
