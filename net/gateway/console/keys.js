// Who is signed in, and what their key allows. The cluster judges every request; this only decides what the pages offer.

import { json, token } from "./parts.js";

const PATIENCE_MS = 15_000;

/**
 * @typedef {{ has_keys: boolean, administer: boolean, name: string, send_as: string[], send_to: string[], receive: string[],
 *   read: string[] }} Rights
 */

/** @type {{ token: string, rights: Rights } | undefined} */
let known;

/**
 * Fails with the status 401 or 403 if the user must sign in.
 * @returns {Promise<Rights>}
 */
export async function rights() {
  const own = token();
  if (!known || known.token !== own) known = { token: own, rights: await json("v1/rights", { signal: AbortSignal.timeout(PATIENCE_MS) }) };
  return known.rights;
}

/** The cluster has refused the key, so `rights` must ask again. */
export function doubt() {
  known = undefined;
}

/** @param {{ status?: number }} error */
export const isShutOut = (error) => error.status === 401 || error.status === 403;

/** @param {Rights} rights */
export const maySend = (rights) => rights.administer || rights.send_to.length > 0;

/** @param {Rights} rights */
export const mayRead = (rights) => rights.administer || rights.receive.length > 0 || rights.read.length > 0;

/** @type {(patterns: string[], name: string) => boolean} */
const fits = (patterns, name) => patterns.some((pattern) => new RegExp(`^${pattern.replaceAll(".", "\\.").replaceAll("*", ".*")}$`).test(name));

/** @type {(rights: Rights, name: string) => boolean} */
export const maySendTo = (rights, name) => !name.startsWith("@") && (rights.administer || fits(rights.send_to, name));

/** @type {(rights: Rights, name: string) => boolean} */
export const mayReceiveFrom = (rights, name) => rights.administer || fits(rights.receive, name);

/** @type {(rights: Rights, name: string) => boolean} */
export const mayReadFrom = (rights, name) => !name.includes("@") && (mayReceiveFrom(rights, name) || fits(rights.read, name));

/**
 * A name under which the key may send: the wanted one if that is allowed. A key that only receives puts images back under its own.
 * @param {Rights} rights
 * @param {string} wanted
 */
export function senderName(rights, wanted) {
  // If the wanted name is not allowed, it is the first that the key's `--send-as` allows.
  return fits(rights.send_as, wanted) ? wanted : rights.send_as[0]?.replaceAll("*", wanted) ?? ((!rights.administer && rights.name) || wanted);
}

/**
 * The address of the page that is of most use with this key.
 * @param {Rights} rights
 */
export async function landing(rights) {
  if (rights.administer) return "#/";
  if (!mayRead(rights)) return maySend(rights) ? "#/send" : "#/";
  const { inboxes } = await json("v1/inboxes").catch(() => ({ inboxes: [] }));
  return inboxes.length === 1 ? `#/inboxes/${encodeURIComponent(inboxes[0].name)}` : "#/inboxes";
}
