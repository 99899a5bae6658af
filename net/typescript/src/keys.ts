// Key files: the token that a client shows, and the authorities that it trusts.

import { clusterAgent, isNode, readText } from "./node.js";

/** A key file may be replaced at any time, so it is read again after this long. */
const READ_AGAIN_MS = 1000;

/** What a key file says. */
export interface Key {
  token: string;
  authorities: string;
  /** Connections that trust the authorities. A browser decides by itself whom it trusts. */
  agent: Awaited<ReturnType<typeof clusterAgent>> | undefined;
}

/** A client's key file, by its path or its text. */
export class KeyFile {
  readonly isText: boolean;
  readonly #source: string;
  #key: Promise<Key> | undefined;
  #last: Key | undefined;
  #readAt = 0;

  constructor(source: string) {
    this.#source = source;
    this.isText = /\n|Token:/.test(source);
  }

  key(): Promise<Key> {
    if (!this.#key || performance.now() - this.#readAt > READ_AGAIN_MS) {
      this.#readAt = performance.now();
      // While the file is half written, the former key stays in use.
      this.#key = this.#read().catch((error: unknown) => this.#last ?? Promise.reject(error));
    }
    return this.#key;
  }

  /** What the file says at this moment. */
  freshKey(): Promise<Key> {
    this.#key = undefined;
    return this.key();
  }

  async #read(): Promise<Key> {
    const text = (this.isText ? this.#source : await readText(this.#source)).replace(/^\ufeff|\r/g, "");
    const token = /^Token:[ \t]*([0-9a-fA-F]{64})\s*$/m.exec(text)?.[1];
    const authorities = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g)?.join("\n");
    if (!token || !authorities) {
      throw new TypeError(`${this.isText ? "this" : this.#source} is not the key file of a client: make one with \`helio keys client\``);
    }
    const known = this.#last?.authorities === authorities ? this.#last.agent : undefined;
    this.#last = { token, authorities, agent: known ?? (isNode ? await clusterAgent(authorities) : undefined) };
    return this.#last;
  }
}
