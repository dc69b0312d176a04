/** docs/start.md, followed as a reader follows it. The page itself uses two runtimes. */
// test: installs
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { without } from "../../tools/programs.ts";
import { binaryOf, ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { repository } from "../support/package.ts";
import { NEEDS_POSIX } from "../support/systems.ts";

const exec = promisify(execFile);

test("docs/start.md leads from an empty folder to a call between two runtimes, as printed", {
  skip: NEEDS_POSIX || without("git"),
}, async () => {
  const page = await readFile(join(ROOT, "docs", "start.md"), "utf8");
  const blocks = [...page.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)]
    .map(([, language, code = ""]) => ({ language, code }));
  const [install, serve, call, look] = blocks.filter(({ language }) => language === "sh")
    .map(({ code }) => code.trim());
  const [hello, looked] = blocks.filter(({ language }) => language === "text").map(({ code }) => code);

  const folder = await mkdtemp(join(tmpdir(), "muon-start-page-"));
  try {
    const project = join(folder, "hello");
    const env = {
      ...process.env,
      PATH: [...RUNTIMES.map((runtime) => dirname(binaryOf(runtime))), process.env.PATH].join(delimiter),
      MICRO_REGISTRY_ADDRESS: await mkdtemp(join(folder, "registry-")),
      npm_config_prefer_offline: "true",
    };
    const sh = async (script: string, cwd = project) => {
      const { stdout } = await exec("sh", ["-ec", script], { cwd, env });
      return stdout;
    };

    await sh(install!.replace("/path/to/muon", await repository()), folder);
    for (const { code } of blocks) {
      const name = /^\/\/ ([\w.]+)\n/.exec(code)?.[1];
      if (name !== undefined) await writeFile(join(project, name), code);
    }
    await sh("deno check client.ts");

    // The shell may start the runtime as a further process: a group of their own ends them together.
    const service = spawn("sh", ["-c", serve!], { cwd: project, env, detached: true });
    const ended = once(service, "close");
    try {
      await once(service.stderr, "data");
      assert.equal(await sh(call!), hello);
      assert.ok((await sh(look!)).endsWith(looked!));
    } finally {
      process.kill(-service.pid!, "SIGTERM");
      await ended;
    }
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
