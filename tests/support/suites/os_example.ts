/** examples/os/shop.ts, unchanged, on each store; and settings, tokens and rules on the same servers. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { auth, config, configChanged, configStore } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { testConfig } from "../conformance/config.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../processes.ts";
import { statusOf } from "../worlds/auth_world.ts";

const here = currentRuntime();

/** Runs the tests on one store. With `outage`, one of them kills its server. */
export function testShopOn(
  name: "sqlite" | "redis" | "postgres" | "etcd" | "nats",
  { outage = false } = {},
): void {
  describe(`on ${name}`, { skip: name !== "sqlite" && without(name) }, () => {
    let server: Server | undefined;
    let home: string;
    const url = () => server?.url.replace(/^http:/, "etcd:");
    before(async () => {
      home = await mkdtemp(join(tmpdir(), "muon-os-example-"));
      if (name !== "sqlite") server = await startServer(name);
    });
    after(async () => {
      await server?.[Symbol.asyncDispose]();
      await rm(home, { recursive: true, force: true });
    });

    test("the shop checks a token, follows a setting, charges an order and reports", async () => {
      const env = {
        XDG_STATE_HOME: home,
        MICRO_REGISTRY_ADDRESS: join(home, "registry"),
        MICRO_KV: url() ?? "",
      };
      const run = async (script: string, line = "", more = {}) => {
        await using program = spawnOn(here, script, { args: line.split(" "), env: { ...env, ...more } });
        assert.equal(await program.exited, 0, program.stderr);
        return program.stdout;
      };
      const muon = (line: string, more = {}) => run("toolkit/cli/muon.ts", line, more);
      await using shop = spawnOn(here, "examples/os/shop.ts", { env });
      await shop.ready(/^muon: shop/m);
      await muon("config set shop discount=0.2 --author grace --broker memory");
      await shop.ready(/settings changed/);
      assert.equal(
        await run("examples/os/client.ts"),
        "without a token: unauthenticated\nada ordered for 800 cents\npaid; all orders: 800 cents\n",
      );
      if (name === "sqlite") {
        // The command had another broker, so it must have left the outbox to the shop.
        await using mesh = await connect({
          environment: false,
          log: SILENT,
          registryAddress: env.MICRO_REGISTRY_ADDRESS,
        });
        assert.equal((await Array.fromAsync(mesh.read(configChanged)))[0]?.event.author, "grace");
        const MUON_AUTH_TOKEN = await muon("token bob orders:write");
        assert.match(
          await muon("call shop place id=o1 cents=500", { MUON_AUTH_TOKEN }),
          /"bob","cents":400/,
        );
        assert.match(await muon("get shop"), /discount +0\.2 +kv muon.config\/shop, by grace/);
      }
      assert.equal(await shop.stop(), 0, shop.stderr);
    });

    if (outage) {
      test("settings, tokens and rules work while the store is dead, and follow it after its restart", async () => {
        await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: url()! } });
        const settings = mesh.use(config("outage", z.object({ n: z.number().default(0) })));
        const tokens = mesh.use(auth);
        const called = { service: "shop", endpoint: "Shop.Place" };
        const write = async (n: number) => {
          await mesh.use(configStore).update("outage", { n }, { author: "ada" });
          await tokens.setRule({ ...called, id: "open", scope: "", access: "granted", priority: n });
        };
        const read = async () =>
          `${(await settings.get()).n} ${(await tokens.decide(undefined, called))?.priority}`;
        await write(1);
        const [seen, unseen] = [await tokens.issue({ id: "ada" }), await tokens.issue({ id: "bob" })];
        await tokens.verify(seen);
        assert.equal(await read(), "1 1");
        await server!.kill();
        assert.equal(await statusOf(write(2)), "unavailable");
        assert.deepEqual([await read(), (await tokens.verify(unseen)).id], ["1 1", "bob"]);
        await server!.restart();
        await until(async () => await statusOf(write(3)) === "ok");
        await tokens.revoke(seen);
        await until(async () =>
          await read() === "3 3" && await statusOf(tokens.verify(seen)) === "unauthenticated"
        );
      });
    }

    testConfig({
      name,
      async create() {
        const options = {
          ...inMemory(),
          log: SILENT,
          settings: { kv: url() ?? `sqlite:${join(home, "suite.db")}` },
        };
        const [writer, reader] = [await connect(options), await connect(options)];
        return {
          store: writer.use(configStore),
          reader,
          async [Symbol.asyncDispose]() {
            for (const mesh of [writer, reader]) await mesh[Symbol.asyncDispose]();
          },
        };
      },
    });
  });
}
