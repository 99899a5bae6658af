// Sending by drag and drop. Each image has a key of its own, so that trying again cannot send it twice.

import { bytes, el, say, token } from "./parts.js";
import { uploadInPieces } from "./pieces.js";
import { sealFor } from "./seals.js";

const TRIES = 5;

export async function send(_, draw) {
  const sent = el("ul", { class: "sent", "aria-label": "Images" });
  const remembered = (name) => localStorage.getItem(name) ?? "";
  const from = el("input", { name: "from", required: true, value: remembered("from") || "browser", autocomplete: "off" });
  const to = el("input", { name: "to", required: true, value: remembered("to"), autocomplete: "off", placeholder: "gallery, archive" });
  const files = el("input", { type: "file", multiple: true, accept: "image/*", change: () => (take(files.files), (files.value = "")) });
  const drop = el("label", { class: "drop" }, "Drop images here, or choose them", files);
  const over = (isOver) => (event) => (event.preventDefault(), drop.classList.toggle("over", isOver));
  drop.addEventListener("dragover", over(true));
  drop.addEventListener("dragleave", over(false));
  drop.addEventListener("drop", (event) => (over(false)(event), take(event.dataTransfer.files)));
  let last = Promise.resolve();
  const take = (list) => {
    if (!to.value.trim()) return (to.focus(), say("To whom? Name at least one receiver."));
    localStorage.setItem("from", from.value);
    localStorage.setItem("to", to.value);
    for (const file of list) {
      const line = el("li", {}, `${file.name}, ${bytes(file.size)} `);
      sent.prepend(line);
      const [sender, receivers] = [from.value, to.value];
      // One after the other: they arrive in this order.
      last = last.then(() => deliver(file, sender, receivers, line));
    }
  };
  draw(el("h1", {}, "Send"), el("form", { submit: (event) => event.preventDefault() },
    el("label", {}, "From", from), el("label", {}, "To", to), drop), sent);
}

async function deliver(file, from, to, line) {
  const bar = el("progress", { max: 1, value: 0, "aria-label": `Sending ${file.name}` });
  line.append(bar);
  const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
  let sent;
  try {
    sent = await sealFor(to, file);
  } catch (error) {
    return bar.replaceWith(el("span", { class: "bad" }, error.message));
  }
  for (let tried = 1; ; tried++) {
    const sending = [sent, from, to, key, (part) => (bar.value = part)];
    let { status, text, notes } = await upload(...sending);
    // A proxy may limit the size of requests, and refuse or break off a larger one.
    if (status === 413 || status === 0) ({ status, text, notes } = await uploadInPieces(...sending));
    const isOver = status === 201 || (status >= 400 && status < 500) || tried === TRIES;
    if (isOver) {
      const good = status === 201;
      return bar.replaceWith(el("span", { class: good ? "good" : "bad" }, good ? ["accepted", notes].filter(Boolean).join("; ") : text));
    }
    await new Promise((again) => setTimeout(again, 500 * tried));
  }
}

/** `fetch` does not tell how much was sent. */
function upload(file, from, to, key, onProgress) {
  return new Promise((done) => {
    const request = new XMLHttpRequest();
    request.open("POST", `v1/images?${new URLSearchParams({ from, to, name: file.name })}`);
    request.setRequestHeader("Idempotency-Key", key);
    request.setRequestHeader("X-Requested-With", "console");
    if (token()) request.setRequestHeader("Authorization", `Bearer ${token()}`);
    request.upload.onprogress = (event) => onProgress(event.loaded / event.total);
    request.onerror = () => done({ status: 0, text: "The node does not answer. Is it running?" });
    request.onload = () => {
      let text = `refused (${request.status})`;
      try {
        text = JSON.parse(request.responseText).detail ?? text;
      } catch {
        // Not from the gateway.
      }
      done({ status: request.status, text, notes: request.getResponseHeader("Heliograph-Note") });
    };
    request.send(file);
  });
}
