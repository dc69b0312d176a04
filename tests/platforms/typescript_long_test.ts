/** The package under the versions and settings of TypeScript that docs/guides/node.md names, and under Jest. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { after, test } from "node:test";
import manifest from "../../package.json" with { type: "json" };
import { ROOT } from "../../tools/runtimes.ts";
import { unpackedFromNpm } from "../../tools/servers/install.ts";
import { blockWith } from "../support/project.ts";
import { NEEDS_LINUX } from "../support/systems.ts";
import { filesOf, GREETING, projectWith, writeFiles } from "./toolchain.ts";

const TYPESCRIPT_VERSION = /(?<=TypeScript )\d+\.\d+/;
const [lowest] = TYPESCRIPT_VERSION.exec(await blockWith("README.md", "TypeScript "));
const startLine = await blockWith("docs/guides/node.md", "require.main");
const [installJest, runJest] = (await blockWith("docs/guides/node.md", "ts-jest")).trim().split("\n");
const { "tsconfig.json": commonJsConfig, "jest.config.json": jestConfig } = await filesOf("node.md");
const [lowestForNodeNext] = TYPESCRIPT_VERSION.exec(commonJsConfig);

const project = await projectWith([
  ...installJest.split("--save-dev ")[1].split(" "),
  ...[lowest, lowestForNodeNext, "6"].map((version) => `typescript-${version}@npm:typescript@${version}`),
]);
after(() => project[Symbol.asyncDispose]());
const tsc = (version) => `node node_modules/typescript-${version}/bin/tsc`;

/** The types of the other exports name an optional package. */
const EXPORTS = Object.keys(manifest.exports).filter((name) =>
  !/package\.json|protobuf|nats|jetstream/.test(name)
)
  .map((name, index) => `export * as export${index} from "@muon/muon${name.slice(1)}";\n`).join("");

/** Fails to compile if a type has silently become `any`. */
const WRONG_CALL = `import type { Client } from "@muon/muon";
import type { Greeter } from "./main.js";
/* @ts-expect-error The name must be a string. */
export const wrong = (greeter: Client<Greeter>) => greeter.hello({ name: 1 });`;

const main = await readFile(join(project.folder, "main.ts"), "utf8");
const client = (await readFile(join(project.folder, "client.ts"), "utf8")).replace("main.ts", "main.js");

async function assertGreets(folder) {
  await using service = project.start(`node ${folder}/main.js`);
  await service.ready(/muon: greeter/);
  assert.equal(await project.sh(`node ${folder}/client.js`), GREETING);
}

for (const version of [lowest, "6"]) {
  test(`TypeScript ${version} accepts muon's declarations, and compiles a service and a client`, async () => {
    const compilerOptions = { strict: true, module: "nodenext", target: "es2022", types: ["node"] };
    await writeFiles(project, {
      "modules/tsconfig.json": JSON.stringify({ compilerOptions }),
      "modules/main.ts": main,
      "modules/client.ts": client,
      "modules/orders.ts": (await filesOf("workflows.md"))["orders.ts"],
      "modules/types.ts": EXPORTS + WRONG_CALL,
    });
    await project.sh(`${tsc(version)} -p modules`);
    await assertGreets("modules");
  });
}

for (const [version, module] of [[lowest, "commonjs"], [lowestForNodeNext, "nodenext"], ["6", "commonjs"]]) {
  test(`TypeScript ${version} compiles a CommonJS project with the module ${module}`, async () => {
    await writeFiles(project, {
      "commonjs/package.json": "{}",
      "commonjs/tsconfig.json": commonJsConfig,
      "commonjs/main.ts": main.replace(/^if \(import\.meta.*/m, startLine),
      "commonjs/client.ts": client.replace(/^await using[^]*/m, "(async () => { $& })();"),
      "commonjs/types.ts": EXPORTS + WRONG_CALL,
    });
    await project.sh(`${tsc(version)} -p commonjs --module ${module}`);
    assert.match(
      await readFile(join(project.folder, "commonjs", "main.js"), "utf8"),
      /require\("@muon\/muon"\)/,
    );
    await assertGreets("commonjs");
  });
}

const testing = await filesOf("testing.md");
const asModules = { command: runJest.replace(/ --preset.*/, ""), config: jestConfig };
const JEST_SETUPS = [
  { type: "commonjs", node: "26.0.0", command: runJest, config: "{}" },
  { type: "module", node: "26.0.0", ...asModules },
];
for (const { type, node, command, config } of JEST_SETUPS) {
  test(
    `the recipe for Jest, in a project of the type ${type} on Node ${node}`,
    { skip: NEEDS_LINUX },
    async () => {
      const bin = join(unpackedFromNpm(`node-linux-${process.arch}@${node}`), "bin");
      await writeFiles(project, {
        "package.json": JSON.stringify({ type }),
        "tsconfig.json": commonJsConfig,
        "jest.config.json": config,
        "cart.ts": testing["cart.ts"],
        "cart.test.ts": testing["cart.test.ts"].replace("node:test", "@jest/globals").replace(
          "./cart.ts",
          "./cart",
        ),
        "program.ts": await readFile(join(ROOT, "tests", "fixtures", "required_program.ts"), "utf8"),
        "program.test.ts": `import { expect, test } from "@jest/globals";
        import { passAround } from "./program";
        test("uses real files and sockets", async () => expect(await passAround("tea")).toBe("tea"), 30_000);`,
      });
      const output = await project.sh(`"${bin}"/${command} 2>&1`);
      assert.match(output, /Tests: +3 passed/);
      assert.doesNotMatch(output, /did not exit|torn down/);
    },
  );
}
