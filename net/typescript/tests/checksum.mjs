// The checksum takes eight bytes at a time where it can, and single bytes otherwise. Both ways agree.

import assert from "node:assert/strict";
import { it } from "node:test";
import { Checksum } from "../dist/checksum.js";

it("the checksum is CRC-64/NVME", () => {
  assert.equal(String(new Checksum().add(new TextEncoder().encode("123456789"))), "ae8b14860a799888");
  assert.equal(String(new Checksum()), "0000000000000000");
});

it("the checksum does not depend on where the pieces end", () => {
  const bytes = Uint8Array.from({ length: 600 }, (_, at) => at * at + (at >> 3));
  const singly = String(bytes.reduce((checksum, byte) => checksum.add(Uint8Array.of(byte)), new Checksum()));
  for (let at = 0; at <= bytes.length; at++) {
    assert.equal(String(new Checksum().add(bytes.subarray(0, at)).add(bytes.subarray(at))), singly);
  }
});
