// Labels as text. A value gives the same label in a send, a filter and a worker's result, and in every language.

/** What JSON can hold. */
export type LabelValue = string | number | bigint | boolean | null | readonly LabelValue[] | { readonly [key: string]: LabelValue };

/** Keys and their values. */
export type LabelValues = Readonly<Record<string, LabelValue>> | ReadonlyMap<string, LabelValue>;

/** Keys and their texts. */
export type Labels = Readonly<Record<string, string>> | ReadonlyMap<string, string>;

/**
 * `LabelValues` as a field of options. Programs put any of those into it, and programs that put `Labels` into it read
 * it as `Labels`. Only `any` allows both.
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type GivenLabels = Readonly<Record<string, any>> | ReadonlyMap<string, any>;

/** Makes a text of a value of any other type, or throws. */
type Fallback = (value: unknown, key: string) => string;

/** Labels as parameters of a query, each with its `&`. */
export function labelQuery(labels: LabelValues = {}, fallback: Fallback = (value) => String(value)): string {
  const pairs: [string, unknown][] = labels instanceof Map ? [...labels] : Object.entries(labels);
  return pairs.map(([key, value]) => queryOf(key, value, fallback)).join("");
}

/** Whether it is an object that only has its members. */
export function isPlain(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]" && !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype);
}

function queryOf(key: string, value: unknown, fallback: Fallback): string {
  if (key.includes("=")) throw new TypeError(`${JSON.stringify(key)} is not the key of a label: use letters, digits, '.', '_' and '-'`);
  const members = isPlain(value) ? Object.entries(value) : [];
  if (members.length) return members.map(([inner, member]) => queryOf(`${key}.${escaped(inner)}`, member, fallback)).join("");
  // Unlike `URLSearchParams`, this refuses half a character instead of replacing it.
  return `&label=${encodeURIComponent(`${key}=${textOf(value, (other) => fallback(other, key), String)}`)}`;
}

/** As in a sidecar. */
function escaped(key: string): string {
  return key.normalize().replace(/[^\w.-]/gu, (letter) => `_x${letter.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}_`);
}

function textOf(value: unknown, fallback: (value: unknown) => string, quote: (text: string) => string): string {
  const inner = (member: unknown): string => textOf(member, fallback, JSON.stringify);
  if (typeof value === "string") return quote(value);
  if (typeof value === "number") return textOfNumber(value);
  if (value === null || typeof value === "boolean" || typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(inner).join()}]`;
  if (!isPlain(value)) return quote(fallback(value));
  const members = Object.entries(value).map(([key, member]) => `${inner(key)}:${inner(member)}`);
  return `{${members.join()}}`;
}

/** The fewest digits that give this number, without an exponent. */
function textOfNumber(value: number): string {
  const [, sign, first, rest = "", exponent] = /^(-?)(\d)(?:\.(\d+))?e(.*)$/.exec(String(value)) ?? [];
  if (exponent === undefined) return String(value).replace("Infinity", "inf");
  const digits = `${first}${rest}`;
  const power = Number(exponent);
  return `${sign}${power < 0 ? `0.${"0".repeat(-power - 1)}${digits}` : digits.padEnd(power + 1, "0")}`;
}
