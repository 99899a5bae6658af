// The same as erasing.py, with its names in the JSON: erasing.mjs find|erase OPTIONS_AS_JSON
import { Heliograph } from "heliograph";

const { env } = process;
const helio = new Heliograph(env.ADDRESS, { keyFile: env.HELIO_KEY });

async function find(options) {
  const hits = [];
  for await (const image of helio.findEverywhere(options)) {
    hits.push([image.to, image.name, image.state, image.worker ?? null, Buffer.from(await image.bytes()).toString()]);
  }
  return hits;
}

async function erase(options) {
  const steps = [];
  const { isEverywhere, isDone, archivesLeft, ...erasure } = await helio.eraseMatching({ ...options, onProgress: (step) => steps.push(step.pictures) });
  return { ...erasure, is_everywhere: isEverywhere, is_done: isDone, archives_left: archivesLeft, steps };
}

const options = JSON.parse(process.argv[3].replace(/_(.)/g, (_, letter) => letter.toUpperCase()));
const outcome = await { find, erase }[process.argv[2]](options).catch((error) => ({ error: error.message }));
console.log(JSON.stringify(outcome));
