// Sealed images: they are encrypted and opened here, in the browser. The private key of a receiver stays in this tab.

import init, { open, public_of, seal_with } from "./seal.js";
import { fieldsOf, listed } from "./details.js";
import { textOf } from "./files.js";
import { el, json, warn } from "./parts.js";

const SEALED = /\.age$/i;

/** The code that encrypts, loaded when it is first needed. */
let ready;
const load = () => (ready ??= init({ module_or_path: "console/seal_bg.wasm" }));

export const isSealed = (image) => SEALED.test(image.name);

const slot = (name) => `seal-key:${name}`;
export const hasKey = (name) => sessionStorage.getItem(slot(name)) !== null;

/** Asks for the key file of a receiver. */
export function keyForm(name, onKey) {
  const take = async (event) => {
    const text = await textOf(event.target.files[0]).catch((error) => warn(`This key cannot be read: ${error.message}`));
    if (text === undefined) return;
    try {
      await load();
      public_of(text);
    } catch (error) {
      return warn(`This file has no private key: ${error.message}`);
    }
    sessionStorage.setItem(slot(name), text);
    onKey();
  };
  return el("p", { class: "key" },
    el("label", {}, `Images for ${name} are sealed. To see them, choose its key file, ${name}.seal-key. It stays in this browser tab. `,
      el("input", { type: "file", change: take })));
}

/** The picture in a sealed image, as `{ name, blob }` and its details. */
export async function unseal(receiver, image, blob) {
  await load();
  const { name, bytes, fields } = open(sessionStorage.getItem(slot(receiver)), new Uint8Array(await blob.arrayBuffer()));
  // With the sender's type, or with none, a browser might take the bytes for a page of this site.
  return { ...listed(fields), name: name ?? image.name.replace(SEALED, ""), blob: new Blob([bytes], { type: "application/octet-stream" }) };
}

/** The file as it is sent: sealed, with its fields inside, if its receivers have keys. A key that has changed must be confirmed. */
export async function sealFor(to, file, fields) {
  const { keys } = await json(`v1/keys?${new URLSearchParams({ to })}`);
  for (const { name, key } of keys) {
    const known = localStorage.getItem(`known-key:${name}`);
    const isRight = known === null || known === key
      || confirm(`The key of ${name} has changed.\n\nIt was ${known}\nand is ${key ?? "gone"}.\n\nDid its owner tell you so?`);
    if (!isRight) throw new Error(`not sent: the key of ${name} has changed`);
    if (key) localStorage.setItem(`known-key:${name}`, key);
    else localStorage.removeItem(`known-key:${name}`);
  }
  if (keys.every(({ key }) => key === null)) return file;
  const open = keys.find(({ key }) => key === null);
  if (open) throw new Error(`${open.name} has no key, and the others take only sealed images: send to each of them`);
  await load();
  const sealed = seal_with(keys.map(({ key }) => key), file.name, fields.flat(), new Uint8Array(await file.arrayBuffer()));
  return new File([sealed], "sealed.tar.age");
}

/**
 * A waiting image, sealed for other receivers; nothing if they have no keys. What was sealed never goes on unsealed.
 * @param {string} to
 * @param {boolean} wasSealed
 * @param {() => Promise<import("./selection.js").Image & { blob: Blob }>} read
 * @returns {Promise<File | undefined>}
 */
export async function resealFor(to, wasSealed, read) {
  const { keys } = await json(`v1/keys?${new URLSearchParams({ to })}`);
  const file = keys.some(({ key }) => key !== null) ? await read() : undefined;
  const plain = new File(file ? [file.blob] : [], file?.name ?? "");
  // This also notices a receiver that has lost its key.
  const sealed = await sealFor(to, plain, file ? fieldsOf(file) : []);
  if (sealed !== plain && !file) throw new Error(`not sent: ${to} has just got a key; try again`);
  if (sealed === plain && wasSealed) throw new Error(`not sent: this image is sealed, and ${to} has no key, so the cluster could read it`);
  return sealed === plain ? undefined : sealed;
}
