// test: once
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { assertSize, releasedSize } from "./sizes.ts";

const skip = process.env.WRITE_SIZES === "1" && "it would record wrong sizes";

test("a size may grow by 5 %, and no more", { skip }, () => {
  const name = "package: bytes";
  const released = releasedSize(name);
  for (const share of [0.8, 1, 1.05]) assertSize(name, Math.floor(released * share));
  assert.throws(() => assertSize(name, released * 1.0501), /package: bytes: .* over 5 % more/);
  for (const size of [0, released * 0.6]) assert.throws(() => assertSize(name, size), /still measures/);
  assert.throws(() => assertSize("unknown", 1), /lacks "unknown"/);
});
