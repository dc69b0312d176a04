import assert from "node:assert/strict";
import { test } from "node:test";
import { didYouMean, nearest } from "./suggest.ts";

test("the nearest word is the one with the fewest letters wrong", () => {
  const words = ["registry", "registry_address", "broker", "ws"];
  assert.equal(nearest("registy", words), "registry");
  assert.equal(nearest("regitsry_adress", words), "registry_address");
  assert.equal(nearest("broker", words), "broker");
  assert.equal(nearest("borker", words), "broker");
  assert.equal(nearest("Ws", words), "ws");
  assert.equal(nearest("greeter.hello", ["Greeter.Hello"]), "Greeter.Hello");
});

test("a word that is similar to no other gets no suggestion", () => {
  assert.equal(nearest("kubernetes", ["registry", "broker"]), undefined);
  assert.equal(nearest("abc", ["x", "ws"]), undefined, "a short word is not near to every other");
  assert.equal(nearest("", ["ws"]), undefined);
  assert.equal(nearest("shop.a", ["shop.b"]), undefined);
  assert.equal(
    nearest("Greeter.Add", ["Greeter.Sum"]),
    undefined,
    "nor is one behind a long name that both have",
  );
  assert.equal(nearest("x".repeat(1e6), ["x".repeat(20)]), undefined);
  assert.equal(didYouMean("kubernetes", ["broker"]), "");
  assert.equal(didYouMean("brocker", ["broker"]), '; did you mean "broker"?');
});
