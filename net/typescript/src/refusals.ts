// Why a gateway has refused a request, as a code. Only this file knows the texts of gateways that send none.

import { ForeignError, type HeliographError } from "./errors.js";

/** No rule of a route takes the image. */
export const UNROUTED = "unrouted";
/** The gateway has no such URL. */
export const NO_SUCH_ROUTE = "no_such_route";
/** It is too old for the method, for a word after an inbox's name, or for `at_most`. */
export const NOT_UNDERSTOOD = "not_understood";
/** The cluster has never heard of the client's key, or the client has none. */
export const UNKNOWN_KEY = "unknown_key";
/** The name is not registered. */
const UNKNOWN_RECEIVER = "unknown_receiver";
/** This gateway does not answer to the host name. Another one may. */
export const UNKNOWN_HOST = "unknown_host";

const TEXTS: readonly [RegExp, string][] = [
  [/^there is nothing here/, NO_SUCH_ROUTE],
  [/^(this resource does not know|Invalid URL: Cannot parse|the query parameter "at_most")/, NOT_UNDERSTOOD],
  [/^requests for the host/, UNKNOWN_HOST],
  [/the image cannot be routed/, UNROUTED],
];

const codes = new WeakMap<HeliographError, string>();

/** Notes the `reason` of the gateway's answer, if that has one. */
export function withCode(failure: HeliographError, reason: unknown): HeliographError {
  if (typeof reason === "string") codes.set(failure, reason);
  return failure;
}

/** The gateway's code, or else the one for its text. */
export function codeOf(failure: HeliographError): string | undefined {
  return codes.get(failure) ?? TEXTS.find(([text]) => text.test(failure.message))?.[1] ?? unknownOf(failure);
}

/** Whether the cluster does not know the key or the receiver. Another cluster may. */
export function isUnknown(failure: HeliographError): boolean {
  return [UNKNOWN_KEY, UNKNOWN_RECEIVER].includes(codeOf(failure) ?? "");
}

function unknownOf(failure: HeliographError): string | undefined {
  if (failure instanceof ForeignError) return undefined;
  const { status, message } = failure;
  if (status === 401 || (status === 403 && message.includes("this cluster does not know the key"))) return UNKNOWN_KEY;
  return status === 404 && /unknown receiver|registered/.test(message) ? UNKNOWN_RECEIVER : undefined;
}
