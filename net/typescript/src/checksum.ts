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
    for (; at + 8 <= bytes.length; at += 8) {
      const first = low ^ words.getInt32(at, true);
      const second = high ^ words.getInt32(at + 4, true);
      low = high = 0;
      for (let n = 0; n < 4; n++) {
        const one = 512 * (7 - n) + 2 * ((first >>> (8 * n)) & 255);
        const other = 512 * (3 - n) + 2 * ((second >>> (8 * n)) & 255);
        low ^= TABLE[one]! ^ TABLE[other]!;
        high ^= TABLE[one + 1]! ^ TABLE[other + 1]!;
      }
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
    return [this.#high, this.#low].map((half) => (~half >>> 0).toString(16).padStart(8, "0")).join("");
  }
}
