// Sending by drag and drop. Each image has a key of its own, so that trying again cannot send it twice.

import { fieldsOfFile, isDemanded, parameters, typedLabels } from "./details.js";
import { chosen, dropped } from "./files.js";
import { senderName } from "./keys.js";
import { bytes, el, token, warn } from "./parts.js";
import { UPGRADE, uploadInPieces } from "./pieces.js";
import { receiverList } from "./receivers.js";
import { sealFor } from "./seals.js";

const TRIES = 5;

export async function send(_, draw, signal, query, allowed) {
  const sent = el("ul", { class: "sent", "aria-label": "Images" });
  const remembered = (name) => localStorage.getItem(name) ?? "";
  const from = el("input", { name: "from", required: true, value: senderName(allowed, remembered("from") || "browser"), autocomplete: "off" });
  const to = el("input", { name: "to", list: "receivers", required: true, value: remembered("to"), autocomplete: "off", placeholder: "gallery, archive" });
  const labels = el("textarea", { name: "labels", rows: 2, autocomplete: "off", placeholder: "line=3" });
  const change = ({ target }) => (take(chosen(target.files)), (target.value = ""));
  const files = el("input", { type: "file", multiple: true, accept: "image/*", change });
  const folder = el("input", { type: "file", name: "folder", webkitdirectory: true, change });
  const drop = el("label", { class: "drop" }, "Drop images or folders here, or choose images", files);
  const over = (isOver) => (event) => (event.preventDefault(), drop.classList.toggle("over", isOver));
  drop.addEventListener("dragover", over(true));
  drop.addEventListener("dragleave", over(false));
  drop.addEventListener("drop", (event) => (over(false)(event), dropped(event.dataTransfer).then(take)));
  let last = Promise.resolve();
  const take = (list) => {
    if (!to.value.trim()) return (to.focus(), warn("To whom? Name at least one receiver."));
    let typed;
    try {
      typed = typedLabels(labels.value);
    } catch (error) {
      return (labels.focus(), warn(error.message));
    }
    localStorage.setItem("from", from.value);
    localStorage.setItem("to", to.value);
    for (const { file, path, error } of list) {
      if (error) {
        sent.prepend(el("li", {}, el("bdi", {}, path), " ", el("span", { class: "bad" }, `cannot be read: ${error.message}`)));
        continue;
      }
      const line = el("li", {}, el("bdi", {}, path || file.name), `, ${bytes(file.size)} `);
      const { fields, notes } = fieldsOfFile(file, path);
      sent.prepend(line);
      const [sender, receivers] = [from.value, to.value];
      // One after the other: they arrive in this order.
      last = last.then(() => deliver(file, [...fields, ...typed], notes, sender, receivers, line));
    }
  };
  draw(el("h1", {}, "Send"), el("form", { submit: (event) => event.preventDefault() },
    el("label", {}, "From", from), el("label", {}, "To", to), el("label", {}, "Labels, one in each line", labels), drop,
    el("label", {}, "Or a whole folder, with its paths", folder)), receiverList(allowed, signal), sent);
}

async function deliver(file, fields, leftOut, from, to, line) {
  const bar = el("progress", { max: 1, value: 0, "aria-label": `Sending ${file.name}` });
  line.append(bar);
  const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
  let sent;
  try {
    sent = await sealFor(to, file, fields);
  } catch (error) {
    return bar.replaceWith(el("span", { class: "bad" }, error.message));
  }
  for (let tried = 1; ; tried++) {
    const sending = [sent, sent === file ? fields : [], from, to, key, (part) => (bar.value = part)];
    let { status, text, notes } = await upload(...sending);
    // A proxy may limit the size of requests, and refuse or break off a larger one.
    if (status === 413 || status === 0) ({ status, text, notes } = await uploadInPieces(...sending));
    const isOver = status === 201 || (status >= 400 && status < 500) || tried === TRIES;
    if (isOver) {
      const good = status === 201;
      return bar.replaceWith(el("span", { class: good ? "good" : "bad" }, good ? ["accepted", ...leftOut, notes].filter(Boolean).join("; ") : text));
    }
    await new Promise((again) => setTimeout(again, 500 * tried));
  }
}

/** `fetch` does not tell how much was sent. */
function upload(file, fields, from, to, key, onProgress) {
  return new Promise((done) => {
    const request = new XMLHttpRequest();
    const query = new URLSearchParams([...Object.entries({ from, to, name: file.name }), ...parameters(fields)]);
    request.open("POST", `v1/images${isDemanded(fields) ? "/described" : ""}?${query}`);
    request.setRequestHeader("Idempotency-Key", key);
    request.setRequestHeader("X-Requested-With", "console");
    if (token()) request.setRequestHeader("Authorization", `Bearer ${token()}`);
    request.upload.onprogress = (event) => onProgress(event.loaded / event.total);
    request.onerror = () => done({ status: 0, text: "The node does not answer. Is it running?" });
    request.onload = () => {
      let text = `refused (${request.status})`;
      let reason;
      try {
        const problem = JSON.parse(request.responseText);
        text = problem.detail ?? text;
        reason = problem.reason;
      } catch {
        // Not from the gateway.
      }
      if (isDemanded(fields) && request.status === 404 && reason !== "unknown_receiver") text += `; or ${UPGRADE}`;
      done({ status: request.status, text, notes: request.getResponseHeader("Heliograph-Note") });
    };
    // A slice has no type: the query says all about the image.
    request.send(file.slice());
  });
}
