import assert from "node:assert/strict";
import { test } from "node:test";
import { tokensOf } from "../runtime/config/settings.ts";
import { shell } from "./shell.ts";

const read = (line) => tokensOf(line.split(" "), () => true).map(({ name, value }) => [name, value]);

test("a suggested command passes a value that begins with a dash", () => {
  for (const queue of ["mail", "-mail", "--mail", "-V1StGXR8"]) {
    assert.deepEqual(read(shell`--${"resume"} ${queue} --topic ${"t"}`), [["resume", queue], ["topic", "t"]]);
  }
});

test("a random id or a number with one dash is a value, and a mistyped flag stays a flag", () => {
  for (const id of ["-V1StGXR8_Z5jdHi6B-my", "-v1stgxr8", "-5"]) {
    assert.deepEqual(read(`${id} --queue ${id}`), [[undefined, id], ["queue", id]]);
  }
  for (const flag of ["-v", "-V", "-json", "-log_level"]) assert.deepEqual(read(flag), [["", undefined]]);
});
