/** What `muon call`, `get` and `check` say about declared errors and `once`. */
// test: own process
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { once } from "../../os/mod.ts";
import { runMuon } from "../../tests/support/run_muon.ts";

const errors = {
  Lent: { status: "failed_precondition", message: "Somebody has it", data: z.object({ serial: z.bigint() }) },
  Closed: { status: "unauthenticated" },
  Broken: { status: "aborted", data: v.string() },
};
const code = { registry: "memory", broker: "memory", settings: { kv: "memory:" }, log: SILENT };
const muon = async (line) => (await runMuon(line.split(" "), { code })).text;
const stack = new AsyncDisposableStack();
before(async () => {
  for (const [version, interceptors] of [["1.0.0", [once({ compare: () => "anyone" })]], ["2.0.0", []]]) {
    @Service("depot", { version })
    class Depot {
      @Method({ input: z.object({ type: z.string() }), output: v.string(), errors, interceptors })
      take({ type }, ctx) {
        throw ctx.error(type, { serial: 2n ** 70n });
      }

      @Method({ output: z.void() })
      open() {}
    }
    await stack.use(createService(code).handle(Depot)).start();
  }
});
after(() => stack.disposeAsync());

test("call shows the name, the status and the data", async () => {
  assert.equal(
    await muon("call depot take type=Lent"),
    `error  Lent (failed_precondition): Somebody has it
       { "serial": 1180591620717411303424 }
    → muon get depot take
`,
  );
  assert.equal(
    await muon("call depot take type=Closed"),
    "error  Closed (unauthenticated)\n    → muon get depot take\n",
  );
});

test("get lists them", async () => {
  const text = await muon("get depot take");
  assert.match(text, /fails {2}Lent \(failed_precondition\) \{ serial: bigint \} {2}Somebody has it\n/);
  assert.match(text, /fails {2}Closed \(unauthenticated\)\n/);
});

test("check reports a method that has lost once, and what it cannot compare", async () => {
  assert.deepEqual((await muon("check depot")).split("\n").slice(0, -2), [
    "✗ depot 1.0.0 → 2.0.0",
    "    Depot.Take no longer has once(), so a repeated call runs again",
    "    ! Depot.Take output is not compared: it has no JSON Schema",
    "    ! Depot.Take errors.Broken.data is not compared: it has no JSON Schema",
  ]);
});
