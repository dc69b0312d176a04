/** Many seeds of the world `remote_children`. `worlds_test.ts` runs only a few. */
// test: once
import { test } from "node:test";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { runWorld } from "./worlds.ts";

test("no child in another service starts twice or is left behind, and no parent waits for good", {
  timeout: realLimit(1_500_000),
}, async () => void await runWorld("remote_children", { seeds: 500 }));
