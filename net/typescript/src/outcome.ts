// Turns the return value of a worker's function into requests. The gateway adds what is inherited from the input.

import { MisuseError } from "./errors.js";
import { type Abortable, finish, finishOne } from "./handler.js";
import { type GivenLabels, isPlain, labelQuery } from "./labels.js";

/** No cluster takes a larger image. */
const RESULT_BYTES_MAX = 1 << 30;
const OUTPUTS_MAX = 10_000;
/** No valid name, type and labels need more. A server may not even answer a much longer request. */
const QUERY_BYTES_MAX = 8 << 10;

/** The image is done, and `resultTo` gets nothing for it. */
export const NO_RESULT: unique symbol = Symbol.for("heliograph.NO_RESULT");

/** What differs from the input. */
interface Changes {
  name?: string;
  /** They replace inherited labels with the same key. */
  labels?: GivenLabels;
  /** Keys of inherited labels that it leaves out. */
  removeLabels?: string | readonly string[];
}

export interface OutputOptions extends Changes {
  contentType?: string;
  /** By default the receivers of the result. */
  to?: string | string[];
}

export interface PassOnOptions extends Changes {
  /** They are accepted first, and each only once. */
  outputs?: Iterable<Output>;
}

export interface ResultOptions extends PassOnOptions {
  contentType?: string;
}

/** A further image that a worker makes, such as a crop. By default it is named STEM-N.EXT. */
export class Output {
  readonly data: Uint8Array;
  readonly options: OutputOptions;

  constructor(data: Uint8Array, options: OutputOptions = {}) {
    this.data = bytesOf(data, "an output");
    this.options = optionsOf(options, ["name", "labels", "contentType", "to", "removeLabels"]);
  }
}

/** New bytes, with the input's path, time, origin and labels. */
export class Result {
  readonly data: Uint8Array;
  readonly options: ResultOptions;

  constructor(data: Uint8Array, options: ResultOptions = {}) {
    this.data = bytesOf(data, "the result");
    this.options = optionsOf(options, ["name", "labels", "contentType", "outputs", "removeLabels"]);
  }
}

/** The input is its own result, and is not uploaded. */
export class PassOn {
  readonly options: PassOnOptions;

  constructor(options: PassOnOptions = {}) {
    this.options = optionsOf(options, ["name", "labels", "outputs", "removeLabels"]);
  }
}

/** One image to send. */
export interface Part {
  /** Under the input's address. */
  endpoint: string;
  /** None for the input's own bytes. */
  data: Uint8Array | undefined;
  /** Each parameter has its `&`. */
  query: string;
  /** In place of the worker's receivers. */
  to?: string | undefined;
}

export function isOutcome(value: unknown): boolean {
  return [Result, PassOn, Output].some((kind) => value instanceof kind);
}

/** What the function returns, or all that it yields. */
export async function collect(run: () => unknown, abort: Abortable, hasReceivers: boolean): Promise<unknown> {
  const pieces: Uint8Array[] = [];
  let length = 0;
  let declined: typeof NO_RESULT | undefined;
  const onYield = (piece: unknown): void => {
    if (piece instanceof Uint8Array) {
      pieces.push(new Uint8Array(piece));
      length += piece.length;
    } else if (piece === NO_RESULT) {
      declined = NO_RESULT;
    } else if (hasReceivers || isOutcome(piece)) {
      throw new TypeError("a worker's function yields its result as pieces of type Uint8Array");
    }
    if (length > RESULT_BYTES_MAX) throw new RangeError("the result is larger than any cluster takes");
  };
  const value = (await finish(run(), { onYield, abort })) ?? declined;
  if (!pieces.length) return value;
  if (value !== undefined) throw new TypeError("a worker's function yields its result or returns it, but not both");
  return new Uint8Array(await new Blob(pieces as BlobPart[]).arrayBuffer());
}

/**
 * The outcomes in the `Map` that a function has returned for these images. Each ends or fails by itself.
 *
 * Positions prove nothing, since the function may have sorted a copy of its array.
 */
export async function collectEach<T>(
  returned: unknown,
  images: readonly unknown[],
  abort: Abortable,
  outcomeOf: (member: unknown) => Promise<T>,
): Promise<PromiseSettledResult<T>[]> {
  const refuse = (): never => {
    const remedy = "return a Map, such as new Map(images.map((image) => [image, outcomeOf(image)]))";
    throw new MisuseError(`the function did not say which outcome belongs to which image, so the images stay: ${remedy}`);
  };
  const value = (await finishOne(returned, { onYield: refuse, abort })) ?? undefined;
  // A batch function may return NO_RESULT instead of the Map, or nothing if there is no `resultTo`.
  const byImage = value === undefined || value === NO_RESULT ? new Map(images.map((image) => [image, value])) : value;
  if (!(byImage instanceof Map)) {
    // A rejection that nobody handles would end the process.
    if (Array.isArray(byImage)) await Promise.allSettled(byImage);
    return refuse();
  }
  if (byImage.size !== images.length || !images.every((image) => byImage.has(image))) {
    await Promise.allSettled(byImage.values());
    throw new TypeError(`the keys of the function's Map must be its ${images.length} images: set an outcome for each`);
  }
  const list = images.map((image): unknown => byImage.get(image));
  const outcomes = await Promise.allSettled(list.map((member) => outcomeOf(member)));
  const members = await Promise.allSettled(list);
  const views = members.flatMap((member) => (member.status === "fulfilled" && member.value instanceof Uint8Array ? [member.value] : []));
  if (views.some((view, index) => views.slice(0, index).some((earlier) => overlap(view, earlier)))) {
    throw new TypeError("the function returned one buffer for several images: return new Result(buffer), which copies it");
  }
  return outcomes;
}

function overlap(one: Uint8Array, other: Uint8Array): boolean {
  return one.buffer === other.buffer && one.byteOffset < other.byteOffset + other.length && other.byteOffset < one.byteOffset + one.length;
}

/** The outputs, and then the result. Empty if there is no result. */
export function partsOf(outcome: unknown): Part[] {
  if (outcome === NO_RESULT) return [];
  if (outcome instanceof Uint8Array) return [{ endpoint: "result", data: bytesOf(outcome, "the result"), query: "" }];
  if (!(outcome instanceof Result || outcome instanceof PassOn)) {
    throw new TypeError(`the result has the type ${typeof outcome}: return a Uint8Array, a Result, a PassOn or NO_RESULT`);
  }
  const data = outcome instanceof Result ? outcome.data : undefined;
  const query = queryOf(outcome.options);
  // A gateway that would ignore the query does not have the longer endpoint.
  const endpoint = (data ? "result" : "forward") + (query && "/described");
  const parts = listOf(outcome.options.outputs ?? []).map((output, index) => partOf(output, index + 1));
  return [...parts, { endpoint, data, query }];
}

function partOf(output: unknown, number: number): Part {
  if (!(output instanceof Output)) throw new TypeError(`output ${number} is no Output: write new Output(data), and await promises first`);
  if (number > OUTPUTS_MAX) throw new RangeError(`an image has at most ${OUTPUTS_MAX} outputs`);
  const { data, options } = output;
  const to = options.to == null ? undefined : [options.to].flat().join();
  return { endpoint: `outputs/${number}`, data, query: queryOf(options), to };
}

/** A copy, since the function may use its buffer again. */
function bytesOf(data: unknown, what: string): Uint8Array {
  if (!(data instanceof Uint8Array)) throw new TypeError(`the data of ${what} must be a Uint8Array`);
  if (!data.length) throw new RangeError(`${what} is empty: an image has at least one byte, and NO_RESULT means no result`);
  return new Uint8Array(data);
}

/** Refuses the usual mistakes before any output is sent. The gateway checks the rest. */
function queryOf({ name, contentType, labels = {}, removeLabels = [] }: ResultOptions): string {
  if (!(labels instanceof Map) && !isRecord(labels)) throw new TypeError("`labels` is an object or a Map: await promises first");
  const removed = [removeLabels].flat();
  const keys: string[] = labels instanceof Map ? [...labels.keys()] : Object.keys(labels);
  const wrong = [...keys, ...removed].find((key) => !/^[\w.-]+$/.test(key));
  if (wrong !== undefined) throw new TypeError(`${JSON.stringify(wrong)} is not the key of a label: use letters, digits, '.', '_' and '-'`);
  if (name !== undefined && /^\.{0,2}$|\//.test(name)) throw new TypeError(`the name ${JSON.stringify(name)} must be a file name, without a directory`);
  let query = labelQuery(labels, (value, key) => textOf(value, `the label ${JSON.stringify(key)}`));
  query += removed.map((key) => labelQuery({ "@remove": key })).join("");
  if (name !== undefined) query += `&file_name=${encodeURIComponent(textOf(name, "the name"))}`;
  if (contentType !== undefined) query += `&content_type=${encodeURIComponent(textOf(contentType, "the content type"))}`;
  if (query.length <= QUERY_BYTES_MAX) return query;
  throw new RangeError("the name or the labels are too long: a name has at most 255 bytes, and the labels that a worker adds 2 KiB");
}

function textOf(value: unknown, what: string): string {
  if (["string", "number", "bigint", "boolean"].includes(typeof value)) return String(value);
  throw new TypeError(`${what} must be a text, a number or a boolean, not ${value === null ? "null" : typeof value}`);
}

/** A copy, since the function may use its options, labels and lists again. */
function optionsOf<Options extends OutputOptions & PassOnOptions>(options: Options, known: string[]): Options {
  // `new PassOn({ score })` would lose its label.
  const unknown = isRecord(options) ? Object.keys(options).find((name) => !known.includes(name)) : String(options);
  if (unknown !== undefined) throw new TypeError(`there is no option \`${unknown}\`: use { ${known.join(", ")} }`);
  const copies = known.filter((name) => name in options).map((name) => [name, options[name as keyof Options]]);
  const copy = Object.fromEntries(copies) as Options;
  if (copy.labels instanceof Map) copy.labels = new Map([...copy.labels].map(([key, value]) => [key, copyOf(value)]));
  else if (copy.labels && isRecord(copy.labels)) copy.labels = copyOf({ ...copy.labels });
  if (copy.removeLabels != null) copy.removeLabels = [copy.removeLabels].flat();
  if (Array.isArray(copy.to)) copy.to = [...copy.to];
  if (copy.outputs != null) copy.outputs = listOf(copy.outputs);
  return copy;
}

function copyOf<T>(value: T): T {
  if (Array.isArray(value)) return value.map(copyOf) as T;
  return isPlain(value) ? (Object.fromEntries(Object.entries(value).map(([key, member]) => [key, copyOf(member)])) as T) : value;
}

/** Runs a generator now, while its variables are still those of this image. One output too many is enough to refuse them. */
function listOf(outputs: Iterable<Output>): Output[] {
  const list: Output[] = [];
  // `Array.from` would take a promise for an empty list.
  for (const output of outputs) if (list.push(output) > OUTPUTS_MAX) break;
  return list;
}

function isRecord(value: unknown): boolean {
  return Object.prototype.toString.call(value) === "[object Object]";
}
