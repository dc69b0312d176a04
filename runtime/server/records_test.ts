import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { EndpointDefinition, ServiceDefinition } from "../base/model/definition.ts";
import { recordOf } from "./records.ts";

function definition(endpoint: Partial<EndpointDefinition> = {}): ServiceDefinition {
  return {
    name: "acme.greeter",
    version: "1.0.0",
    handler: "Greeter",
    metadata: { type: "helloworld" },
    forward: [],
    endpoints: [{ name: "Greeter.Hello", member: "hello", idempotent: false, ...endpoint }],
    subscriptions: [{ topic: "user.created", member: "on-user", queue: "q" }],
  };
}
const node = { id: "2f1c", address: "127.0.0.1:80", metadata: { muon: "muon.v1", type: "of the node" } };

test("a record has Go Micro's form: one node, endpoints, subscribers", () => {
  const record = recordOf(definition(), node);
  assert.equal(record.name, "acme.greeter");
  assert.equal(record.version, "1.0.0");
  assert.deepEqual(record.metadata, { type: "helloworld" });
  assert.deepEqual(record.nodes, [{
    id: "acme.greeter-2f1c",
    address: "127.0.0.1:80",
    metadata: { type: "of the node", muon: "muon.v1" },
  }]);
  const [hello, subscriber] = record.endpoints;
  assert.deepEqual([hello!.name, hello!.request, hello!.response], ["Greeter.Hello", null, null]);
  assert.deepEqual(Object.keys(hello!.metadata), ["member", "schema"]);
  assert.deepEqual(subscriber, {
    name: "Greeter.OnUser",
    request: null,
    response: null,
    metadata: { subscriber: "true", topic: "user.created" },
  });
  assert.deepEqual(JSON.parse(JSON.stringify(record)), record, "it is plain JSON");
});

test("an endpoint's metadata has what a client without the definition needs", () => {
  const metadata = (endpoint: Partial<EndpointDefinition>) =>
    recordOf(definition(endpoint), node).endpoints[0]!.metadata;
  const all = metadata({
    kind: "bidi",
    idempotent: true,
    timeout: 500,
    metadata: { scope: "x", member: "not this" },
  });
  assert.deepEqual({ ...all, schema: "" }, {
    scope: "x",
    member: "hello",
    kind: "bidi",
    stream: "true",
    idempotent: "true",
    timeout: "500",
    schema: "",
  });
  const read = metadata({ idempotent: true, readOnly: true, http: "GET /hello/:name" });
  assert.deepEqual({ ...read, schema: "" }, {
    member: "hello",
    idempotent: "true",
    readOnly: "true",
    http: "GET /hello/:name",
    schema: "",
  });
  assert.deepEqual({ ...metadata({ kind: "unary" }), schema: "" }, {
    member: "hello",
    kind: "unary",
    schema: "",
  });
});

test("the schema hash changes with the schemas, and with nothing else", () => {
  const hash = (endpoint: Partial<EndpointDefinition>) =>
    recordOf(definition(endpoint), node).endpoints[0]!.metadata.schema;
  const name = z.object({ name: z.string() });
  assert.match(hash({})!, /^[0-9a-f]{16}$/);
  assert.equal(hash({ input: name }), hash({ input: z.object({ name: z.string() }), idempotent: true }));
  assert.notEqual(hash({ input: name }), hash({ input: z.object({ name: z.number() }) }));
  assert.notEqual(hash({ input: name }), hash({ output: name }));
});

test("a record has the fields of requests and responses, as Go Micro's have them", () => {
  const user = z.object({ name: z.string(), address: z.object({ street: z.string() }) });
  const [hello] = recordOf(definition({ input: user, output: z.string() }), node).endpoints;
  assert.deepEqual(hello!.request, {
    name: "HelloRequest",
    type: "HelloRequest",
    values: [
      { name: "name", type: "string", values: null },
      { name: "address", type: "object", values: [{ name: "street", type: "string", values: null }] },
    ],
  });
  assert.deepEqual(hello!.response, { name: "HelloResponse", type: "string", values: null });
});

test("fields that would make a record too large for a registry are left out, the deepest first", () => {
  const fields = (count: number, inner: z.ZodType) =>
    z.object(Object.fromEntries(Array.from({ length: count }, (_, i) => [`field_${i}`, inner])));
  const request = (input: z.ZodType) => recordOf(definition({ input }), node).endpoints[0]!.request;
  const some = request(fields(30, fields(30, z.string())))!;
  assert.deepEqual([some.values?.length, some.values?.[0]?.values], [30, null]);
  assert.ok(JSON.stringify(request(fields(2_000, z.string()))).length < 20_000);
});
