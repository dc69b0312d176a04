/**
 * Plugins that are named by path or package, in a folder of a program's own, as its user has it: the plugins import
 * nothing of muon, and are found from the working directory or beside the program.
 */
import assert from "node:assert/strict";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

const PLUGIN = (name: string) => `
  const none = { name: "${name}", register() {}, deregister() {}, getService: () => [], listServices: () => [],
    async *watch() {}, [Symbol.asyncDispose]: async () => {} };
  export default { kind: "registry", name: "${name}", create: ({ address }) => ({ ...none, name: "${name} at " + address }) };
`;
const FILES = {
  "main.ts": `
    import process from "node:process";
    import { connect } from ${JSON.stringify(new URL("../../../mod.ts", import.meta.url))};
    for (const registry of process.argv.slice(2)) {
      try {
        await using mesh = await connect({ registry, registryAddress: "host:1" });
        console.log(mesh.registry.name);
      } catch (error) {
        console.log(error.message);
      }
    }
  `,
  "my_registry.ts": PLUGIN("mine") + "export type Typed = string;",
  "broken.ts": `throw new Error("no good");`,
  "empty.ts": `export const registry = 1;`,
  "wrong.ts": `export default { kind: "broker", name: "x", create() {} };`,
  "half.ts": `export default { kind: "registry" };`,
  "node_modules/acme-registry/package.json": JSON.stringify({
    name: "acme-registry",
    type: "module",
    exports: { ".": { types: "./x.d.ts", import: "./lib/main.js" }, "./second": "./second.js" },
  }),
  "node_modules/acme-registry/lib/main.js": PLUGIN("acme"),
  "node_modules/acme-registry/second.js": PLUGIN("second"),
  "node_modules/@acme/old/package.json": JSON.stringify({
    name: "@acme/old",
    type: "module",
    main: "old.js",
  }),
  "node_modules/@acme/old/old.js": PLUGIN("old"),
  "elsewhere/none.txt": "",
};

// Inside the tree, so that the program finds what muon depends on.
const folder = join(ROOT, "tests", `.scratch-plugins-${process.pid}`);
before(async () => {
  for (const [name, text] of Object.entries(FILES)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
});
after(() => rm(folder, { recursive: true, force: true }));

/** What is chosen, and the name of the registry then, or the error. */
const CASES: Readonly<Record<string, RegExp>> = {
  "./my_registry.ts": /^mine at host:1$/,
  "acme-registry": /^acme at host:1$/,
  "acme-registry/second": /^second at host:1$/,
  "@acme/old": /^old at host:1$/,
  "./gone.ts": /^Cannot load the file \.\/gone\.ts \(the option registry\): there is none/,
  "@acme/gone": /^Unknown registry "@acme\/gone" .*npm install @acme\/gone/,
  "acme-registry/third":
    /^Cannot load the package acme-registry\/third .* has no module "acme-registry\/third"/,
  "./broken.ts": /^Cannot load the file \.\/broken\.ts \(the option registry\): no good$/,
  "./empty.ts": /as registry .*: it has no default export\. .*definePlugin/,
  "./wrong.ts": /its kind is broker/,
  "./half.ts": /it has no name, no create/,
};

describe("a registry that is named by path or package", () => {
  for (
    const [from, where] of [["the working directory", "."], ["beside the program", "elsewhere"]] as const
  ) {
    test(`a registry plugin is found in ${from}, and errors say what is wrong with it`, async () => {
      await using program = spawnOn(currentRuntime(), join(folder, "main.ts"), {
        cwd: join(folder, where),
        args: Object.keys(CASES),
      });
      assert.equal(await program.exited, 0, program.stderr);
      const printed = program.stdout.trim().split("\n");
      assert.equal(printed.length, Object.keys(CASES).length, program.stdout);
      for (const [index, [name, expected]] of Object.entries(CASES).entries()) {
        assert.match(printed[index]!, expected, name);
      }
    });
  }
});
