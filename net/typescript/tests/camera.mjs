// One client that lives through a scenario of tests/clients/addresses.py, as camera.py does: camera.mjs SETTINGS

import { createInterface } from "node:readline";
import { Heliograph, HeliographError } from "heliograph";

Math.random = () => 0;
const { addresses, key_file: keyFile, token, patience, proxy } = JSON.parse(process.argv[2]);
const say = (facts) => console.log(JSON.stringify(facts));

if (proxy) {
  // Like a proxy's dispatcher, it decides by itself where a name leads.
  new Headers();
  const slot = Symbol.for("undici.globalDispatcher.1");
  const direct = globalThis[slot];
  globalThis[slot] = {
    dispatch(options, handler) {
      say({ handled: String(options.origin) });
      return direct.dispatch({ ...options, origin: proxy }, handler);
    },
  };
}

const helio = new Heliograph(addresses, { keyFile: keyFile ?? undefined, token, patience: patience * 1000 });

async function obey({ do: job, to, names = [], key }) {
  const send = (sender, name) => sender.send(Buffer.from(name), { from: "camera", to, name, key });
  if (job === "send") await send(helio, names[0]);
  else if (job === "stream") await helio.sending((stream) => Promise.all(names.map((name) => send(stream, name))));
  else void helio[job](to, (image) => say({ handled: image.name }));
}

say({ status: 200 });
for await (const line of createInterface({ input: process.stdin })) {
  try {
    await obey(JSON.parse(line));
    say({ status: 200 });
  } catch (error) {
    if (!(error instanceof HeliographError)) throw error;
    say({ status: error.status, error: error.message });
  }
}
