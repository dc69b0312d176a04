/** examples/tickets with muon that npm built from a git URL, as binaries in a folder without node_modules. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { readdir, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import { repository } from "../support/package.ts";
import { blockWith, Project } from "../support/project.ts";
import { bookTicket, TICKETS } from "../support/tickets.ts";

const skip = without("git");

describe("with muon that npm installed from git", { skip }, () => {
  let project: Project;

  before(async () => {
    project = await Project.of("tickets");
    const build = (await blockWith(TICKETS, "npm install")).replace("/path/to/muon", await repository());
    await project.sh(build, { env: { npm_config_logs_dir: join(project.parent, "logs") } });
    for (const name of ["main.ts", "client.ts"]) {
      await project.write(name, await readFile(join(ROOT, "examples", "greeter", name), "utf8"));
    }
    await project.assertGreets("deno run -A");
    await rename(join(project.folder, "bin"), join(project.parent, "bin"));
    await rm(project.folder, { recursive: true });
  });
  after(() => project?.[Symbol.asyncDispose]());

  const book = (env: Record<string, string>) => bookTicket(project, () => env);

  test("the install fetched the compiler, but no runtime", async () => {
    const logs = join(project.parent, "logs");
    const log = (await Promise.all((await readdir(logs)).map((name) => readFile(join(logs, name), "utf8"))))
      .join();
    const fetched = (name: string) => new RegExp(`(?<!@types)/${name}/-/${name}-`).test(log);
    assert.deepEqual(["typescript", "deno", "bun", "node", "workerd"].filter(fetched), ["typescript"]);
  });

  test("four binaries book a ticket on the embedded defaults", () => book({}));

  test("and on NATS, Redis and PostgreSQL", { skip: without("nats", "redis", "postgres") }, async () => {
    await using nats = await startServer("nats");
    await using redis = await startServer("redis");
    await using postgres = await startServer("postgres");
    await book({
      MICRO_REGISTRY: nats.url,
      MICRO_BROKER: nats.url.replace("nats:", "jetstream:"),
      MICRO_KV: redis.url,
      MICRO_DB: postgres.url,
    });
  });
});
