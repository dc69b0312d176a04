/**
 * `deno task simulate [world ...] [--seeds 100 | --seed 17]`: runs the worlds of `tests/faults/simulated/`. It prints a
 * fingerprint for each, which is the same on every runtime. With `--seed`, it also prints the history.
 *
 * @module
 */

import process from "node:process";
import { parseArgs } from "node:util";
import { SimulationError } from "../../testing.ts";
import { runWorld, summaryOf, WORLDS } from "../../tests/faults/simulated/worlds.ts";

const { values, positionals } = parseArgs({
  options: { seeds: { type: "string", default: "100" }, seed: { type: "string" } },
  allowPositionals: true,
});
const unknown = positionals.find((name) => !Object.hasOwn(WORLDS, name));
if (unknown !== undefined) {
  console.error(`No world is called "${unknown}". There are: ${Object.keys(WORLDS).join(", ")}.`);
  process.exit(2);
}

const single = values.seed !== undefined;
for (const name of positionals.length > 0 ? positionals : Object.keys(WORLDS)) {
  try {
    const results = await runWorld(name, { seeds: single ? [Number(values.seed)] : Number(values.seeds) });
    if (single) console.log(results[0]!.history.join("\n"));
    console.log(summaryOf(name, results));
  } catch (error) {
    if (!(error instanceof SimulationError)) throw error;
    if (single) console.log(error.history.join("\n"), "\n", error.cause);
    console.error(`${name}: ${error.message}`);
    process.exitCode = 1;
  }
}
