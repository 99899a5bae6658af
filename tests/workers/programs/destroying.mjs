// Makes each call, and prints the errors as JSON: destroying.mjs CALL...
import { Heliograph } from "heliograph";

const helio = new Heliograph(process.env.ADDRESS);
const [image] = await helio.waiting("gallery");
const errors = [];
for (const call of process.argv.slice(2)) {
  const outcome = new Function("helio", "image", `return helio.${call}`)(helio, image);
  errors.push(await outcome.then(() => "", (error) => error.message));
}
console.log(JSON.stringify(errors));
