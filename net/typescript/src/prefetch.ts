// Fetches the small images of a batch in one request. Whatever goes wrong here, the ordinary download handles.

import { ITEM_BYTES_MAX } from "./bundles.js";
import { Checksum } from "./checksum.js";
import type { Answer, Transport } from "./transport.js";
import type { Facts, Page } from "./image.js";
import type { Input } from "./leasing.js";
import { poolPath } from "./pools.js";

/** Sets `prefetched` of these images. The signal ends the request. */
export function prefetch(transport: Transport, pool: string, inputs: readonly Input[], signal: AbortSignal): void {
  const small = inputs.filter(({ facts }) => facts.bytes <= ITEM_BYTES_MAX && !facts.is_damaged);
  if (!small[0]) return;
  const images = fetchAll(transport, { name: pool, inbox: small[0].inbox }, small.map(({ facts }) => facts), signal);
  // A generator answers calls of `next` in their order. The last one ends it.
  const next = (): Promise<Uint8Array | undefined> => images.next().then(({ value }) => value, () => undefined);
  for (const input of small) input.prefetched = next();
  void next();
}

/** The checked bytes of each image; none if it is left out or wrong. It may also end early, or throw. */
export type Fetched = AsyncGenerator<Uint8Array | undefined, undefined>;

/**
 * The route serves ordered inboxes, too. Its answer has, for each image, its length in 4 bytes and then its bytes. The
 * length is 0 if it is left out.
 */
export async function* fetchAll(
  transport: Transport,
  { name, inbox }: Pick<Page, "name" | "inbox">,
  images: readonly Pick<Facts, "place" | "bytes" | "checksum">[],
  signal?: AbortSignal,
): Fetched {
  const path = poolPath(name, "/batch/bytes", { inbox, places: images.map(({ place }) => place).join() });
  const answer = await transport.once("GET", path, { signal });
  const close = (): void => answer.close();
  signal?.addEventListener("abort", close);
  try {
    const read = readerOf(answer);
    for (const facts of images) {
      const length = (await read(4)).reduce((high, byte) => high * 256 + byte, 0);
      if (length && length !== facts.bytes) return;
      const bytes = await read(length);
      yield length && String(new Checksum().add(bytes)) === facts.checksum ? bytes : undefined;
    }
    // The connection is used again only if the answer's end was read.
    await answer.piece();
  } finally {
    signal?.removeEventListener("abort", close);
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
