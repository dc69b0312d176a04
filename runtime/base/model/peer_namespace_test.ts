import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_NAMESPACE, realmsOf, wrongNamespace } from "./peer_namespace.ts";

test("a call runs only in a namespace that it names in full", () => {
  for (const own of ["shop-test", "eu", NO_NAMESPACE]) {
    assert.equal(wrongNamespace(`shop-test,eu,${NO_NAMESPACE}`, { namespace: own }), undefined, own);
  }
  assert.equal(wrongNamespace("us,my-eu", { namespace: "eu" })?.notProcessed, true);
  for (const wanted of ["shop-test", "shop-test,eu"]) {
    for (const own of ["shop", "test", "e", "shop-test-2", "my-shop-test", NO_NAMESPACE]) {
      assert.equal(wrongNamespace(wanted, { namespace: own })?.notProcessed, true, `${wanted} in ${own}`);
    }
  }
});

test("a call runs only in the realm that it names", () => {
  const [realm, other] = ["etcd-a", "etcd-b"].map((address) => realmsOf({ name: "etcd", address })[0]);
  const node = { namespace: "shop", realm };
  for (const allowed of [undefined, "shop", realm, `shop,${realm}`, `eu,shop,${realm}`]) {
    assert.equal(wrongNamespace(allowed, node), undefined, allowed);
  }
  for (const allowed of [other, `shop,${other}`]) {
    assert.match(wrongNamespace(allowed, node).detail, /another registry/);
    assert.equal(wrongNamespace(allowed, { namespace: "shop" }), undefined);
  }
  assert.match(wrongNamespace(`shop-test,${realm}`, node).detail, /in the namespace "shop"/);
});

test("a node has a realm for each identity of its registry, or else for its address or kind", () => {
  const ring = (address, ...identities) => realmsOf({ name: "gossip", address, identities });
  const [wanted] = ring("a:1", "old key");
  for (const keys of [["old key"], ["old key", "new key"], ["new key", "old key"]]) {
    assert.equal(wrongNamespace(`-,${wanted}`, { realm: ring("b:2", ...keys).join() }), undefined);
  }
  for (const realms of [ring("a:1", "new key", "third key"), realmsOf({ name: "memory" })]) {
    assert.match(wrongNamespace(`-,${wanted}`, { realm: realms.join() }).detail, /another registry/);
  }
});
