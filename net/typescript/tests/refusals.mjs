// A refusal is known by its code, never by its text.

import assert from "node:assert/strict";
import { it } from "node:test";
import { HeliographError } from "../dist/errors.js";
import { codeOf, withCode } from "../dist/refusals.js";

const REFUSALS = [
  ["unknown_key", 401, "this cluster needs a token"],
  ["unknown_key", 403, "this cluster does not know the key"],
  ["unknown_receiver", 404, "unknown receiver"],
  ["unknown_host", 403, "requests for the host example are refused"],
];

it("a code decides, and the text does not", () => {
  for (const [code, status, text] of REFUSALS) {
    const decided = (detail, reason) => codeOf(withCode(new HeliographError(status, detail), reason));
    assert.deepEqual([decided("other words", code), decided(text), decided(text, "another_code")], [code, undefined, "another_code"]);
  }
});
