/** Bun and Deno install any version of zod, so each declaration with a schema checks it. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { createService, definitionOf, Method, Service, SILENT, topic } from "../../mod.ts";
import { config, kv, table, Workflow } from "../../os/mod.ts";
import { validate } from "../../runtime/base/schema/schema.ts";
import { inMemory } from "../../testing.ts";

function schemaOfVersion(major, minor) {
  const schema = z.object({ id: z.string() });
  schema._zod.version = { major, minor, patch: 13 };
  return schema;
}

function classWith(decorator) {
  @Service("shop")
  class Shop {
    @decorator
    async order() {}
  }
  return definitionOf(Shop);
}

const USES = {
  "a method's input": (input) => classWith(Method({ input })),
  "a method's output": (output) => classWith(Method({ output })),
  "a workflow": (input) => classWith(Workflow({ input })),
  "a topic": (schema) => topic("placed", schema),
  "a subscription": (input) =>
    createService({ ...inMemory({ isolated: true }), name: "shop", log: SILENT })
      .subscribe("placed", () => {}, { input, everyNode: true }),
  "a bucket": (schema) => kv("orders", schema),
  "a table": (schema) => table("orders", schema),
  "a config": (schema) => config("shop", schema),
  "any other validation": (schema) => validate(schema, { id: "1" }, "input"),
};

for (const [name, use] of Object.entries(USES)) {
  test(`${name} names the zod that muon needs`, () => {
    assert.throws(() => use(schemaOfVersion(4, 1)), /is from zod 4\.1\.13, and muon needs zod 4\.2 or later/);
    assert.throws(
      () => use(z3.object({ id: z3.string() })),
      /is from zod 3, and muon needs zod 4\.2 or later/,
    );
    use(schemaOfVersion(4, 2));
    use(schemaOfVersion(5, 0));
  });
}
