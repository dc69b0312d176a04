/** Reads which files a start loads from the import declarations, as no runtime lists them. */

// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { assertSize } from "../releases/sizes.ts";

/** Import and export declarations from relative paths, except of types alone. */
const IMPORTS = /^(?:import|export)\s(?!type\s)[^;"']*?\sfrom\s+"(\.[^"]+)";|^import\s+"(\.[^"]+)";/gm;

/** Those, and `import()`: what a bundler follows. */
const ALL_IMPORTS = new RegExp(`${IMPORTS.source}|\\bimport\\("(\\.[^"]+)"\\)`, "gm");
/** Import declarations of Node's modules, except of types alone. */
const NODE_IMPORTS = /^import\s(?!type\s)[^;"']*?"(node:[^"]+)";/gm;

/** Returns the files that are loaded with some others, without following the imports of `except`. */
async function loadedWith(
  files: readonly string[],
  except?: string,
  imports = IMPORTS,
): Promise<ReadonlySet<string>> {
  const loaded = new Set(files);
  for (const file of loaded) {
    if (file === except) continue;
    const text = (await readFile(join(ROOT, file), "utf8")).replaceAll(/^ *\/?\*.*/gm, "");
    for (const [, named, bare, later] of text.matchAll(imports)) {
      loaded.add(posix.join(file, "..", named ?? bare ?? later!));
    }
  }
  return loaded;
}

const DEFAULTS = [
  "mod.ts",
  "runtime/registry/file/file.ts",
  "engines/sqlite/broker/sqlite.ts",
  "runtime/transport/ws/ws.ts",
  "runtime/transport/http/http.ts",
  "interop/go_micro/mucp/mucp.ts",
  "interop/grpc/grpc.ts",
  "adapters/node/mod.ts",
];

test("a service that uses the defaults loads no code of other registries and brokers, of Go Micro's protocol, or of HTTP/2", async () => {
  const loaded = await loadedWith(DEFAULTS);
  assert.ok(loaded.has("runtime/transport/http/server.ts"));
  const others = [...loaded].filter((file) =>
    /^engines\/(?!sqlite\/(broker|client)|shared\/data_loss)|^toolkit|^web|^edge|protobuf\/|^testing|mdns|registry\/(memory|denokv)|broker\/(memory|http)|http2\/|(mucp|grpc)\/(internal\/)?(server|connection)/
      .test(
        file,
      )
  );
  assert.deepEqual(others, []);
});

test("importing muon loads the default plugins but the broker, so that a start waits for no further files", async () => {
  const loaded = await loadedWith(["mod.ts"]);
  assert.deepEqual(
    DEFAULTS.filter((file) => /registry|transport|interop/.test(file) && !loaded.has(file)),
    [],
  );
  assertSize("source: modules that mod.ts loads", loaded.size);
});

test("importing the OS loads only the decorator and the client of workflows, and not their engine", async () => {
  const loaded = [...await loadedWith(["mod.ts", "os/mod.ts", "testing.ts"])];
  assert.ok(loaded.includes("os/workflow/client.ts"));
  assert.deepEqual(loaded.filter((file) => /^os\/workflow\/(?!internal\/)[^/]+\//.test(file)), []);
});

test("importing the OS does not load the delivery of events to the edge, which only muon.event runs", async () => {
  const loaded = [...await loadedWith(["os/mod.ts"])];
  assert.ok(loaded.includes("os/event/history.ts"));
  assert.deepEqual(loaded.filter((file) => /^edge\/bridge\/(directory|pushes|site)/.test(file)), []);
});

test("a bundle imports only those of Node's modules that load quickly on Bun", async () => {
  // A bundler moves each declaration to the top, also from a module that is never loaded.
  const bundled = await loadedWith(["mod.ts"], undefined, ALL_IMPORTS);
  assert.ok(bundled.has("adapters/net/peers.ts"));
  const slow: string[] = [];
  for (const file of bundled) {
    for (const [, name] of (await readFile(join(ROOT, file), "utf8")).matchAll(NODE_IMPORTS)) {
      if (!/^node:(os|path|process|timers)$/.test(name!)) slow.push(`${name} in ${file}`);
    }
  }
  assert.deepEqual(slow, [], "use process.getBuiltinModule");
});

test("a bundle for the edge has no packed CBOR", async () => {
  const bundled = [...await loadedWith(["edge/mod.ts"], undefined, ALL_IMPORTS)];
  assert.ok(bundled.includes("runtime/codec/cbor/cbor.ts"));
  assert.deepEqual(bundled.filter((file) => file.startsWith("runtime/codec/packed/")), []);
});

test("the test entry loads the default plugins, as a virtual clock does not wait for an import", async () => {
  const loaded = await loadedWith(["testing.ts"]);
  assert.deepEqual(DEFAULTS.filter((file) => !/^(mod|adapters)/.test(file) && !loaded.has(file)), []);
});
