// Image files for the tests: photographs, and ones that are made byte by byte.

import { readFile, readdir } from "node:fs/promises";
import { extname, join } from "node:path";
import { deflateSync, gzipSync } from "node:zlib";
import { images } from "./harness.mjs";

const names = (await readdir(images)).filter((name) => name !== "LICENSES.md").sort();
const all = await Promise.all(names.map((name) => readFile(join(images, name))));

export const photograph = (name) => all[names.indexOf(name)];

/** So many photographs by their paths: FOLDER/IMG_01.png and so on. */
export function photographs(folder, count) {
  const entry = (_, at) => [`${folder}/IMG_${`${at + 1}`.padStart(2, "0")}${extname(names[at % names.length])}`, all[at % all.length]];
  return Object.fromEntries(Array.from({ length: count }, entry));
}

/** A black PNG. It may claim more rows than it has. */
export function png(width, height, rows = height) {
  return greyPng(width, height, 8, Buffer.alloc((width + 1) * rows));
}

/** A ramp of 10 bits in 16 with a hot pixel, as a PNG and as a PGM. */
export function ramps(width, height) {
  const rows = Array.from({ length: height }, () => Buffer.from(Uint16Array.from({ length: width }, (_, x) => x * 1024 / width).buffer).swap16());
  rows[0].writeUInt16BE(65_535);
  return {
    "a.png": greyPng(width, height, 16, Buffer.concat(rows.flatMap((row) => [Buffer.alloc(1), row]))),
    "b.pgm": Buffer.concat([Buffer.from(`P5 ${width} ${height} 65535\n`), ...rows]),
  };
}

/** Small PNGs that a browser shows otherwise than the gateway, and a JPEG that it shows alike. */
export function treacherous() {
  const hex = (text) => Buffer.from(text.replaceAll(" ", ""), "hex");
  const rows = (left, right) => Buffer.concat(Array(64).fill(Buffer.alloc(65, right).fill(left, 0, 33).fill(0, 0, 1)));
  const halves = (chunks) => greyPng(64, 64, 8, rows(40, 120), chunks);
  return {
    // Its only frame differs from the image for those who know no animation.
    "animated.png": halves({
      before: { acTL: hex("00000001 00000000") },
      after: { fcTL: hex(`00000000 00000040 00000040 ${"00".repeat(14)}`), fdAT: Buffer.concat([hex("00000001"), deflateSync(rows(250, 250))]) },
    }),
    "gamma.png": halves({ before: { gAMA: hex("000186a0") } }),
    "plain.jpg": photograph("grace_hopper.jpg"),
    "transparent.png": halves({ before: { tRNS: hex("0028") } }),
    "turned.png": halves({ before: { eXIf: hex("4d4d002a 00000008 0001 0112 0003 00000001 00060000 00000000") } }),
  };
}

function greyPng(width, height, bits, rows, { before = {}, after = {} } = {}) {
  const word = (number) => Buffer.from(number.toString(16).padStart(8, "0"), "hex");
  const chunk = (kind, data) => {
    const body = Buffer.concat([Buffer.from(kind), data]);
    // A gzip file ends with the CRC-32 of its content, and its length.
    return Buffer.concat([word(data.length), body, gzipSync(body).subarray(-8, -4).reverse()]);
  };
  const head = Buffer.concat([word(width), word(height), Buffer.from([bits, 0, 0, 0, 0])]);
  const pixels = deflateSync(rows);
  const chunks = Object.entries({ IHDR: head, ...before, IDAT: pixels, ...after, IEND: Buffer.alloc(0) });
  return Buffer.concat([Buffer.from("89504e470d0a1a0a", "hex"), ...chunks.map(([kind, data]) => chunk(kind, data))]);
}

/** A grey TIFF of 60 by 30 pixels that is to be turned by a quarter. */
export function turnedTiff() {
  const tags = Object.entries({ 256: 60, 257: 30, 258: 8, 259: 1, 262: 1, 273: 128, 274: 6, 278: 30, 279: 1800 });
  const file = Buffer.alloc(128 + 1800, 99).fill(0, 0, 128);
  file.write("II*\0\x08\0\0\0", "latin1");
  file.writeUInt16LE(tags.length, 8);
  tags.forEach(([tag, value], at) => [[0, Number(tag)], [2, 3], [4, 1], [8, value]].forEach(([offset, number]) => file.writeUInt16LE(number, 10 + 12 * at + offset)));
  return file;
}
