/** A binary that is built as the guide says is replaced under load, and its stacks name source lines. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { Agent, request } from "node:http";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { blockWith, Project } from "../support/project.ts";
import { NEEDS_LINUX } from "../support/systems.ts";

const UPGRADES = 10;
const CLIENTS = 16;
const SOURCE = `import { createService, Method, Service } from "${join(ROOT, "mod.ts")}";
import { defineWeb } from "${join(ROOT, "web", "site", "mod.ts")}";
import * as z from "${join(ROOT, "node_modules", "zod")}";
@Service("front")
class Front {
  @Method({ http: "POST /version", output: z.string() })
  async version(_, ctx) {
    await ctx.call("back", "Back.Work");
    return process.env.VERSION;
  }
  @Method({ http: "GET /bug" })
  bug() {
    throw new Error("a bug");
  }
}
@Service("back")
class Back {
  @Method()
  work() {
    return new Promise((done) => setTimeout(done, 2));
  }
}
const afterStart = (): void => console.log("serves", service.publicAddress);
const service = createService({ afterStart, web: defineWeb() }).handle(Front).handle(Back);
await service.run();
`;

let project: Project;
before(async () => {
  project = await Project.of("greeter");
  await project.write("main.ts", SOURCE);
  await project.sh((await blockWith("docs/guides/single_file.md", "--bytecode")).split("\n")[0]);
  await project.sh("rm -f *.ts *.map");
});
after(() => project[Symbol.asyncDispose]());

test("the stack of a binary names the source line", async () => {
  await using binary = project.start("./greeter --public_address 127.0.0.1:0");
  await fetch(`http://${(await binary.ready(/serves (\S+)\n/))[1]}/bug`);
  const line = SOURCE.split("\n").findIndex((text) => text.includes("throw")) + 1;
  assert.match((await binary.ready(/Error: a bug.*\n/))[0], new RegExp(`main\\.ts:${line}:`));
});

for (const keepAlive of [true, false]) {
  test(
    `upgrades refuse nothing, with ${keepAlive ? "lasting connections" : "a connection for each request"}`,
    { skip: NEEDS_LINUX },
    async () => {
      await using stack = new AsyncDisposableStack();
      const start = (address: string, version: number) =>
        stack.use(
          project.start(`./greeter --public_address ${address} --public_reuse_port`, {
            env: { VERSION: `${version}` },
          }),
        );
      let old = start("127.0.0.1:0", 0);
      const [, address] = await old.ready(/serves (\S+)\n/);
      const agent = new Agent({ keepAlive });
      // Unlike fetch, this client never repeats a request.
      const post = () =>
        new Promise<string>((resolve) => {
          const failed = (error) => resolve(error.code);
          request(`http://${address}/version`, { method: "POST", agent }, (response) => {
            response.toArray().then((body) => resolve(`${response.statusCode} ${body.join("")}`), failed);
          }).on("error", failed).end();
        });
      const counts = new Map<string, number>();
      let isOver = false;
      stack.defer(() => void (isOver = true));
      const clients = Array.from({ length: CLIENTS }, async () => {
        while (!isOver) {
          const outcome = await post();
          counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
        }
      });
      for (let version = 1; version <= UPGRADES; version++) {
        const next = start(address, version);
        await next.ready(/serves/);
        assert.equal(await old.stop(), 0, old.stderr);
        await until(() => counts.get(`200 "${version}"`) > 500);
        old = next;
      }
      isOver = true;
      await Promise.all(clients);
      const { ECONNRESET: resets = 0, ...others } = Object.fromEntries(
        [...counts].filter(([outcome]) => !outcome.startsWith("200 ")),
      );
      console.log(`measured: ${resets} resets in ${counts.values().reduce((a, b) => a + b)} requests`);
      assert.deepEqual(others, {});
      // Without this setting, Linux resets the connections that arrive between the last accept and the close.
      const migrates = await readFile("/proc/sys/net/ipv4/tcp_migrate_req", "utf8").catch(() => "") === "1\n";
      assert.ok(resets <= (keepAlive || migrates ? 0 : UPGRADES), `${resets} resets`);
    },
  );
}
