/** What the sources must not contain, because a checkout on another system would fail. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathsIn } from "../../tools/files.ts";
import { ROOT } from "../../tools/runtimes.ts";

const paths = await pathsIn(ROOT);

test("Windows and macOS can check out every file", () => {
  assert.deepEqual(
    paths.filter((path) => /[<>:"|?*\\]|(^|\/)(con|prn|aux|nul|com\d|lpt\d)([./]|$)/i.test(path)),
    [],
  );
  assert.equal(new Set(paths.map((path) => path.toLowerCase())).size, paths.length);
});
