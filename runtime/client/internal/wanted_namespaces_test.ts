import assert from "node:assert/strict";
import { test } from "node:test";
import { wantedNamespaces } from "./wanted_namespaces.ts";

test("programs without muon get no namespaces, and a client that names none sends none", () => {
  const node = (metadata) => ({ id: "a", address: "a:1", metadata });
  assert.equal(wantedNamespaces("staging")(node({ protocol: "mucp", registry: "etcd" })), undefined);
  assert.equal(wantedNamespaces(undefined)(node({ muon: "muon.v1" })), undefined);
});

test("a call names the realm of each node's own record", () => {
  const node = (muon_realm) => ({ metadata: { muon: "muon.v1", registry: "etcd", muon_realm } });
  const nodes = ["~a", "~b", undefined, "~a"].map(node);
  assert.deepEqual(nodes.map(wantedNamespaces("eu")), ["eu,~a", "eu,~b", "eu", "eu,~a"]);
  assert.deepEqual(nodes.map(wantedNamespaces(undefined)), ["~a", "~b", undefined, "~a"]);
});
