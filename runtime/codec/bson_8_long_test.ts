/** The codecs with the package `bson` 8. The checkout has version 7, as 8 needs a newer Node than muon does. */
// test: once
import { test } from "node:test";
import { assertPassWith } from "../../tests/support/other_version.ts";

test("the tests of the codecs pass with bson 8", () =>
  assertPassWith("bson", "8.0.0", [
    "runtime/codec/packages_test.ts",
    "interop/go_micro/bson_rpc_codec_test.ts",
    "tests/runtime/values/values_test.ts",
  ]));
