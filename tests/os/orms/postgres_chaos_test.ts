// test: installs
// test: once
// test: very heavy
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { runChaos } from "./chaos.ts";

const options = { skip: without("postgres") };

test(
  "after 1,500 transactions among faults, exactly the committed orders have events",
  options,
  async (t) => {
    t.diagnostic(await runChaos({ seed: 1, transactions: 1_500 }));
  },
);
