/** The codecs with the package `bson` 7. The checkout has version 8. */
// test: once
import { test } from "node:test";
import { assertPassWith } from "../../tests/support/other_version.ts";

test("the tests of the codecs pass with bson 7", () =>
  assertPassWith("bson", "7.3.4", [
    "runtime/codec/packages_test.ts",
    "interop/go_micro/bson_rpc_codec_test.ts",
    "tests/runtime/values/values_test.ts",
  ]));
