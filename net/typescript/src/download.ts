// Fetches one image, and checks it before any of its bytes are given out.

import { Checksum } from "./checksum.js";
import { type Answer, type Transport, Retries } from "./transport.js";
import { HeliographError } from "./errors.js";

/** An image that arrives with wrong bytes is fetched this often. */
const ATTEMPTS_MAX = 3;
/** A larger image is not kept in memory for a stream. */
const MEMORY_BYTES_MAX = 64 << 20;
const BLOCK_BYTES = 1 << 20;

/** Where an image is, and what it must be. */
export interface Wanted {
  path: string;
  length: number;
  checksum: string;
}

/** Downloads all bytes of an image. */
export async function download(transport: Transport, wanted: Wanted): Promise<Uint8Array> {
  let all: Uint8Array = new Uint8Array();
  await check(transport, wanted, wanted.length, (block) => (all = block));
  return all;
}

/** The bytes in blocks. A large image is fetched twice: first to check it, and to note the checksum up to each block. */
export async function* downloadBlocks(transport: Transport, wanted: Wanted): AsyncGenerator<Uint8Array> {
  if (wanted.length <= MEMORY_BYTES_MAX) {
    yield await download(transport, wanted);
    return;
  }
  const sums: string[] = [];
  await check(transport, wanted, BLOCK_BYTES, (_, number, sum) => (sums[number] = sum));
  const checksum = new Checksum();
  for await (const block of blocks(transport, wanted, BLOCK_BYTES)) {
    if (String(checksum.add(block)) !== sums.shift()) throw wrong(wanted);
    yield block;
  }
  if (sums.length) throw wrong(wanted);
}

/** Fetches the image until it is right. `note` sees every block of every attempt. */
async function check(
  transport: Transport,
  wanted: Wanted,
  blockBytes: number,
  note: (block: Uint8Array, number: number, checksum: string) => unknown,
): Promise<void> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const checksum = new Checksum();
    let [number, length] = [0, 0];
    for await (const block of blocks(transport, wanted, blockBytes, attempt ? "reload" : undefined)) {
      note(block, number++, String(checksum.add(block)));
      length += block.length;
    }
    if (length === wanted.length && String(checksum) === wanted.checksum) return;
    transport.leave();
  }
  throw wrong(wanted);
}

/** Unchecked blocks. They end early if too many bytes come. If a node fails, another one continues. */
async function* blocks(transport: Transport, { path, length }: Wanted, blockBytes: number, cache?: "reload"): AsyncGenerator<Uint8Array> {
  const retries = new Retries(transport);
  let block = new Uint8Array(Math.min(blockBytes, length));
  for (let done = 0; done < length; ) {
    let answer: Answer | undefined;
    try {
      answer = await transport.once("GET", path, { headers: done ? { Range: `bytes=${done}-` } : {}, cache });
      let at = start(answer, done);
      for (let piece; (piece = await answer.piece()); at += piece.length) {
        if (at + piece.length > length) return;
        while (done < at + piece.length) {
          const filled = done % blockBytes;
          const part = piece.subarray(done - at, done - at + block.length - filled);
          block.set(part, filled);
          done += part.length;
          retries.onProgress();
          if (done < length && done % blockBytes === 0) {
            yield block;
            block = new Uint8Array(Math.min(blockBytes, length - done));
          }
        }
      }
      if (done < length) throw answer.fails(`sent only ${done} of the ${length} bytes of ${path}`);
    } catch (error) {
      await retries.after(error);
    } finally {
      answer?.close();
    }
  }
  yield block;
}

/** The place of an answer's first byte in the image. A server may ignore `Range`. */
function start(answer: Answer, asked: number): number {
  if (answer.status !== 206) return 0;
  return Math.min(Number(/^bytes (\d+)-/.exec(answer.headers.get("Content-Range") ?? "")?.[1] ?? asked), asked);
}

function wrong({ path }: Wanted): HeliographError {
  return new HeliographError(0, `${path} arrives with a wrong length or checksum, and stays in its inbox: check any proxy`);
}
