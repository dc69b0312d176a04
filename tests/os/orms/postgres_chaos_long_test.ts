// test: once
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { runChaos } from "./chaos.ts";

const options = { skip: without("postgres"), timeout: 1_200_000 };

test(
  "after 20,000 transactions among faults, exactly the committed orders have events",
  options,
  async (t) => {
    t.diagnostic(await runChaos({ seed: 2, transactions: 20_000 }));
  },
);
