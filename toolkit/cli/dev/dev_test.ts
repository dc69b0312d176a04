/** `muon dev` with real files and processes. */
// test: slow, on bun
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect } from "../../../mod.ts";
import { spawnOn } from "../../../tests/support/processes.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";

const source = (version: number, needs = ".") =>
  `import { existsSync } from "node:fs";
import { createService, Method, Service } from "${pathToFileURL(join(ROOT, "mod.ts"))}";
@Service("hello")
class Hello {
  @Method()
  version() {
    return ${version};
  }
}
await createService({ checks: { disk: () => existsSync("${needs}") } }).handle(Hello).run();
`;

test("muon dev replaces a service without losing a call, keeps it if the new one fails or is not ready, and ends all with Ctrl-C", async () => {
  const folder = await realpath(await mkdtemp(join(tmpdir(), "muon-dev-")));
  const registryAddress = join(folder, ".nodes");
  const file = join(folder, "hello.ts");
  await writeFile(join(folder, "package.json"), `{ "type": "module" }`);
  await writeFile(file, source(1));
  await writeFile(join(folder, "other.ts"), `throw new Error("dev starts no file without a service");\n`);
  const onDeno = currentRuntime() === "deno" ? ["--", `--config=${join(ROOT, "deno.json")}`] : [];
  const muon = spawnOn(currentRuntime(), "toolkit/cli/muon.ts", {
    args: ["dev", "--json", "--registry_address", registryAddress, "--broker=memory", ...onDeno],
    cwd: folder,
  });
  // Killed, it could not end its processes.
  await using _ = {
    async [Symbol.asyncDispose]() {
      await muon.stop("SIGINT");
      await rm(folder, { recursive: true, force: true });
    },
  };
  const lines = muon.lines();
  const pids: number[] = [];
  const next = async () => {
    const { value } = await lines.next();
    assert.ok(value, muon.stderr);
    const event = JSON.parse(value);
    if (event.pid !== undefined) pids.push(event.pid);
    return event;
  };
  const first = await next();
  assert.deepEqual([first.event, first.file], ["ready", "hello.ts"], muon.stderr);
  const serving = await next();
  assert.equal(serving.event, "serving", muon.stderr);
  assert.match(await (await fetch(serving.web)).text(), /needs its token/);
  const authorization = `Bearer ${new URL(serving.link).searchParams.get("token")}`;
  const page = await fetch(serving.web, { headers: { authorization } });
  assert.match(await page.text(), /<title>/);
  const called = await fetch(`${serving.api}/hello/version`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: "{}",
  });
  assert.equal(await called.text(), "1");

  await using mesh = await connect({
    registry: "file",
    registryAddress,
    broker: "memory",
    logLevel: "error",
  });
  const version = () => mesh.call<number>("hello", "Hello.Version");
  assert.equal(await version(), 1);
  let answer = 1;
  const calls = (async () => {
    while (answer !== 3) answer = await version();
  })();
  for (const number of [2, 3]) {
    await writeFile(file, source(number));
    assert.equal((await next()).event, "ready", muon.stderr);
  }
  await calls;

  await writeFile(file, "throw new Error('broken');\n" + source(4));
  const { event, running } = await next();
  assert.deepEqual([event, running], ["failed", true]);
  assert.match(muon.stderr, /broken/);
  assert.equal(await version(), 3);

  for (const number of [5, 6]) {
    await writeFile(file, source(number, "mounted"));
    const { event, unready } = await next();
    assert.deepEqual([event, unready], ["waiting", "disk"]);
    for (let n = 0; n < 20; n++) assert.equal(await version(), 3);
  }
  await writeFile(join(folder, "mounted"), "");
  assert.equal((await next()).event, "ready", muon.stderr);
  while ((answer = await version()) !== 6) assert.equal(answer, 3);

  assert.equal(await muon.stop("SIGINT"), 130, muon.stderr);
  assert.doesNotMatch(muon.stderr, /MUON_/, "the variables that muon dev sets are known to its processes");
  assert.equal(new Set(pids).size, 5);
  for (const pid of pids) assert.throws(() => process.kill(pid, 0), `process ${pid} still runs`);
});
