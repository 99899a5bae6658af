// CRC-64/NVME, the checksum of whole images. It is computed in two halves of 32 bits, eight bytes at a time.

/** At 512 * n + 2 * byte: the low and the high half of the remainder of that byte, followed by n zero bytes. */
const TABLE = new Int32Array(8 * 512);
for (let byte = 0; byte < 256; byte++) {
  let [low, high] = [byte, 0];
  for (let bit = 1; bit <= 64; bit++) {
    const mask = -(low & 1);
    [low, high] = [((low >>> 1) | (high << 31)) ^ (0xac4bc9b5 & mask), (high >>> 1) ^ (0x9a6c9329 & mask)];
    if (bit % 8 === 0) TABLE.set([low, high], 512 * (bit / 8 - 1) + 2 * byte);
  }
}

/** The checksum of bytes that come in pieces. */
export class Checksum {
  #low = -1;
  #high = -1;

  add(bytes: Uint8Array): this {
    const words = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    let low = this.#low;
    let high = this.#high;
    let at = 0;
    const table = TABLE;
    for (const last = bytes.length - 8; at <= last; at += 8) {
      const first = low ^ words.getInt32(at, true);
      const second = high ^ words.getInt32(at + 4, true);
      // Written out, since the compiler does not unroll a loop.
      const a = ((7 << 8) | (first & 255)) << 1;
      const b = ((6 << 8) | ((first >>> 8) & 255)) << 1;
      const c = ((5 << 8) | ((first >>> 16) & 255)) << 1;
      const d = ((4 << 8) | (first >>> 24)) << 1;
      const e = ((3 << 8) | (second & 255)) << 1;
      const f = ((2 << 8) | ((second >>> 8) & 255)) << 1;
      const g = ((1 << 8) | ((second >>> 16) & 255)) << 1;
      const h = ((0 << 8) | (second >>> 24)) << 1;
      low = table[a]! ^ table[b]! ^ table[c]! ^ table[d]! ^ table[e]! ^ table[f]! ^ table[g]! ^ table[h]!;
      high = table[a | 1]! ^ table[b | 1]! ^ table[c | 1]! ^ table[d | 1]! ^ table[e | 1]! ^ table[f | 1]! ^ table[g | 1]! ^ table[h | 1]!;
    }
    for (; at < bytes.length; at++) {
      const entry = 2 * ((low ^ bytes[at]!) & 255);
      low = ((low >>> 8) | (high << 24)) ^ TABLE[entry]!;
      high = (high >>> 8) ^ TABLE[entry + 1]!;
    }
    this.#low = low;
    this.#high = high;
    return this;
  }

  /** 16 hex digits, as the gateway writes them. */
  toString(): string {
    return hexOf(~this.#high) + hexOf(~this.#low);
  }
}

/** In two parts, since the digits of a large number take a slow path. */
function hexOf(word: number): string {
  return (word >>> 16).toString(16).padStart(4, "0") + (word & 0xffff).toString(16).padStart(4, "0");
}
