/** The notes of commands that use another broker or store than the running services. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, Service, Subscribe } from "../../../mod.ts";
import { config } from "../../../os/config/config.ts";
import { system } from "../../../preset.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { assertGolden, runMuon } from "../../../tests/support/command.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { warnOfOtherBrokers, warnOfOtherStores } from "./other_backends.ts";

/** Starts a service with the config `prices`. Processes of different users have different default files. */
async function startShop(kv: string) {
  const folder = await mkdtemp(join(tmpdir(), "muon-backends-"));
  const real = await system();
  const codeOf = (user: string) => ({
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "memory",
    system: { ...real, platform: { ...real.platform, stateDirectory: join(folder, user) } },
  });
  const uses = [config("prices", z.object({ discount: z.number().max(1).default(0) }))];
  @Service("shop", { uses })
  class Shop {
    @Subscribe("placed", { everyNode: true })
    placed() {}
  }
  const service = createService({ ...codeOf("ada"), logLevel: "error", settings: { kv } }).handle(Shop);
  await service.start();
  return {
    code: codeOf("ada"),
    muon: (line: string, user = "ada") => runMuon(`${line} --timeout 30s`, { code: codeOf(user) }),
    async [Symbol.asyncDispose]() {
      await service.stop();
      await rm(folder, { recursive: true, force: true });
    },
  };
}

test("muon events names the services that use another broker", async () => {
  await using shop = await startShop("memory:");
  for (const words of ["", "--again all", "placed"]) {
    const output = await shop.muon(`events ${words} --broker sqlite`);
    assert.match(output, /uses the broker sqlite, but these services use memory: shop\n +→ .*--broker/);
    assert.doesNotMatch(output, /^exit/m);
  }
  assert.doesNotMatch(await shop.muon("events"), /This command/);
});

test("a change with muon config names the services that read the config from another store", async () => {
  await using shop = await startShop("memory:");
  for (
    const words of [
      "set prices discount=1",
      "unset prices discount",
      "rollback prices 1",
      "set prices@test a=1",
    ]
  ) {
    const output = await shop.muon(`config ${words}`);
    assert.match(output, /uses the store sqlite, but these services use memory: shop\n +→ .*--kv/);
    assert.match(output, /^exit 1/m);
  }
  for (const words of ["get prices", "set other a=1", "set prices discount=1 --kv memory:"]) {
    assert.doesNotMatch(await shop.muon(`config ${words}`), /This command|^exit/m);
  }
});

test("another user, to whom nodes report nothing, also gets the notes", async () => {
  await using shop = await startShop("memory:");
  const texts = [];
  for (
    const line of [
      "config set prices discount=1 --author bob",
      "config set other a=1 --author bob",
      "events --again all --broker sqlite",
    ]
  ) {
    texts.push(`$ muon ${line}\n${await shop.muon(line, "bob")}`);
  }
  assertGolden("real/other_backends", texts.join("\n"));
});

test("the note names a store without its credentials", async () => {
  await using shop = await startShop("memory:");
  await using mesh = await connect(shop.code);
  const notes = [];
  const io = { signal: new AbortController().signal, err: (text) => notes.push(text) };
  const line = {
    system: shop.code.system,
    flags: { timeout: 30_000 },
    registry: () => Promise.resolve(mesh.registry),
    caller: () => mesh,
  };
  await warnOfOtherStores(io, line, {
    config: "prices",
    url: "postgres://ada:hunter2@db/shop?password=hunter2",
  });
  assert.match(notes.join(), /the store postgres:\/\/db\/shop, but/);
});

test("muon config tells the default file of another user or host from its own", async () => {
  await using shop = await startShop("sqlite:");
  assert.doesNotMatch(await shop.muon("config set prices discount=1"), /This command/);
  assert.match(await shop.muon("config set prices discount=1", "bob"), /another user or host: shop/);
  assert.match(await shop.muon("config set prices discount=1 --kv memory:"), /use sqlite: shop/);
});

test("a registry that fails or does not respond causes no note and no error", async () => {
  const io = { signal: new AbortController().signal, err: assert.fail };
  for (const registry of [() => Promise.reject(new Error("down")), () => new Promise(() => {})]) {
    const clock = new SteppedClock();
    const line = {
      system: { clock },
      flags: {},
      registry,
      broker: () => Promise.resolve({ name: "sqlite" }),
    };
    const notes = [
      warnOfOtherBrokers(io, line),
      warnOfOtherStores(io, line, { config: "prices", url: "sqlite:" }),
    ];
    await clock.advance(0);
    await clock.advance(1_000);
    await Promise.all(notes);
  }
});

test("muon get explains an ignored change of settings in full, below its table", async () => {
  await using shop = await startShop("sqlite:");
  await shop.muon("config set prices discount=2");
  const output = await until(async () => /USES.*ignored.*/s.exec(await shop.muon("get shop"))?.[0]);
  assert.match(output.replaceAll(/\s+/g, " "), /does not fit its schema.* rollback prices VERSION/);
  assert.deepEqual(output.split("\n").filter((line) => line.length > 100), []);
});
