import assert from "node:assert/strict";
import { test } from "node:test";
import { wantedNamespaces } from "./wanted_namespaces.ts";

test("programs without muon get no namespaces, and a client that names none sends none", () => {
  const node = (metadata) => ({ id: "a", address: "a:1", metadata });
  assert.equal(wantedNamespaces("staging")(node({ protocol: "mucp", registry: "etcd" })), undefined);
  assert.equal(wantedNamespaces(undefined)(node({ muon: "muon.v1" })), undefined);
});
