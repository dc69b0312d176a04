// test: once
// test: alone
import assert from "node:assert/strict";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { misses } from "./figures.ts";
import { withoutLan } from "./lan.ts";
import { programsOf, ROWS } from "./rows.ts";
import { Runner, titleOf, variantOf } from "./runner.ts";

const runner = new Runner();
const noLan = withoutLan();

for (const row of ROWS) {
  const skip = noLan || without(...programsOf(row));
  for (const tls of [false, true]) {
    const variant = variantOf(row, { library: "muon", tls });
    // The rows begin here, because not every runtime runs tests side by side.
    const outcome = skip ? undefined : runner.run(row, variant);
    outcome?.catch(() => {}); // Its test reports the error.

    test(titleOf(row, variant), { skip }, async () => {
      const { figures, log } = await outcome;
      const missed = misses(figures, row.goal);
      assert.deepEqual(missed, [], `${missed.join("\n")}\n${JSON.stringify(figures, null, 2)}\n${log}`);
    });
  }
}
