import assert from "node:assert/strict";
import { test } from "node:test";
import { validateOutput } from "../../../runtime/base/schema/declared_part.ts";
import { describeEndpoint } from "../../../runtime/base/schema/description.ts";
import { endpointsFromOpenApi } from "./openapi.ts";

const documentWith = (schemas: object) => ({
  paths: {
    "/health": { get: {} },
    "/other.Other/Walk": { post: {} },
    "/tree.Tree/Walk": {
      post: { "x-muon-idempotent": true, requestBody: { $ref: "#/components/requestBodies/Node" } },
    },
  },
  components: {
    schemas,
    requestBodies: {
      Node: { content: { "application/json": { schema: { $ref: "#/components/schemas/Node" } } } },
    },
  },
});

test("a recursive schema is copied with what it refers to, and other paths are left out", () => {
  const node = (prefix: string) => ({ type: "object", properties: { next: { $ref: `${prefix}/Node` } } });
  const [walk, ...others] = endpointsFromOpenApi(
    documentWith({ Node: node("#/components/schemas"), Unused: {} }),
    "tree",
  );
  const { name, member, idempotent, input } = describeEndpoint(walk!);
  assert.deepEqual([name, member, idempotent, others], ["Tree.Walk", "walk", true, []]);
  assert.deepEqual(input, { ...node("#/$defs"), $defs: { Node: node("#/$defs") } });
});

test("a reference to a missing schema is an error", () => {
  assert.throws(
    () => endpointsFromOpenApi(documentWith({}), "tree"),
    /refers to #\/components\/schemas\/Node/,
  );
});

test("nullable of OpenAPI 3.0 becomes a union with null", () => {
  const [walk] = endpointsFromOpenApi(
    documentWith({ Node: { properties: { a: { type: "string", nullable: true } } } }),
    "tree",
  );
  assert.deepEqual(describeEndpoint(walk!).input, {
    properties: { a: { anyOf: [{ type: "string" }, { type: "null" }] } },
  });
});

test("an output keeps the fields that the document does not list, as OpenAPI allows", () => {
  const schema = { type: "object", properties: { score: { type: "number" } } };
  const post = { responses: { 200: { content: { "application/json": { schema } } } } };
  const [{ output }] = endpointsFromOpenApi({ paths: { "/tree.Tree/Walk": { post } } }, "tree");
  assert.deepEqual(validateOutput(output, { score: 1, label: "a" }, "output"), { score: 1, label: "a" });
});
