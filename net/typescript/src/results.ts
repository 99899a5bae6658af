// Sends the outcome of a job: its outputs, and then the result that finishes its image.

import { BATCH_MAX, Bundles, type Item } from "./bundles.js";
import { type Transport, isFinal } from "./transport.js";
import { NotGatewayError, HeliographError, ours } from "./errors.js";
import { countInOrder } from "./key_order.js";
import type { Input } from "./leasing.js";
import { Reminder } from "./log.js";
import type { Part } from "./outcome.js";
import { poolPath } from "./pools.js";
import { proofQuery } from "./proof.js";
import { payloadOf } from "./source.js";
import { pause } from "./time.js";
import { checked, uploadResult } from "./upload.js";

/** The pauses before a result is offered again. */
const PAUSE_MS_MIN = 250;
const PAUSE_MS_MAX = 2000;
/** A key that is refused this often, while it may renew the lease, lacks a right. The pauses outlast the spread of a revocation. */
const REFUSALS_MAX = 4;
/** Refusals of a single image: the input is damaged, or a proxy finds the labels too long. */
const OF_IMAGE = [410, 414, 431];
/** Refusals of receivers. They concern a single image if its function has chosen them. */
const OF_RECEIVERS = [400, 403, 404, 409];

/** An image, with its parts if it is to be finished. */
interface Outcome {
  input: Input;
  parts: readonly Part[] | undefined;
}

/** The results of one worker. */
export class Results {
  readonly #pool: string;
  /** Their receivers; empty if there are none. */
  readonly #to: string;
  readonly #from: string | undefined;
  readonly #bundles = new Bundles();
  #defaultFrom: string | undefined;

  constructor(pool: string, to: string, from?: string) {
    this.#pool = pool;
    this.#to = to;
    this.#from = from;
  }

  get hasReceivers(): boolean {
    return this.#to !== "";
  }

  /** Finishes the image. False if it is gone, or at a stop while a receiver is full. Statuses 413 and 422 are the result's fault. */
  async deliver(input: Input, parts: readonly Part[], stop?: AbortSignal): Promise<boolean> {
    if (!parts.length) {
      const path = poolPath(this.#pool, `/images/${input.facts.place}/done`, { inbox: input.inbox });
      await input.transport.json("POST", path + proofQuery(input.facts.proof), { expects: "images" });
    }
    let sent = 0;
    let atOnce = BATCH_MAX;
    while (sent < parts.length) {
      const outputs = parts.slice(sent, Math.min(sent + atOnce, parts.length - 1));
      const count = this.#bundles.countFitting(outputs.map(({ query, to = "", data }) => ({ query: query + to, data })));
      if (count > 1) {
        const accepted = await this.#sendOutputs(input, sent + 1, outputs.slice(0, count));
        sent += accepted;
        // As in TCP's slow start, so that a full receiver is not offered all outputs again and again.
        atOnce = Math.max(2 * accepted, 2);
        if (accepted === count) continue;
      }
      if (!(await this.#sendAlone(input, parts[sent]!, stop))) return false;
      sent++;
    }
    return true;
  }

  /** The fast path, in one try. Tells for the first images, at least one, whether it has finished them. The others need `deliver`. */
  async deliverTogether(outcomes: readonly Outcome[]): Promise<boolean[]> {
    const withOutputs = outcomes.findIndex(({ parts = [] }) => parts.length > 1);
    const inOrder = countInOrder(outcomes.map(({ input, parts }) => ({ facts: input.facts, ending: parts?.length })));
    const plain = outcomes.slice(0, withOutputs < 0 ? inOrder : Math.min(inOrder, withOutputs));
    const first = plain.slice(0, this.#bundles.countFitting(plain.map(({ parts }) => parts?.[0] ?? { query: "", data: undefined })));
    if (first.length < 2) return [false];
    const done = first.filter(({ parts }) => parts?.length === 0).map(({ input }) => input);
    const results = first.flatMap(({ input, parts = [] }) => parts.map((part) => ({ input, part })));
    const finished = new Set((await Promise.all([this.#finishAll(done), this.#sendAll(results)])).flat());
    return first.map(({ input }) => finished.has(input));
  }

  /** Returns those that are finished. */
  async #finishAll(inputs: Input[]): Promise<Input[]> {
    if (!inputs[0]) return [];
    const { transport, inbox } = inputs[0];
    const path = poolPath(this.#pool, "/batch/done", { inbox, places: inputs.map(({ facts }) => facts.place).join() });
    const proof = proofQuery(...inputs.map(({ facts }) => facts.proof));
    return transport.once("POST", path + proof).then((answer) => answer.document("images")).then(() => inputs, () => []);
  }

  /** Returns those that are finished. */
  async #sendAll(results: { input: Input; part: Part }[]): Promise<Input[]> {
    if (!results[0]) return [];
    const { transport, inbox } = results[0].input;
    const path = poolPath(this.#pool, "/batch/results", { inbox, from: await this.#sender(transport), to: this.#to });
    const checksums = results.map(({ part }) => part.data && payloadOf(part.data).checksum);
    const items = results.map(({ input, part }, index): Item => ({ ...part, fields: { place: input.facts.place, checksum: checksums[index] } }));
    const proof = proofQuery(...results.map(({ input }) => input.facts.proof));
    const answers = (await this.#bundles.send(transport, path + proof, items)) ?? [];
    return answers.flatMap(({ status, checksum }, index) =>
      status === 201 && checksum === (checksums[index] ?? checksum) ? results[index]!.input : [],
    );
  }

  /** One try. Returns how many of the first are accepted; `#sendAlone` finds out what is wrong with the next. */
  async #sendOutputs({ transport, inbox, facts }: Input, first: number, outputs: readonly Part[]): Promise<number> {
    const path = poolPath(this.#pool, `/images/${facts.place}/outputs`, { inbox, first, from: await this.#sender(transport), to: this.#to });
    const payloads = outputs.map(({ data }) => payloadOf(data!));
    const items = outputs.map(({ query, data, to }, index): Item => ({ query, data, fields: { to, checksum: payloads[index]!.checksum } }));
    const answers = (await this.#bundles.send(transport, path + proofQuery(facts.proof), items)) ?? [];
    for (const [index, answer] of answers.entries()) {
      if (answer.status === 201) checked(payloads[index]!, answer);
      else if (answer.status !== 208) return index;
    }
    return answers.length;
  }

  async #sendAlone(input: Input, part: Part, stop?: AbortSignal): Promise<boolean> {
    try {
      return await this.#send(input, part, stop);
    } catch (error) {
      const { status, message } = ours(error);
      throw OF_IMAGE.includes(status) || (part.to !== undefined && OF_RECEIVERS.includes(status)) ? new HeliographError(422, message) : error;
    }
  }

  async #sender(transport: Transport): Promise<string> {
    return this.#from ?? (this.#defaultFrom ??= await allowedSender(transport, this.#pool));
  }

  async #send({ transport, inbox, facts, subject, lease, guard }: Input, part: Part, stop?: AbortSignal): Promise<boolean> {
    const payload = part.data && payloadOf(part.data);
    const full = new Reminder();
    let refusals = 0;
    for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(pauseMs * 2, PAUSE_MS_MAX)) {
      const from = await this.#sender(transport);
      const path = poolPath(this.#pool, `/images/${facts.place}/${part.endpoint}`, { inbox, from, to: part.to ?? this.#to }) + part.query;
      const failure = await uploadResult(transport, payload, path + proofQuery(facts.proof)).then(() => undefined, ours);
      if (!failure) break;
      if (failure.status === 404 ? failure instanceof NotGatewayError : ![403, 507].includes(failure.status)) throw failure;
      guard.end();
      // If the key was revoked, this waits for a new one.
      const isLeased = await lease.restart();
      if (failure.status === 404 && !isLeased) return false;
      refusals = failure.status === 403 ? refusals + 1 : 0;
      // With 404 for an image that is still leased, it is a receiver that was not found.
      if (failure.status === 404 || refusals >= REFUSALS_MAX) throw failure;
      if (refusals) this.#defaultFrom = undefined;
      else full.warn(`${subject}: the result waits, since a receiver is full: ${failure.message}`);
      if (stop?.aborted) return false;
      await pause(pauseMs, stop);
    }
    full.end(`${subject}: the result is delivered`);
    return true;
  }
}

/** The pool's name if the key may send under it, or else a name under which it may. */
async function allowedSender(transport: Transport, pool: string): Promise<string> {
  try {
    const key = await transport.json<{ name: string; send_as: string[] }>("GET", "/v1/rights", { expects: "send_as", final: [403, 404] });
    const names = [pool, key.name, ...key.send_as.filter((pattern) => !pattern.includes("*"))];
    return names.find((name) => key.send_as.some((pattern) => matches(pattern, name))) ?? pool;
  } catch (error) {
    // A proxy may not pass this route on.
    if (isFinal(ours(error))) return pool;
    throw error;
  }
}

function matches(pattern: string, name: string): boolean {
  return new RegExp(`^${pattern.replace(/[^\w*]/g, "\\$&").replace(/\*+/g, ".*")}$`).test(name);
}
