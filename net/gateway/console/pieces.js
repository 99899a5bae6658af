// Sends a file as a resumable upload, in requests that are small enough for the default limits of proxies.

import { isDemanded, parameters } from "./details.js";
import { token } from "./parts.js";

const PIECE_BYTES = 512 << 10;
/** A request of an upload that makes no progress for so long is tried again. */
export const SILENCE_MS = 120_000;
/** Stands for an answer after which the whole file is sent again. */
const AGAIN = 503;
/** For a gateway that cannot prove that it keeps a path or labels. Behind a balancer, it may be another than the one of this page. */
export const UPGRADE = "check any proxy, or upgrade the cluster to 0.7.0 or newer";

/** @param {string} text */
const base64 = (text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

/**
 * The status is 201 once the image is accepted.
 * @param {File} file
 * @param {import("./details.js").Fields} fields
 * @param {string} from
 * @param {string} to
 * @param {string} key
 * @param {(part: number) => void} onProgress
 * @param {AbortSignal} [stopping]
 * @returns {Promise<{ status: number, text?: string, notes?: string | null }>}
 */
export async function uploadInPieces(file, fields, from, to, key, onProgress, stopping) {
  const limit = () => AbortSignal.any([AbortSignal.timeout(SILENCE_MS), ...(stopping ? [stopping] : [])]);
  const always = { "Tus-Resumable": "1.0.0", ...(token() && { Authorization: `Bearer ${token()}` }) };
  const metadata = Object.entries({ from, to, key, filename: file.name }).map(([name, value]) => `${name} ${base64(value)}`);
  try {
    const headers = { ...always, "Upload-Length": `${file.size}`, "Upload-Metadata": metadata.join(",") };
    const created = await fetch(`v1/uploads/?${new URLSearchParams(parameters(fields))}`, { method: "POST", headers, signal: limit() });
    if (created.status !== 201) return await refusal(created);
    if (isDemanded(fields) && !created.headers.has("Heliograph-Receipt")) return { status: 404, text: `not sent, since its path or labels may be lost: ${UPGRADE}` };
    const notes = [created.headers.get("Heliograph-Note")];
    const place = new URL(created.headers.get("Location") ?? "", created.url);
    for (let offset = 0; offset < file.size; offset += PIECE_BYTES) {
      onProgress(offset / file.size);
      const headers = { ...always, "Upload-Offset": `${offset}`, "Content-Type": "application/offset+octet-stream" };
      const answer = await fetch(place, { method: "PATCH", headers, body: file.slice(offset, offset + PIECE_BYTES), signal: limit() });
      // The sign-in page of a proxy is "ok", too.
      if (!answer.ok || answer.headers.get("Upload-Offset") !== `${Math.min(file.size, offset + PIECE_BYTES)}`) return await refusal(answer);
      notes.push(answer.headers.get("Heliograph-Note"));
    }
    return { status: 201, notes: notes.filter(Boolean).join("; ") };
  } catch {
    return { status: 0, text: "The node does not answer. Is it running?" };
  }
}

/** @param {Response} answer */
async function refusal(answer) {
  const problem = await answer.json().catch(() => ({}));
  if (answer.ok) return { status: AGAIN, text: "not sent: something other than the gateway has answered; reload the page" };
  // 409 says that the upload was lost with its node.
  return { status: answer.status === 409 ? AGAIN : answer.status, text: problem.detail ?? `refused (${answer.status})` };
}
