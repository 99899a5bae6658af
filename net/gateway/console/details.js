// The path, time, content type and labels of an image. They are kept as fields, the way a sealed image has them inside: `path`,
// `modified_ns`, `content_type`, `origin` and `label.KEY`. No gateway sees those of a sealed image, so their bounds are checked here.

const PATH_BYTES_MAX = 1024;
const NAME_BYTES_MAX = 255;
const LABELS_MAX = 32;
const LABELS_BYTES_MAX = 2048;
/** Nanoseconds since 1970 must fit into 64 bits. */
const MS_MAX = 9_223_372_036_854;
const LABEL = "label.";

/** @typedef {[string, string][]} Fields */

/** @param {string} text */
const bytesOf = (text) => new TextEncoder().encode(text).length;

/**
 * Labels that were typed, one in each line. Fails with the remedy.
 * @param {string} text
 * @returns {Fields}
 */
export function typedLabels(text) {
  const labels = new Map();
  for (const line of text.split("\n").filter((line) => line.trim())) {
    const [, key, value] = /^\s*([\w.-]{1,128})=(.*)$/s.exec(line) ?? [];
    if (!key || line.includes("\0")) throw new Error(`"${line}" is not a label: write key=value, with letters, digits, . _ or - in the key.`);
    if (labels.has(key)) throw new Error(`The label ${key} is there twice: give it once.`);
    labels.set(key, value);
  }
  checkLabels([...labels]);
  return [...labels].map(([key, value]) => [LABEL + key, value]);
}

/**
 * Splits labels that were typed in one line. A comma belongs to a value, unless another label follows it.
 * @param {string} line
 */
export const splitLabels = (line) => line.split(/,\s*(?=[\w.-]+=)/).map((label) => label.trim());

/**
 * As `typedLabels`, for one line.
 * @param {string} line
 * @returns {Record<string, string>}
 */
export function labelsOfLine(line) {
  return Object.fromEntries(typedLabels(splitLabels(line).join("\n")).map(([key, value]) => [key.slice(LABEL.length), value]));
}

/**
 * Fails with the remedy if these are too many for one image.
 * @param {string[][]} labels Keys and values.
 */
export function checkLabels(labels) {
  if (labels.length > LABELS_MAX || bytesOf(labels.flat().join("")) > LABELS_BYTES_MAX) {
    throw new Error(`An image has at most ${LABELS_MAX} labels, with ${LABELS_BYTES_MAX} bytes in all: give fewer or shorter ones.`);
  }
}

/**
 * What the browser knows of a file, and what of that cannot be sent.
 * @param {File} file
 * @param {string} path Empty unless the file is from a folder.
 * @returns {{ fields: Fields, notes: string[] }}
 */
export function fieldsOfFile(file, path) {
  /** @type {Fields} */
  const fields = [];
  const notes = [];
  const isValid = path.split("/").every((part) => !/^\.{0,2}$/.test(part) && bytesOf(part) <= NAME_BYTES_MAX);
  if (isValid && bytesOf(path) <= PATH_BYTES_MAX) fields.push(["path", path]);
  else if (path) notes.push("its path is too long or has a part that is no name, and was left out");
  if (Math.abs(file.lastModified) > MS_MAX) notes.push("its time is not between 1678 and 2261, and was left out");
  else fields.push(["modified_ns", `${BigInt(Math.trunc(file.lastModified)) * 1_000_000n}`]);
  if (/^[\w.+-]{1,127}\/[\w.+-]{1,127}$/.test(file.type)) fields.push(["content_type", file.type]);
  return { fields, notes };
}

/**
 * The fields as parameters of a query.
 * @param {Fields} fields
 * @returns {[string, string][]}
 */
export function parameters(fields) {
  return fields.map(([key, value]) => {
    if (key === "modified_ns") return ["modified", new Date(msOf(value)).toISOString()];
    return key.startsWith(LABEL) ? ["label", `${key.slice(LABEL.length)}=${value}`] : [key, value];
  });
}

/**
 * Whether the image must not be sent without its fields.
 * @param {Fields} fields
 */
export const isDemanded = (fields) => fields.some(([key]) => key === "path" || key.startsWith(LABEL));

/**
 * The fields of a sealed image, as a list of images has them.
 * @param {string[]} flat Key, value, key, and so on.
 * @returns {{ path?: string, modified?: number, content_type?: string, origin?: string, labels: Record<string, string> }}
 */
export function listed(flat) {
  const fields = new Map(flat.flatMap((key, at) => (at % 2 ? [] : [[key, flat[at + 1] ?? ""]])));
  const labels = [...fields].filter(([key]) => key.startsWith(LABEL)).map(([key, value]) => [key.slice(LABEL.length), value]);
  const ns = fields.get("modified_ns") ?? "";
  const modified = /^-?\d{1,19}$/.test(ns) ? msOf(ns) : undefined;
  // Without one inside, that of a replay stays.
  const origin = fields.has("origin") ? { origin: fields.get("origin") } : {};
  return { path: fields.get("path"), modified, content_type: fields.get("content_type"), ...origin, labels: Object.fromEntries(labels) };
}

/**
 * The inverse of `listed`, for an image that is sent on.
 * @param {import("./selection.js").Image} image
 * @returns {Fields}
 */
export function fieldsOf({ path, modified, content_type, origin, from, labels }) {
  const ns = modified === undefined || modified === null ? "" : `${BigInt(new Date(modified).getTime()) * 1_000_000n}`;
  /** @type {Fields} */
  const own = [["path", path ?? ""], ["modified_ns", ns], ["content_type", content_type ?? ""], ["origin", origin ?? from]];
  return [...own.filter(([, value]) => value), ...Object.entries(labels ?? {}).map(([key, value]) => /** @type {[string, string]} */ ([LABEL + key, value]))];
}

/** @param {string} ns */
function msOf(ns) {
  return Number(BigInt(ns) / 1_000_000n);
}
