// The path, time, content type and labels of an image, as a gateway takes them.

import { type GivenLabels, labelQuery } from "./labels.js";
import type { Payload } from "./source.js";

/** The years 1 to 9999, which RFC 3339 can write. A gateway reports that it leaves such a time out. */
const [MS_MIN, MS_MAX] = [-62_135_596_800_000, 253_402_300_799_000];

/** What is sent with an image, beside its name. */
export interface Details {
  /** A relative path with `/`, which ends with the file name. */
  path?: string;
  /** When the file was last changed; a text is RFC 3339. Otherwise a `File` or an open file tells it. */
  modified?: Date | string;
  /** Otherwise a `Blob` tells it. */
  contentType?: string;
  /** Up to 32, and 2 KiB in all. */
  labels?: GivenLabels;
}

/** The details as parameters of a query, each with its `&`, and whether the image must not be sent without them. */
export function described(payload: Payload, details: Details): { query: string; isDemanded: boolean } {
  const { path, modified = payload.modified, contentType = payload.contentType } = details;
  const time = typeof modified === "object" ? new Date(Math.min(Math.max(+modified, MS_MIN), MS_MAX)).toISOString() : modified;
  const given = Object.entries({ path, modified: time, content_type: contentType });
  const query = given.map(([name, text]) => (text === undefined ? "" : `&${new URLSearchParams({ [name]: text })}`));
  const labels = labelQuery(details.labels);
  return { query: query.join("") + labels, isDemanded: path !== undefined || labels !== "" };
}
