/** Imitates what other people's tools do to muon. The long tests in platforms/ use the tools themselves. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { build, stop } from "esbuild";
import { PACKAGE_NAMES } from "../../runtime/base/system/packages.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-toolchains-"));
after(() => rm(folder, { recursive: true, force: true }));

// This format refuses a top-level await, as `require` does.
const { metafile } = await build({
  absWorkingDir: ROOT,
  entryPoints: ["tests/fixtures/required_program.ts", "testing.ts", "plugin.ts", "toolkit/mcp/protocol.ts"],
  entryNames: "[name]",
  outdir: folder,
  outExtension: { ".js": ".cjs" },
  bundle: true,
  format: "cjs",
  platform: "node",
  target: "node26",
  supported: { "dynamic-import": false },
  external: [...PACKAGE_NAMES, "bufferutil"],
  metafile: true,
  // For users, muon is in `node_modules`, where esbuild does not warn of this.
  logOverride: { "empty-import-meta": "silent" },
}).finally(stop);

const sources = await Promise.all(
  Object.keys(metafile.inputs).filter((path) => !path.includes("node_modules")).map(async (path) => ({
    path,
    code: (await readFile(join(ROOT, path), "utf8")).replaceAll(/^ *(\/\/|\/\*\*|\*).*/gm, ""),
  })),
);

/** Runs the bundle on Node. `load` is code that turns its `source` into the function of a CommonJS module. */
async function assertRuns(load) {
  const text = "long enough for the addon of ws".repeat(10);
  await writeFile(
    join(folder, "main.cjs"),
    `const vm = require("node:vm");
    const source = "(module, require) => {" + require("node:fs").readFileSync("required_program.cjs") + "\\n}";
    const program = {};
    (${load})(program, require);
    program.exports.passAround("${text}").then(console.log);`,
  );
  const { stdout, stderr } = await promisify(execFile)(binaryOf("node"), ["main.cjs"], {
    cwd: folder,
    env: { ...process.env, XDG_STATE_HOME: folder, MUON_REGISTRY_ADDRESS: join(folder, "registry") },
    timeout: 40_000,
  });
  assert.deepEqual({ stdout, stderr }, { stdout: `${text}\n`, stderr: "" });
}

test("muon runs where a missing optional package is an empty module, as in Next.js with webpack", () =>
  assertRuns(`(module) => {
    globalThis.__webpack_require__ = (name) => name === "bufferutil" ? {} : require(name);
    vm.runInThisContext(source)(module, __webpack_require__);
  }`));

test("muon runs as CommonJS in another realm than Node's modules, as in Jest", () =>
  assertRuns(`(() => {
    const own = vm.runInNewContext("Object.getOwnPropertyNames(globalThis)");
    const ofNode = Object.getOwnPropertyNames(globalThis).filter((name) => !own.includes(name) && !/Storage$/.test(name));
    const globals = Object.fromEntries(ofNode.map((name) => [name, globalThis[name]]));
    return vm.runInNewContext(source, { ...globals, ArrayBuffer, Uint8Array });
  })()`));

test("each optional package is imported in a try block, which Turbopack needs", () => {
  const guarded = new Set();
  for (const { path, code } of sources) {
    for (
      const [, guard, specifier] of code.matchAll(
        /(try \{\s+return await )?(?<!typeof )import\([^";]*"([^"]+)"/g,
      )
    ) {
      const name = PACKAGE_NAMES.find((name) => `${specifier}/`.startsWith(`${name}/`));
      // Only Bun sees the names of the manifests.
      if (name === undefined || specifier.endsWith("/package.json")) continue;
      assert.ok(guard, `${path} imports ${name} without try`);
      guarded.add(name);
    }
  }
  assert.deepEqual(guarded, new Set(PACKAGE_NAMES));
});

test("each import of a computed name tells bundlers to leave it alone", () => {
  const computed = sources.flatMap(({ path, code }) =>
    [...code.matchAll(/\bimport\(((?:\s|\/\*.*?\*\/)*)[\w(`]/g)].map(([, comments]) => ({ path, comments }))
  );
  assert.ok(computed.length > 0);
  for (const { path, comments } of computed) {
    assert.match(comments, /webpackIgnore: true[^]*@vite-ignore/, path);
  }
});
