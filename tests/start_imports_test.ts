/** Reads which files a start loads from the import declarations, as no runtime lists them. */

// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../tools/runtimes.ts";

/** Import and export declarations from relative paths, except of types alone. */
const IMPORTS = /^(?:import|export)\s(?!type\s)[^;"']*?\sfrom\s+"(\.[^"]+)";|^import\s+"(\.[^"]+)";/gm;

/** Returns the files that are loaded with some others, without following the imports of `except`. */
async function loadedWith(files: readonly string[], except?: string): Promise<ReadonlySet<string>> {
  const loaded = new Set(files);
  for (const file of loaded) {
    if (file === except) continue;
    const text = await readFile(join(ROOT, file), "utf8");
    for (const [, named, bare] of text.matchAll(IMPORTS)) loaded.add(join(dirname(file), named ?? bare!));
  }
  return loaded;
}

const DEFAULTS = [
  "mod.ts",
  "runtime/registry/file/file.ts",
  "runtime/broker/sqlite/sqlite.ts",
  "runtime/transport/ws/ws.ts",
  "runtime/transport/http/http.ts",
  "runtime/transport/mucp/mucp.ts",
  "runtime/transport/grpc/grpc.ts",
  "adapters/node/mod.ts",
];

test("a service that uses the defaults loads no code of other registries and brokers, of Go Micro's protocol, or of HTTP/2", async () => {
  const loaded = await loadedWith(DEFAULTS, "deprecated/mod.ts");
  assert.ok(loaded.has("runtime/transport/http/server.ts"));
  const others = [...loaded].filter((file) =>
    /^toolkit|protobuf\/|^testing|registry\/(memory|mdns|denokv)|broker\/(memory|http)|runtime\/http2|(mucp|grpc)\/(server|connection)/
      .test(
        file,
      )
  );
  assert.deepEqual(others, []);
});

test("the deprecated exports add only code that cannot be loaded later", async () => {
  const current = await loadedWith(DEFAULTS, "deprecated/mod.ts");
  const needed =
    /^deprecated\/(edge|registries)|\/memory(\b|_schedule)|broker\/(http\/|inbox|fair_loop|envelope|dead_letters)|registry\/cache|log_tape/;
  assert.deepEqual(
    [...await loadedWith(DEFAULTS)].filter((file) => !current.has(file) && !needed.test(file)),
    [],
  );
});

test("the test entry loads the default plugins, as a virtual clock does not wait for an import", async () => {
  const loaded = await loadedWith(["testing.ts"]);
  assert.deepEqual(DEFAULTS.filter((file) => file.startsWith("runtime/") && !loaded.has(file)), []);
});
