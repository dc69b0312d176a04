/** What the sources must not contain, because an older runtime or a checkout on another system would fail. */
// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { pathsIn } from "../../tools/files.ts";
import { ROOT } from "../../tools/runtimes.ts";

const paths = await pathsIn(ROOT);

test("no statement for SQLite has a numbered parameter, which Node 22.18 and 24.2 cannot bind", async () => {
  const sources = paths.filter((path) =>
    /^(os|runtime|adapters|engines(?=\/sqlite)|edge)\/.*sql.*(?<!_test)\.ts$/.test(path)
  );
  assert.ok(sources.includes("engines/sqlite/broker/store.ts"));
  for (const path of sources) {
    assert.doesNotMatch(await readFile(join(ROOT, path), "utf8"), /[ =<>(]\?\d/, path);
  }
});

test("Windows and macOS can check out every file", () => {
  assert.deepEqual(
    paths.filter((path) => /[<>:"|?*\\]|(^|\/)(con|prn|aux|nul|com\d|lpt\d)([./]|$)/i.test(path)),
    [],
  );
  assert.equal(new Set(paths.map((path) => path.toLowerCase())).size, paths.length);
});
