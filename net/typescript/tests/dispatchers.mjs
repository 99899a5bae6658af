// Another copy of undici in the program replaces the global dispatchers. These stand in for those of undici 8, which needs Node.js 22.

import assert from "node:assert/strict";
import { it } from "node:test";
import { resolveName, toAddress } from "../dist/node.js";

const SLOTS = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const HANDLERS = [{ onConnect() {} }, { onRequestStart() {} }];
const ORIGIN = "http://localhost:7480";

class Agent {
  dispatch({ origin }) {
    return `${this.constructor.name} ${origin}`;
  }
}
class Dispatcher1Wrapper extends Agent {}
class ProxyAgent extends Agent {}

function install(test, ...dispatchers) {
  new Headers();
  for (const [index, slot] of SLOTS.entries()) {
    const former = globalThis[slot];
    test.after(() => (globalThis[slot] = former));
    globalThis[slot] = dispatchers[index];
  }
}

it("a handler goes to the dispatcher of its own version", async (test) => {
  install(test, new Dispatcher1Wrapper(), new Agent());
  assert.notDeepEqual(await resolveName("localhost"), []);
  const { dispatcher } = toAddress(ORIGIN, {}, "127.0.0.1");
  const dispatched = HANDLERS.map((handler) => dispatcher.dispatch({ origin: ORIGIN, headers: {} }, handler));
  assert.deepEqual(dispatched, ["Dispatcher1Wrapper http://127.0.0.1:7480", "Agent http://127.0.0.1:7480"]);
});

for (const kinds of [[ProxyAgent, Agent], [Dispatcher1Wrapper, ProxyAgent]]) {
  it(`a proxy gets the name if the dispatchers are ${kinds.map(({ name }) => name).join(" and ")}`, async (test) => {
    install(test, ...kinds.map((Kind) => new Kind()));
    assert.deepEqual(await resolveName("localhost"), []);
    assert.equal(toAddress(ORIGIN, {}, "127.0.0.1").dispatcher, undefined);
  });
}
