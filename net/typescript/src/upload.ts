// Sends one image: in one request, or in pieces if a proxy refuses so large a body.

import { type Details, described } from "./details.js";
import { type Answer, type Transport, Retries, isFinal, parsed } from "./transport.js";
import { NotGatewayError, HeliographError, UPGRADE, ours } from "./errors.js";
import { NO_SUCH_ROUTE, UNROUTED, codeOf } from "./refusals.js";
import { type Payload, type Source, measure } from "./source.js";

/** Half of what nginx allows by default. */
const PIECE_BYTES = 512 << 10;
/** The statuses with which a gateway says that an upload is gone, busy, or elsewhere than the client thinks. */
const OUT_OF_STEP = [404, 409, 410, 423];
/** After so many of them without getting further, the refusal is the answer. */
const OUT_OF_STEP_MAX = 6;
/** Senders whose keys are remembered. */
const SENDERS_MAX = 1024;
/** The cluster may have forgotten an older key. */
const KEY_IDLE_MS_MAX = 3_600_000;
const IMAGE_ID = /^s[0-9]+\.[0-9]+$/;
const TUS = { "Tus-Resumable": "1.0.0" };

export interface Sending extends Details {
  /** Who sends, as receivers see it. */
  from: string;
  /** Who receives. */
  to: string | string[];
  /** File name for the receiver. */
  name?: string;
  /** Repeated with the same key, also by another process, the image is sent once. */
  key?: string;
}

/** An image that the cluster has accepted and stored. */
export interface Receipt {
  image: string;
  record: number;
  bytes: number;
  checksum: string;
  /** What the gateway changed, such as a file name that was too long. */
  notes?: string[];
}

interface Query extends Record<string, string> {
  from: string;
  to: string;
  name: string;
}

/** An image, and all that is sent with it. */
export interface Upload {
  payload: Payload;
  query: Query;
  details: Details;
  ownKey: string | undefined;
}

/** The idempotency key of one image. */
export interface UploadKey {
  key: string;
  /** The last image that was accepted under it. */
  after?: string;
  /** An earlier request had this image. */
  mayHaveArrived?: boolean;
}

/**
 * Sends images. The cluster remembers each idempotency key for days. So an image without a key of the user's follows an earlier one
 * under that one's key.
 */
export class Uploader {
  /** For each sender: keys that no call uses now, each with the last image that was accepted under it. */
  readonly #idle = new Map<string, { key: string; after: string; since: number }[]>();

  /** The receipt, once it is known to be for exactly these bytes. */
  async send(transport: Transport, upload: Upload, taken: UploadKey = this.takeKey(upload)): Promise<Receipt> {
    const followed = taken.after && (await uploadAfter(transport, upload, taken));
    if (followed) return this.onAccepted(upload, taken.key, followed);
    const key = taken.after ? crypto.randomUUID() : taken.key;
    return this.onAccepted(upload, key, await uploadFirst(transport, upload, key));
  }

  takeKey({ ownKey, query }: Upload): UploadKey {
    if (ownKey !== undefined) return { key: ownKey };
    const last = this.#idle.get(query.from)?.pop();
    if (last && Date.now() - last.since < KEY_IDLE_MS_MAX) return { key: last.key, after: last.after };
    // The others have been idle for longer.
    this.#idle.delete(query.from);
    return { key: crypto.randomUUID() };
  }

  /** Checks the receipt, and keeps the key for another image. */
  onAccepted({ payload, query, ownKey }: Upload, key: string, receipt: Receipt): Receipt {
    checked(payload, receipt);
    if (ownKey !== undefined || !IMAGE_ID.test(receipt.image)) return receipt;
    if (this.#idle.size > SENDERS_MAX) this.#idle.clear();
    const idle = this.#idle.get(query.from) ?? [];
    idle.push({ key, after: receipt.image, since: Date.now() });
    this.#idle.set(query.from, idle);
    return receipt;
  }
}

/** The caller may change its buffer and its objects as soon as it has the promise. */
export async function uploadOf(image: Source, sending: Sending): Promise<Upload> {
  const { from, to, path, modified, contentType, labels, name = path === undefined ? "image" : "", key } = sending;
  const details = {
    path,
    modified: modified instanceof Date ? new Date(modified) : modified,
    contentType,
    labels: new Map(labels instanceof Map ? labels : Object.entries(labels ?? {})),
  };
  const query = { from, to: [to].flat().join(), name };
  return { payload: await measure(image), query, details, ownKey: key == null ? undefined : String(key) };
}

/** An upload's query parameters except the sender, each with its `&`. */
export function parametersOf({ payload, query: { to, name }, details }: Upload): string {
  return `&${new URLSearchParams({ to, name })}${described(payload, details).query}`;
}

/** Nothing if the image has certainly not arrived, and needs a new key. */
async function uploadAfter(transport: Transport, upload: Upload, { key, after, mayHaveArrived }: UploadKey): Promise<Receipt | undefined> {
  const { payload, query } = upload;
  const address = `${after}?${new URLSearchParams({ from: query.from })}${parametersOf(upload)}`;
  const asking = { headers: { ...bodyHeaders(payload), "Idempotency-Key": key }, body: payload.body };
  const retries = new Retries(transport);
  for (let isFirst = !mayHaveArrived; ; isFirst = false) {
    try {
      return await (await transport.once("POST", `/v1/images/after/${address}`, asking)).document<Receipt>();
    } catch (error) {
      let failure = ours(error);
      if (codeOf(failure) === UNROUTED) throw failure;
      const isRefused = failure.status === 409 && !(failure instanceof NotGatewayError);
      if (isRefused || (isFirst && isFinal(failure))) return undefined;
      const isUnheard = failure instanceof NotGatewayError || codeOf(failure) === NO_SUCH_ROUTE;
      if (isUnheard && [404, 413].includes(failure.status)) {
        // A proxy refuses it, but an earlier attempt may have been accepted. Only a gateway that gets it can tell.
        transport.leave();
        failure = new HeliographError(0, `no gateway can tell whether the image has arrived: ${failure.message}`);
      }
      await retries.after(failure);
    }
  }
}

async function uploadFirst(transport: Transport, { payload, query, details }: Upload, key: string): Promise<Receipt> {
  const { body, length, checksum } = payload;
  const headers = { ...bodyHeaders(payload), "Idempotency-Key": key };
  const { query: more, isDemanded } = described(payload, details);
  // A gateway that would drop a path or labels refuses the longer route.
  const path = `/v1/images${isDemanded ? "/described" : ""}?${new URLSearchParams(query)}${more}`;
  try {
    return await transport.json<Receipt>("POST", path, { headers, body });
  } catch (error) {
    if (!(error instanceof NotGatewayError) || error.status !== 413 || length <= PIECE_BYTES) throw error;
    const facts = { from: query.from, to: query.to, filename: query.name, key, checksum };
    return new Resumable(transport, payload, `/v1/uploads${more.replace("&", "?")}`, facts, error).send();
  }
}

/** Sends a worker's result or output. It needs no key: the path identifies it. The worker handles a refused key and a full receiver. */
export async function uploadResult(transport: Transport, payload: Payload | undefined, path: string): Promise<void> {
  const asking = payload && { headers: bodyHeaders(payload), body: payload.body };
  const retries = new Retries(transport);
  let receipt: Receipt | { was_sent: true } | undefined;
  while (!receipt) {
    try {
      const answer = await transport.once("POST", path, asking);
      receipt = await answer.document(answer.status === 208 ? "was_sent" : "checksum");
    } catch (error) {
      if ([403, 507].includes(ours(error).status)) throw error;
      await retries.after(error);
    }
  }
  retries.onProgress();
  if (payload && "checksum" in receipt) checked(payload, receipt);
}

function bodyHeaders({ checksum }: Payload): Record<string, string> {
  return {
    "Content-Type": "application/octet-stream",
    "x-amz-checksum-crc64nvme": base64(checksum.match(/../g)!.map((digits) => parseInt(digits, 16))),
  };
}

/** Fails if the receipt is for other bytes. */
export function checked({ length, checksum }: Payload, receipt: Receipt): Receipt {
  if (receipt.bytes === length && receipt.checksum === checksum) return receipt;
  throw new HeliographError(
    0,
    `${length} bytes with the checksum ${checksum} were sent, but the receipt is for ${receipt.bytes} bytes with ` +
      `${receipt.checksum}: keep the image, check any proxy in between, and send it again with another key`,
  );
}

/** An upload by tus. It carries the image's key, so the image arrives once even if the upload has to begin again. */
class Resumable {
  readonly #transport: Transport;
  readonly #payload: Payload;
  readonly #endpoint: string;
  readonly #metadata: string;
  readonly #refusal: HeliographError;
  #path: string | undefined;
  #notes: string | null = null;
  /** None: the gateway must be asked. */
  #offset: number | undefined;

  constructor(transport: Transport, payload: Payload, endpoint: string, facts: Record<string, string>, refusal: HeliographError) {
    [this.#transport, this.#payload, this.#endpoint, this.#refusal] = [transport, payload, endpoint, refusal];
    const given = Object.entries(facts).filter(([, text]) => text);
    this.#metadata = given.map(([name, text]) => `${name} ${base64(new TextEncoder().encode(text))}`).join();
  }

  async send(): Promise<Receipt> {
    try {
      return await this.#transport.pinned(() => this.#send());
    } catch (error) {
      if (this.#path && isFinal(ours(error))) {
        await this.#transport.once("DELETE", this.#path, { headers: TUS }).then((answer) => answer.text(), () => undefined);
      }
      throw error;
    }
  }

  async #send(): Promise<Receipt> {
    const retries = new Retries(this.#transport);
    let refusals: HeliographError[] = [];
    for (let furthest = 0; ; ) {
      const before = this.#offset;
      try {
        const answer = await this.#ask();
        await answer.text();
        const receipt = this.#note(answer);
        if (receipt) return receipt;
      } catch (error) {
        const failure = ours(error);
        this.#offset = undefined;
        const isOutOfStep = this.#path && OUT_OF_STEP.includes(failure.status);
        if (isOutOfStep && refusals.push(failure) >= OUT_OF_STEP_MAX) throw refusals[0];
        if (isOutOfStep && before === undefined && failure.status !== 423) this.#path = undefined;
        await retries.after(isOutOfStep ? new HeliographError(0, failure.message) : failure);
      }
      if (before === undefined || this.#offset === undefined) continue;
      retries.onProgress();
      if (this.#offset > furthest) [furthest, refusals] = [this.#offset, []];
    }
  }

  #ask(): Promise<Answer> {
    const [start, { body, length }] = [this.#offset, this.#payload];
    if (!this.#path) {
      const headers = { ...TUS, "Upload-Length": String(length), "Upload-Metadata": this.#metadata };
      return this.#transport.once("POST", this.#endpoint, { headers });
    }
    if (start === undefined) return this.#transport.once("HEAD", this.#path, { headers: TUS });
    const headers = { ...TUS, "Upload-Offset": String(start), "Content-Type": "application/offset+octet-stream" };
    return this.#transport.once("PATCH", this.#path, { headers, body: body.slice(start, Math.min(start + PIECE_BYTES, length)) });
  }

  /** Notes how far the upload is. Returns the receipt, if there is one. */
  #note(answer: Answer): Receipt | undefined {
    const said = answer.headers.get("Heliograph-Receipt");
    let offset = parseInt(answer.headers.get("Upload-Offset") ?? "", 10);
    if (!this.#path) {
      [this.#path, offset] = [`/v1/uploads/${answer.headers.get("Location")?.split("/").pop()}`, 0];
      this.#notes = answer.headers.get("Heliograph-Note");
      const remedy = `An upload in pieces gets no receipt: check the proxy, or ${UPGRADE}`;
      if (said === null) throw new NotGatewayError(413, `${this.#refusal.message}. ${remedy}`);
    }
    const receipt = parsed<Receipt>(said ?? "");
    const notes = [this.#notes, answer.headers.get("Heliograph-Note")].flatMap((note) => note ?? []);
    if (receipt) return notes.length ? { notes, ...receipt } : receipt;
    if (!(offset > (this.#offset ?? -1) && offset <= this.#payload.length)) throw answer.fails("does not continue the upload");
    this.#offset = offset;
    return undefined;
  }
}

function base64(bytes: Iterable<number>): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}
