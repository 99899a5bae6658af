// Why a gateway has refused a request, as a code.

import type { HeliographError } from "./errors.js";

/** No rule of a route takes the image. */
export const UNROUTED = "unrouted";
/** The gateway has no such URL, or no such method for it. */
export const NO_SUCH_ROUTE = "no_such_route";
/** The cluster has never heard of the client's key, or the client has none. */
export const UNKNOWN_KEY = "unknown_key";
/** The name is not registered. */
const UNKNOWN_RECEIVER = "unknown_receiver";
/** This gateway does not answer to the host name. Another one may. */
export const UNKNOWN_HOST = "unknown_host";

const codes = new WeakMap<HeliographError, string>();

/** Notes the `reason` of the gateway's answer, if that has one. */
export function withCode(failure: HeliographError, reason: unknown): HeliographError {
  if (typeof reason === "string") codes.set(failure, reason);
  return failure;
}

/** The gateway's code, if its answer has one. */
export function codeOf(failure: HeliographError): string | undefined {
  return codes.get(failure);
}

/** Whether the cluster does not know the key or the receiver. Another cluster may. */
export function isUnknown(failure: HeliographError): boolean {
  return [UNKNOWN_KEY, UNKNOWN_RECEIVER].includes(codeOf(failure) ?? "");
}
