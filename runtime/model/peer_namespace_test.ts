import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_NAMESPACE, realmOf, wrongNamespace } from "./peer_namespace.ts";

test("a call runs only in a namespace that it names in full", () => {
  for (const own of ["shop-test", "eu", NO_NAMESPACE]) {
    assert.equal(wrongNamespace(`shop-test,eu,${NO_NAMESPACE}`, { namespace: own }), undefined, own);
  }
  for (const wanted of ["shop-test", "shop-test,eu"]) {
    for (const own of ["shop", "test", "e", "shop-test-2", "my-shop-test", NO_NAMESPACE]) {
      assert.equal(wrongNamespace(wanted, { namespace: own })?.notProcessed, true, `${wanted} in ${own}`);
    }
  }
});

test("a call runs only in the realm that it names", () => {
  const [realm, other] = ["etcd-a", "etcd-b"].map((address) => realmOf({ name: "etcd", address }));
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

test("a realm follows a registry's identity, or else its address", () => {
  const ring = (address, identity) => realmOf({ name: "gossip", address, identity });
  assert.equal(ring("a:1", "x"), ring("b:2", "x"));
  assert.notEqual(ring("a:1", "x"), ring("a:1", "y"));
  assert.equal(realmOf({ name: "memory" }), undefined);
});
