import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_NAMESPACE, wrongNamespace } from "./peer_namespace.ts";

test("a call runs only in a namespace that it names in full", () => {
  for (const own of ["shop-test", "eu", NO_NAMESPACE]) {
    assert.equal(wrongNamespace(`shop-test,eu,${NO_NAMESPACE}`, own), undefined, own);
  }
  for (const wanted of ["shop-test", "shop-test,eu"]) {
    for (const own of ["shop", "test", "e", "shop-test-2", "my-shop-test", NO_NAMESPACE]) {
      assert.equal(wrongNamespace(wanted, own)?.notProcessed, true, `${wanted} in ${own}`);
    }
  }
});
