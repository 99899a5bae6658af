// Signing in with a token or a key file, and out again. A client's file stays in the browser: only its token is used.

import { textOf } from "./files.js";
import { ask, el, json, token, warn } from "./parts.js";
import { refill, refusal, sentence } from "./widgets.js";

const FILE_BYTES_MAX = 256 << 10;

/**
 * Draws the page.
 * @param {import("./widgets.js").Draw} draw
 * @param {string} why What was wrong with the former key, if there was one.
 * @param {() => void} onSignedIn
 */
export function signIn(draw, why, onSignedIn) {
  const trouble = el("p", { class: "bad", role: "alert" }, ...(why ? sentence(why) : []));
  const attempt = async (/** @type {() => Promise<string>} */ text) => {
    try {
      await accept(await tokenIn(await text()));
      onSignedIn();
    } catch (error) {
      refill(trouble, ...sentence(refusal(error).message));
    }
  };
  /** @type {HTMLInputElement} */
  const file = el("input", { type: "file", name: "key" });
  file.addEventListener("change", () => attempt(async () => {
    const chosen = file.files?.[0];
    // The same file may be chosen again.
    file.value = "";
    if (!chosen || chosen.size > FILE_BYTES_MAX) throw new Error("this is no key file: choose one that `helio keys` has made");
    return textOf(chosen);
  }));
  const typed = el("input", { type: "password", name: "token", required: true, autocomplete: "current-password" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    void attempt(async () => typed.value);
  };
  draw(el("form", { class: "sign-in", submit },
    el("h1", {}, "Sign in"),
    el("label", {}, "Choose your key file", file),
    el("label", {}, "Or paste its token", typed),
    el("button", {}, "Sign in"),
    trouble,
    el("p", { class: "quiet" }, ...sentence("administrators choose admin.pem, or open the link that `helio console` prints"))));
}

/**
 * Exchanges the code of a link for a token. The browser's history keeps the link, which is worthless from then on.
 * @param {string} code
 */
export async function redeem(code) {
  const answer = await json("v1/sign-in/link", { method: "POST", headers: { Authorization: `Bearer ${code}` } });
  await accept(answer.token);
}

/**
 * Keeps a token, if the cluster knows it.
 * @param {string} given
 */
async function accept(given) {
  await ask("v1/rights", { headers: { Authorization: `Bearer ${given}` } });
  // The keys of sealed inboxes were somebody else's.
  if (given !== token()) sessionStorage.clear();
  localStorage.setItem("token", given);
}

/** Forgets the token in all tabs. One that was made for this purpose is revoked. */
export async function signOut() {
  const headers = { Authorization: `Bearer ${token()}` };
  localStorage.removeItem("token");
  await ask("v1/sign-in", { method: "DELETE", headers, signal: AbortSignal.timeout(3000) })
    .catch(() => warn("This browser has forgotten your key, but the cluster could not be told."));
}

/**
 * The token in what the user gave. An administrator's file has none, so the gateway exchanges it for one.
 * @param {string} text
 * @returns {Promise<string>}
 */
async function tokenIn(text) {
  const found = /(?:^\s*|Token:\s*)([0-9a-f]{64})(?![0-9a-z])/i.exec(text)?.[1];
  if (found) return found.toLowerCase();
  const count = (/** @type {string} */ kind) => text.split(`BEGIN ${kind}-----`).length - 1;
  if (!count("PRIVATE KEY")) throw new Error("this has no token: give a file that `helio keys` has made, or the 64 digits after Token: in it");
  // Authorities come with one certificate for each private key.
  if (count("CERTIFICATE") <= count("PRIVATE KEY")) throw new Error("this file can make any key, and must stay offline: choose admin.pem");
  if (!isSecureContext) throw new Error("a private key is not sent over plain HTTP: use HTTPS, or `helio console`");
  return (await json("v1/sign-in", { method: "POST", body: text })).token;
}
