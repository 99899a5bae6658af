// Fetches the small images of a batch in one request. Whatever goes wrong here, the ordinary download handles.

import { ITEM_BYTES_MAX } from "./bundles.js";
import { Checksum } from "./checksum.js";
import type { Answer, Door } from "./door.js";
import type { Facts } from "./image.js";
import type { Input } from "./leasing.js";
import { poolPath } from "./pools.js";

/** Sets `prefetched` of these images. The signal ends the request. */
export function prefetch(door: Door, pool: string, inputs: readonly Input[], signal: AbortSignal): void {
  const small = inputs.filter(({ facts }) => facts.bytes <= ITEM_BYTES_MAX && !facts.is_damaged);
  if (!small[0]) return;
  const path = poolPath(pool, "/batch/bytes", { inbox: small[0].inbox, places: small.map(({ facts }) => facts.place).join() });
  const images = fetchAll(door, path, small.map(({ facts }) => facts), signal);
  // A generator answers calls of `next` in their order. The last one ends it.
  const next = (): Promise<Uint8Array | undefined> => images.next().then(({ value }) => value, () => undefined);
  for (const input of small) input.prefetched = next();
  void next();
}

/** The answer has, for each image, its length in 4 bytes and then its bytes. The length is 0 if it is left out. */
async function* fetchAll(door: Door, path: string, images: Facts[], signal: AbortSignal): AsyncGenerator<Uint8Array | undefined, undefined> {
  const answer = await door.once("GET", path, { signal });
  const close = (): void => answer.close();
  signal.addEventListener("abort", close);
  try {
    const read = readerOf(answer);
    for (const facts of images) {
      const length = new DataView((await read(4)).buffer).getUint32(0);
      if (length && length !== facts.bytes) return;
      const bytes = await read(length);
      yield length && String(new Checksum().add(bytes)) === facts.checksum ? bytes : undefined;
    }
    // The connection is used again only if the answer's end was read.
    await answer.piece();
  } finally {
    signal.removeEventListener("abort", close);
    close();
  }
}

function readerOf(answer: Answer): (length: number) => Promise<Uint8Array> {
  let rest: Uint8Array | undefined;
  return async (length) => {
    const bytes = new Uint8Array(length);
    for (let filled = 0; filled < length; ) {
      if (!rest?.length) rest = await answer.piece();
      if (!rest) throw new RangeError("the answer has ended early");
      const part = rest.subarray(0, length - filled);
      bytes.set(part, filled);
      filled += part.length;
      rest = rest.subarray(part.length);
    }
    return bytes;
  };
}
