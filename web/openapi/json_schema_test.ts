import { refTargetOf } from "../../runtime/base/schema/references.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { resolveSchemaRefs } from "./json_schema.ts";

const root = {
  $defs: {
    "a/b~c": { type: "string", description: "of the target" },
    alias: { $ref: "#/$defs/a~1b~0c" },
    loop: { $ref: "#/$defs/loop" },
  },
};

test("a reference leads only to an own member of its document", () => {
  assert.equal(refTargetOf("#", root), root);
  assert.equal(refTargetOf("#/$defs/a~1b~0c", root), root.$defs["a/b~c"]);
  for (const reference of ["#/$defs/missing/type", "#/constructor", "other.json#/$defs/alias", "#alias"]) {
    assert.equal(refTargetOf(reference, root), undefined, reference);
  }
});

test("references are followed to their end, a keyword beside a reference wins, and a loop ends", () => {
  assert.deepEqual(resolveSchemaRefs({ $ref: "#/$defs/alias", description: "own" }, root), {
    type: "string",
    description: "own",
  });
  assert.deepEqual(resolveSchemaRefs({ $ref: "#/$defs/loop" }, root), {});
});
