// Files that the user gives to a page: chosen and dropped ones, folders included, and the text of a key file.

/** Folders below a dropped one. A path with more cannot be sent, and links may lead in a circle. */
const DEPTH_MAX = 512;
/** `TextDecoder` drops a byte order mark, but does not choose the encoding by it. */
const ENCODINGS_BY_MARK = new Map([["255,254", "utf-16le"], ["254,255", "utf-16be"]]);

/** @typedef {{ path: string, file: File } | { path: string, error: Error }} Found */

/**
 * The files of an input. Only those from a folder have a path.
 * @param {FileList} list
 * @returns {Found[]}
 */
export function chosen(list) {
  // In this path, Chrome has a slash for each backslash of the name.
  return inOrder([...list].map((file) => ({ file, path: file.webkitRelativePath && file.webkitRelativePath.slice(0, -file.name.length) + file.name })));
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
  return inOrder(found);
}

/**
 * As `helio send` takes them: the files of a folder by name, and then its folders. A browser lists them as the disk does.
 * @param {Found[]} found Those without a path keep their order.
 */
function inOrder(found) {
  // This is the order of `helio send -r`: a directory's files by name, and then its directories.
  // Both marks sort before any letter, and that of a file before that of a folder.
  const rank = (/** @type {Found} */ { path }) => path.replace(/\/([^/]*)$/, "\0$1").replaceAll("/", "\x01");
  return found.sort((one, other) => Number(rank(one) > rank(other)) - Number(rank(one) < rank(other)));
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
    for (const inner of entries) await walk(inner, `${path}/${inner.name}`, found);
  } catch (error) {
    found.push({ path, error: /** @type {Error} */ (error) });
  }
}

/**
 * The text of a file: UTF-16 if a byte order mark says so, and otherwise UTF-8.
 * @param {Blob} file
 */
export async function textOf(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = ENCODINGS_BY_MARK.get(bytes.subarray(0, 2).join());
  if (!encoding && bytes.includes(0)) throw new Error("the file has zero bytes, like UTF-16 without a byte order mark: save it as UTF-8");
  return new TextDecoder(encoding ?? "utf-8").decode(bytes);
}
