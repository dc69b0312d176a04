/** The command starts on Node, as with npx and bunx, in projects that Node cannot run. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Project } from "../support/project.ts";

const MUON = "node node_modules/@muon/muon/dist/bin/muon.mjs";
const RUNTIME = '(process.versions.deno ? "deno" : process.versions.bun ? "bun" : "node")';

/** A service whose name is its runtime, and which notes each evaluation. Only one with a decorator needs a compiler. */
const serviceWith = ({ decorator = false, imports = "" }) =>
  `${imports}
import { appendFileSync } from "node:fs";
import { createService } from "@muon/muon";
${decorator ? "const keep = (value: unknown) => {};\n@keep class Marked {}" : ""}
appendFileSync("runs", "x");
const name: string = ${RUNTIME};
console.error("runs on " + name + " ${decorator}");
await createService({ name }).run();`;

async function projectWith(files, packages = []) {
  const project = await Project.of("greeter");
  await project.link(["zod", "cbor-x", ...packages]);
  for (const [name, text] of Object.entries(files)) await project.write(name, text);
  return project;
}

const DECORATED = serviceWith({ decorator: true });
const DENO_JSON = '{ "imports": { "mapped": "./mapped.ts" } }';

const CASES = [
  ["a decorator without tsx", "bun", { "a.ts": DECORATED }],
  ["a decorator beside a deno.json", "deno", { "a.ts": DECORATED, "deno.json": "{}" }],
  ["a file that Node can run, beside a bun.lock", "node", { "a.ts": serviceWith({}), "bun.lock": "{}" }],
  ["a decorator with tsx, beside a deno.json", "node", { "a.ts": DECORATED, "deno.json": "{}" }, ["tsx"]],
  ["a module of Bun, with tsx", "bun", {
    "a.ts": serviceWith({ imports: 'import "bun:sqlite";' }),
    "bun.lock": "{}",
  }, ["tsx"]],
  ["an import map", "deno", {
    "a.ts": serviceWith({ imports: 'import "mapped";' }),
    "mapped.ts": "",
    "deno.json": DENO_JSON,
  }],
];

for (const [what, runtime, files, packages] of CASES) {
  test(`muon check runs ${what} on ${runtime}, and only once`, async () => {
    await using project = await projectWith(files, packages);
    await project.sh(`${MUON} check a.ts --save saved.json`);
    assert.match(
      await readFile(join(project.folder, "saved.json"), "utf8"),
      new RegExp(`"name": ?"${runtime}"`),
    );
    assert.equal(await readFile(join(project.folder, "runs"), "utf8"), "x");
  });
}

test("a file that runs on the command's runtime is not probed, and keeps the arguments of that runtime", async () => {
  const entry =
    `require("fs").appendFileSync("runs", "x"); require("@muon/muon").createService({ name: "a" }).run();`;
  await using project = await projectWith({ "a.cjs": entry, "b.ts": DECORATED, "deno.json": "{}" });
  await project.sh(`${MUON.replace("node", "bun")} check a.cjs --save saved.json`);
  assert.equal(await readFile(join(project.folder, "runs"), "utf8"), "x");
  await using dev = project.start(`${MUON} dev b.ts --no_web -- --no-warnings`);
  await dev.ready(/only through tsx/);
  assert.doesNotMatch(dev.stderr, /^runs on/m);
  await dev.stop("SIGINT");
});

test("muon dev lets Node take its options from an --env-file, and tries a site on a second runtime", async () => {
  await using project = await projectWith({
    // Bun imports a text file by itself, and Node only with this hook.
    "a.ts": serviceWith({ imports: 'import "./sizes.txt";' }),
    "sizes.txt": "small",
    "hook.mjs": `import { registerHooks } from "node:module";
      const empty = { format: "module", source: "", shortCircuit: true };
      registerHooks({ load: (url, context, next) => url.endsWith(".txt") ? empty : next(url, context) });`,
    ".env": "NODE_OPTIONS=--import=./hook.mjs",
    "web.ts": `import { defineWeb } from "@muon/muon/web";\nimport "npm:zod";\nexport default defineWeb({});`,
  });
  const addresses = "--web_address 127.0.0.1:0 --api_address 127.0.0.1:0";
  await using dev = project.start(`${MUON} dev a.ts --api_web web.ts ${addresses} -- --env-file=.env`);
  await dev.ready(/^web +http/m);
  assert.match(dev.stdout, /ready +a\.ts +in \d+ ms\n[^]*ready +web\.ts/);
  assert.doesNotMatch(dev.stderr, /^failed/m);
  await dev.stop("SIGINT");
});

test("two flags whose files need different runtimes fail, and do not move the command back and forth", async () => {
  const plugin = (name) => `import "${name}";\nexport { default } from "@muon/muon/registry/memory";`;
  await using project = await projectWith({
    "b.ts": plugin("bun:sqlite"),
    "d.ts": plugin("npm:zod").replace("registry", "broker"),
  });
  await project.sh("mkdir b d && mv b.ts b && mv d.ts d && echo {} > b/bun.lock && echo {} > d/deno.json");
  assert.match(
    await project.sh(`! ${MUON} list --registry ./b/b.ts --broker ./d/d.ts 2>&1`),
    /Cannot load the file/,
  );
});

test("muon check takes the deno.json beside a file", async () => {
  await using project = await projectWith({
    "a.ts": serviceWith({ imports: 'import "mapped";' }),
    "mapped.ts": "",
  }, ["tsx"]);
  await project.write("config", DENO_JSON.replace("{", '{ "nodeModulesDir": "manual",'));
  await project.sh(
    `mkdir shop && mv a.ts mapped.ts shop && mv config shop/deno.json && ${MUON} check shop/a.ts --save saved.json`,
  );
  assert.match(await readFile(join(project.folder, "saved.json"), "utf8"), /"name": ?"deno"/);
});

test("muon check names the real fault of a file, or tsx if there is only Node", async () => {
  await using project = await projectWith({ "a.ts": `${DECORATED}\nimport "./gone.ts";`, "b.ts": DECORATED });
  assert.match(await project.sh(`! ${MUON} check a.ts 2>&1`), /gone\.ts/);
  await project.write("c.ts", 'const url: string = "";\nthrow new Error("no URL");');
  assert.doesNotMatch(await project.sh(`! ${MUON} check c.ts 2>&1`), /tsx/);
  const onlyNode = `node=$(command -v node); ! PATH=/nowhere $${MUON} check b.ts 2>&1`;
  assert.match(await project.sh(onlyNode), /only through tsx: npm install tsx/);
});

test("muon check loads a Worker with decorators", async () => {
  const worker = `import { env } from "cloudflare:workers";
import { edge } from "@muon/muon/edge";
import { Greeter } from "./main.ts";
export default edge(Greeter);
void env;`;
  await using project = await projectWith({ "worker.ts": worker });
  assert.match(
    await project.sh(`${MUON} check worker.ts --save saved.json && cat saved.json`),
    /Greeter\.Hello/,
  );
});

test("muon dev gives each file its runtime, and follows a file that gets its first decorator", async () => {
  const web =
    `import { defineWeb } from "@muon/muon/web";\nimport "./main.ts";\nexport default defineWeb({});`;
  await using project = await projectWith({ "a.ts": serviceWith({}), "b.ts": DECORATED, "web.ts": web });
  await using dev = project.start(
    `${MUON} dev a.ts b.ts --api_web web.ts --web_address 127.0.0.1:0 --api_address 127.0.0.1:0`,
  );
  await dev.ready(/ready +web\.ts[^]*^web +http/m);
  assert.deepEqual(dev.stderr.match(/runs on .*/g).sort(), ["runs on bun true", "runs on node false"]);
  assert.match(dev.stdout, /b\.ts +in \d+ ms, on bun/);
  assert.doesNotMatch(dev.stderr, /SyntaxError/);
  await project.write("a.ts", DECORATED);
  await dev.ready(/ready +a\.ts[^]*ready +a\.ts/);
  await project.write("a.ts", serviceWith({}));
  await dev.ready(/(?:ready +a\.ts[^]*){3}/);
  assert.equal(dev.stderr.match(/runs on .*/g).at(-1), "runs on node false");
  assert.doesNotMatch(dev.stderr, /^failed/m);
  assert.equal(await dev.stop("SIGINT"), 130);
});

for (
  const [runtime, files, packages] of [["bun", {}], ["deno", { "deno.json": "{}" }], ["node", {}, ["tsx"]]]
) {
  test(`a flag that loads a file with decorators moves the command to ${runtime}`, async () => {
    const start = `import "./main.ts";\nconsole.error("runs on " + ${RUNTIME} + " " + process.pid);`;
    await using project = await projectWith({
      ...files,
      "web.ts": `import { defineWeb } from "@muon/muon/web";\n${start}\nexport default defineWeb({});`,
      "plugin.ts": `${start}\nexport { default } from "@muon/muon/registry/memory";`,
      "broken.ts": "export default (;",
    }, packages);
    assert.match(
      await project.sh(`${MUON} list --registry ./plugin.ts 2>&1`),
      new RegExp(`^runs on ${runtime} `),
    );
    assert.match(
      await project.sh(`! ${MUON} list --registry ./broken.ts 2>&1`),
      /Cannot load the file \.\/broken\.ts/,
    );
    await using api = project.start(`${MUON} api --api_web web.ts --api_auth none --api_address 127.0.0.1:0`);
    await api.ready(/http:\/\/127\.0\.0\.1:\d+/);
    assert.deepEqual(api.stderr.match(/runs on .*/g), [`runs on ${runtime} ${api.pid}`]);
    assert.equal(await api.stop("SIGTERM"), 0);
  });
}
