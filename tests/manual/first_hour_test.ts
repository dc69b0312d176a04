/** The README and docs/start.md, followed word for word by a reader who has only one runtime. */
// test: installs
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { OneRuntime } from "../support/one_runtime.ts";
import { repository } from "../support/package.ts";
import { RENAMED_FIELD_REPORT } from "./renamed_field.ts";

const skip = without("git");
const NAMES = { deno: "Deno", bun: "Bun", node: "Node" };

async function pageOf(path) {
  const text = (await readFile(join(ROOT, path), "utf8")).replaceAll("/path/to/muon", await repository());
  const blocks = [...text.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)];
  const of = (wanted) => blocks.filter(([, language]) => language === wanted).map(([, , code]) => code);
  return { text, sh: of("sh"), printed: of("text"), ts: of("ts") };
}

async function saveFiles(folder, blocks) {
  for (const code of blocks) {
    const name = /^\/\/ (\w+\.ts)\b/.exec(code)?.[1];
    if (name !== undefined) await writeFile(join(folder, name), code);
  }
}

async function assertFewDownloads(machine) {
  const packages = await machine.denoPackages();
  assert.ok(packages.length > 0 && packages.length <= 10, packages.join(" "));
}

for (const runtime of RUNTIMES) {
  const name = NAMES[runtime];

  test(`the README and docs/start.md work with only ${name}`, { skip }, async () => {
    const [readme, start] = [await pageOf("README.md"), await pageOf("docs/start.md")];
    const linesOf = ({ sh }) =>
      sh.flatMap((code) => code.split("\n")).filter((line) => line.endsWith(` # ${name}`));
    const [create, install, serve, call, look] = linesOf(start);
    assert.deepEqual(linesOf(readme), [create]);
    assert.deepEqual(linesOf(await pageOf("docs/guides/install.md")), [create]);
    await using machine = await OneRuntime.of(runtime);
    // Bun and Node build inside the clone, which other tests share.
    await machine.sh(`git clone -q "${await repository()}" ../muon`);
    const created = await machine.sh(create.replace(await repository(), "../muon"));
    if (runtime === "deno") assert.deepEqual(await machine.denoPackages(), []);
    const [, printedInstall, devCommand] = /^Next: +(cd greeter && .*) && (.* dev)$/m.exec(created);
    assert.equal(printedInstall, install.replace(/ +#.*/, ""));
    await machine.sh(install);
    const cwd = join(machine.folder, "greeter");
    assert.equal(existsSync(join(cwd, "vendor")), runtime !== "deno");
    {
      await using dev = machine.start(`${devCommand} --web_address 127.0.0.1:0 --api_address 127.0.0.1:0`, {
        cwd,
      });
      await dev.ready(/^web +http/m);
      assert.match(await machine.sh(/^Then .*or: +(.*)$/m.exec(created)[1], { cwd }), /Hello John/);
      if (runtime === "deno") await machine.sh("deno fmt --check && deno lint", { cwd });
    }
    {
      await saveFiles(cwd, start.ts);
      await using service = machine.start(serve, { cwd });
      await service.ready(/greeter latest/);
      assert.deepEqual([await machine.sh(call, { cwd }), await machine.sh(look, { cwd })], start.printed);
    }
    if (runtime === "deno") {
      assert.match(
        await machine.sh("deno run --no-prompt greeter.ts 2>&1", { cwd, code: 1 }),
        /Run Deno with -A, .*--allow-write/,
      );
    }

    const { text, printed: [greeted], ts } = readme;
    const serveMain = serve.replace(/greeter\.ts.*/, "main.ts");
    assert.ok(text.replaceAll(/\s+/g, " ").includes(`\`${serveMain}\``), serveMain);
    const [callMain, muon] = [call, look.replace(/ call .*/, "")];
    await saveFiles(cwd, ts);
    await using service = machine.start(serveMain, { cwd });
    await service.ready(/greeter 1\.0\.0/);
    assert.equal(await machine.sh(callMain, { cwd }), greeted);
    await saveFiles(cwd, [ts[0].replaceAll("greeting", "text").replace("1.0.0", "1.1.0")]);
    const output = await machine.sh(`${muon} check main.ts 2>&1`, { cwd, code: 1 });
    assert.equal(output.replace(/^.*Task.*\n/, ""), RENAMED_FIELD_REPORT);
  });
}

test("Deno alone runs the greeter in a fresh clone, and leaves the clone as it is", { skip }, async () => {
  const [serve, call] = (await pageOf("examples/README.md")).sh[0].trim().split("\n");
  await using machine = await OneRuntime.of("deno");
  await machine.sh(`git clone -q "${await repository()}" .`);
  await using service = machine.start(serve);
  await service.ready(/greeter 1\.0\.0/);
  assert.equal(await machine.sh(call), "Hello John\n1\n2\n3\npublished, accepted by 1\n");
  assert.doesNotMatch(service.stderr, /Warning/);
  assert.equal(await machine.sh("git status --short --ignored"), "");
  await assertFewDownloads(machine);
});

test("after npm ci, Deno runs the examples on the clone's packages, with the permissions of the manual", async () => {
  await using machine = await OneRuntime.of("deno");
  const run =
    `deno run --cached-only --no-prompt --allow-net "${ROOT}/examples/greeter/main.ts" --registry memory`;
  await using service = machine.start(run);
  await service.ready(/greeter 1\.0\.0/);
  assert.deepEqual(await machine.denoPackages(), []);
});
