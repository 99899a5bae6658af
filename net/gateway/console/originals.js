// Prepares an original file for zooming, so that the browser shows it as the gateway shows its preview: the first frame, without
// a colour profile, and on grey. Where that cannot be ensured, the gateway's largest copy must serve.

/** Bytes that `maySuit` needs. */
export const HEAD_BYTES = 32;
/** What is transparent has this colour in previews: `BACKGROUND` in net/gateway/thumbnailer. */
const BACKGROUND = "rgb(200,200,200)";
/** Chunks of a PNG that describe its colours, or animate it. */
const PNG_IGNORED = ["iCCP", "gAMA", "cHRM", "sRGB", "cICP", "acTL"];

/** @type {(bytes: Uint8Array, start: number, length: number) => string} */
const textAt = (bytes, start, length) => String.fromCharCode(...bytes.subarray(start, start + length));

/**
 * Whether a file that begins so is worth loading. A GIF or WebP may move, and of a PNG with 16 bits a browser shows the upper 8.
 * @param {Uint8Array} bytes
 */
export function maySuit(bytes) {
  const head = textAt(bytes, 0, HEAD_BYTES);
  if (head.startsWith("\x89PNG")) return head.charCodeAt(24) <= 8;
  // A longer header of a BMP has a colour space, and decoders disagree on the fourth byte of a pixel.
  if (head.startsWith("BM")) return head.charCodeAt(14) === 40 && head.charCodeAt(28) <= 24;
  return head.startsWith("\xff\xd8");
}

/**
 * A file that `maySuit`, without what previews ignore. Nothing if it does not suit after all.
 * @param {Blob} file
 */
export async function plain(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  if (textAt(bytes, 0, 2) === "BM") return file;
  const cuts = bytes[0] === 0xff ? cutsOfJpeg(bytes) : cutsOfPng(bytes);
  if (!cuts) return undefined;
  const borders = [0, ...cuts, file.size];
  return new Blob(borders.flatMap((start, at) => (at % 2 ? [] : [file.slice(start, borders[at + 1])])));
}

/**
 * Puts grey behind a picture, but not beside it.
 * @param {HTMLImageElement} picture
 */
export function addBackground(picture) {
  const box = `0 0 ${picture.naturalWidth} ${picture.naturalHeight}`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="${box}"><rect width="100%" height="100%" fill="${BACKGROUND}"/></svg>`;
  picture.style.background = `url("data:image/svg+xml,${encodeURIComponent(svg)}") center / contain no-repeat`;
}

/**
 * The start and end of each segment with a colour profile. Nothing for CMYK, which each decoder converts in its own way.
 * @param {Uint8Array} bytes
 */
function cutsOfJpeg(bytes) {
  const view = new DataView(bytes.buffer);
  const cuts = [];
  for (let at = 2; at + 10 <= bytes.length && bytes[at] === 0xff;) {
    const marker = view.getUint8(at + 1);
    if (marker === 0xda) return cuts; // The pixels begin.
    if (marker >= 0xc0 && marker <= 0xc2 && bytes[at + 9] === 4) return undefined;
    const end = marker === 0xff ? at + 1 : at + 2 + view.getUint16(at + 2);
    if (marker === 0xe2) cuts.push(at, end);
    at = end;
  }
  return undefined;
}

/**
 * The start and end of each ignored chunk. Nothing with EXIF data, by which only some browsers turn a PNG.
 * @param {Uint8Array} bytes
 */
function cutsOfPng(bytes) {
  const view = new DataView(bytes.buffer);
  const cuts = [];
  for (let at = 8; at + 12 <= bytes.length;) {
    const kind = textAt(bytes, at + 4, 4);
    if (kind === "eXIf") return undefined;
    if (kind === "IEND") break;
    const end = at + 12 + view.getUint32(at);
    if (PNG_IGNORED.includes(kind)) cuts.push(at, end);
    at = end;
  }
  return cuts;
}
