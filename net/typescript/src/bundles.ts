// Several small images in one request: a line of JSON that lists them, and then their bytes.

import type { Transport } from "./transport.js";
import { NotGatewayError, type HeliographError, ours } from "./errors.js";
import { NO_SUCH_ROUTE, codeOf } from "./refusals.js";
import type { Receipt } from "./upload.js";

/** Images of a bundle, and of any other request for a batch. */
export const BATCH_MAX = 128;
export const ITEM_BYTES_MAX = 1 << 20;
/** Keeps the list below 1 MiB. */
const QUERY_BYTES_MAX = 7 << 10;
/** The other fields of an item need no more. */
const FIELDS_BYTES_MAX = 768;
const BODY_BYTES_MAX = 8 << 20;
/** What nginx allows by default. */
const PROXY_BYTES_MAX = 1 << 20;
/** How long a refusal of bundles is remembered. */
const LIMITED_MS = 300_000;

export interface Item {
  /** Each parameter has its `&`. */
  query: string;
  data: Uint8Array | undefined;
  fields?: Record<string, string | number | undefined>;
}

/** A receipt if the status is 201, or else the reason. */
export type ItemAnswer = Receipt & { status: number; detail?: string };

/** Sends bundles, and learns how large they may be. */
export class Bundles {
  #limit = { bytes: 0, until: 0 };

  /** How many of the first items fit into one bundle. */
  countFitting(items: readonly Item[]): number {
    let bytesLeft = performance.now() < this.#limit.until ? this.#limit.bytes : BODY_BYTES_MAX;
    let count = 0;
    for (const { query, data } of items.slice(0, BATCH_MAX)) {
      const length = data?.length ?? 0;
      bytesLeft -= length + query.length + FIELDS_BYTES_MAX;
      if (bytesLeft < 0 || length > ITEM_BYTES_MAX || query.length > QUERY_BYTES_MAX) break;
      count++;
    }
    return count;
  }

  /** One try. The outcome of items past the last answer is unknown. Nothing if certainly no gateway has taken the request. */
  async send(transport: Transport, path: string, items: readonly Item[]): Promise<ItemAnswer[] | undefined> {
    const body = encode(items);
    try {
      const answer = await transport.once("POST", path, { headers: { "Content-Type": "application/octet-stream" }, body });
      const { answers } = await answer.document<{ answers: ItemAnswer[] }>("answers");
      const isValid = Array.isArray(answers) && answers.length <= items.length && answers.every((one) => Number.isInteger(one?.status));
      return isValid ? answers : [];
    } catch (error) {
      const bytes = limitAfter(ours(error), body.length);
      if (bytes === undefined) return [];
      this.#limit = { bytes, until: performance.now() + LIMITED_MS };
      return undefined;
    }
  }
}

/** The size of later bundles, if a proxy has refused this one, or has passed it on to a wrong address. */
function limitAfter(failure: HeliographError, bytes: number): number | undefined {
  const { status } = failure;
  const isUnknown = status === 405 || (status === 404 && codeOf(failure) === NO_SUCH_ROUTE);
  if (!(failure instanceof NotGatewayError)) return isUnknown ? 0 : undefined;
  if (status === 413) return bytes > PROXY_BYTES_MAX ? PROXY_BYTES_MAX : bytes / 2;
  return [403, 404, 405].includes(status) ? 0 : undefined;
}

function encode(items: readonly Item[]): Uint8Array {
  const list = items.map(({ query, data, fields }) => ({ ...fields, query: query.slice(1) || undefined, bytes: data?.length }));
  const pieces = [new TextEncoder().encode(`${JSON.stringify(list)}\n`), ...items.flatMap(({ data }) => (data ? [data] : []))];
  const body = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let offset = 0;
  for (const piece of pieces) {
    body.set(piece, offset);
    offset += piece.length;
  }
  return body;
}
