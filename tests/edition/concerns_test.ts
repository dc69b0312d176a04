/** A service is told only of the rows that concern it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { definitionOf, Method, Service, Subscribe } from "../../mod.ts";
import { allow } from "../../os/mod.ts";
import { openRowsOf } from "../../runtime/server/edition_rows.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { ProtoShop } from "../fixtures/proto_shop.ts";

function rowsOf(name, classes, process = {}) {
  const served = classes.map((one) => ({ definition: definitionOf(one), implementation: {} }));
  return openRowsOf(name, served, process).map(({ row, at }) => `${row}: ${at}`);
}

@Service("feed")
class Feed {
  @Method({ http: "GET /news" })
  async *routed() {}

  @Method({ interceptors: [(next) => next] })
  async *unguarded() {}

  @Method({ http: "GET /latest", interceptors: [allow("*")] })
  unary() {}
}

@Service("mailer")
class Mailer {
  @Subscribe("changed", { everyNode: true })
  forget() {}
}

test("the expiry concerns only streams that may get a token, from a route or a guard", () => {
  assert.deepEqual(rowsOf("feed", [Feed]), ['expiringStream: member "routed"', "listedErrors: OpenAPI"]);
  assert.deepEqual(rowsOf("feed", [Feed], { interceptors: [allow("*")] }), [
    'expiringStream: member "routed"',
    'expiringStream: member "unguarded"',
    "listedErrors: OpenAPI",
  ]);
});

test("a service gets no row of its neighbour, and no row of a queue that it lacks", () => {
  assert.deepEqual(rowsOf("mailer", [Feed, Mailer]), []);
});

test("the row of the edge concerns only a service with methods", () => {
  const process = { editionRows: ["closedEdge"] };
  assert.deepEqual(rowsOf("mailer", [Mailer], process), []);
  assert.equal(rowsOf("feed", [Feed], process).at(-1), "closedEdge: edge");
});

test("the row of spellings concerns only a path with a number or a boolean", () => {
  @Service("items")
  class Items {
    @Method({ input: z.object({ id: z.int() }), http: "GET /items/:id" })
    byNumber() {}

    @Method({ input: z.object({ name: z.string(), limit: z.int() }), http: "GET /names/:name" })
    byName() {}
  }
  const rows = rowsOf("items", [Items]).filter((row) => row.startsWith("pathSpelling"));
  assert.deepEqual(rows, ['pathSpelling: member "byNumber"']);
});

test("the rows of middleware concern only an application, and that of the scheme only one behind trusted proxies", () => {
  const rowsWith = (options) =>
    rowsOf("mailer", [Mailer], { web: defineWeb({ app: new Hono(), ...options }) });
  const always = ["sharedResponses: web", "errorsInContext: web"];
  assert.deepEqual(rowsWith({ trustedProxies: 1 }), [...always, "forwardedProto: web"]);
  for (const options of [{}, { trustedProxies: 1, forwardedProto: false }]) {
    assert.deepEqual(rowsWith(options), always);
  }
  assert.deepEqual(rowsWith({ app: undefined }), []);
});

test("the rows of gRPC concern a service from a .proto file, and a process that asks for gRPC", () => {
  const rows = ["grpcReadiness: gRPC", "grpcRetries: gRPC", "grpcSpans: gRPC", "inheritedDeadline: gRPC"];
  const ofMessages = "droppedKeys: protobuf messages";
  assert.deepEqual(rowsOf("acme.shop.v1", [ProtoShop]), [ofMessages, ...rows]);
  assert.deepEqual(rowsOf("acme.shop.v1", [ProtoShop], { grpc: false }), [ofMessages]);
  assert.deepEqual(rowsOf("mailer", [Mailer], { grpc: true }), rows);
});

test("the deadline concerns a method that gives its callers more than the default time", () => {
  @Service("reports")
  class Reports {
    @Method({ timeout: 5_001 })
    build() {}

    @Method({ timeout: 5_000 })
    list() {}
  }
  assert.deepEqual(rowsOf("reports", [Reports]), ['inheritedDeadline: member "build"']);
});
