import assert from "node:assert/strict";
import { test } from "node:test";
import { createSystem } from "../../../adapters/workers/mod.ts";
import { headOf } from "../../../adapters/workers/request.ts";
import { definitionOf, Method, Service } from "../../mod.ts";
import { calls } from "../../core/parts.ts";
import { warmUp } from "../../core/warm_up.ts";
import { allow, kv, table } from "../../../os/mod.ts";
import { OBJECT_STORE_PLUGINS } from "./store.ts";
import { warmUpFor } from "./warm_up.ts";

test("the warm-up tries one bucket and the login, and runs no code of the user", async () => {
  let runs = 0;
  const own = () => void runs++;
  const schema = { "~standard": { version: 1, vendor: "own", validate: own } };
  const uses = [
    kv("a", schema),
    table("b", schema, { unique: ["name"] }),
    { ...kv("c", schema), open: own },
    {
      name: "db",
      open: own,
    },
  ];
  @Service("notes", { uses })
  class Notes {
    @Method({ interceptors: [allow(), own] })
    read() {}
  }
  const definitions = [definitionOf(Notes)];
  const host = warmUpFor(definitions, { plugins: OBJECT_STORE_PLUGINS, defaults: { kv: "cloudflare:" } });
  assert.deepEqual(host.options.uses.map(({ name }) => name), ["table b", "auth rules"]);
  assert.equal(await warmUp({ definitions, host, system: createSystem, loaders: calls, headOf }), 200);
  assert.equal(runs, 0);
});
