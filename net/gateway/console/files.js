// Files that the user gives to a page: chosen and dropped ones, folders included, and the text of a key file.

/** Folders below a dropped one. A path with more cannot be sent, and links may lead in a circle. */
const DEPTH_MAX = 512;

/** @typedef {{ path: string, file: File } | { path: string, error: Error }} Found */

/**
 * The files of an input. Only those from a folder have a path.
 * @param {FileList} list
 * @returns {Found[]}
 */
export function chosen(list) {
  // In this path, Chrome has a slash for each backslash of the name.
  return [...list].map((file) => ({ file, path: file.webkitRelativePath && file.webkitRelativePath.slice(0, -file.name.length) + file.name }));
}

/**
 * The files of a drop. Only those from a folder have a path.
 * @param {DataTransfer} transfer
 * @returns {Promise<Found[]>}
 */
export async function dropped(transfer) {
  // The browser takes the items back when the event is over.
  const items = [...transfer.items].map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {Found[]} */
  const found = [];
  for (const { entry, file } of items) {
    if (entry?.isDirectory) await walk(entry, entry.name, found);
    else if (file) found.push({ path: "", file });
  }
  return found;
}

/**
 * @param {FileSystemEntry} entry
 * @param {string} path
 * @param {Found[]} found
 */
async function walk(entry, path, found) {
  try {
    if (entry.isFile) {
      const file = await new Promise((done, fail) => /** @type {FileSystemFileEntry} */ (entry).file(done, fail));
      found.push({ path, file });
      return;
    }
    if (path.split("/").length > DEPTH_MAX) throw new Error("it lies too deep");
    const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
    /** @type {() => Promise<FileSystemEntry[]>} */
    const next = () => new Promise((done, fail) => reader.readEntries(done, fail));
    const entries = [];
    for (let some = await next(); some.length; some = await next()) entries.push(...some);
    for (const inner of entries.sort((one, other) => (one.name < other.name ? -1 : 1))) await walk(inner, `${path}/${inner.name}`, found);
  } catch (error) {
    found.push({ path, error: /** @type {Error} */ (error) });
  }
}

/**
 * The text of a file that begins with an ASCII character. Windows may have saved it as UTF-16, with or without a byte order mark.
 * @param {Blob} file
 */
export async function textOf(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = bytes[0] === 0xff || bytes[1] === 0 ? "utf-16le" : bytes[0] === 0xfe || bytes[0] === 0 ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding).decode(bytes);
}
