/** The default files are for a process that listens only on loopback. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, fetchHandler, Method, Service } from "../../../mod.ts";
import {
  allow,
  config,
  Every,
  kv,
  livePolicy,
  lock,
  once,
  routed,
  table,
  Workflow,
} from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { readCommandLine } from "../../../toolkit/process/command_line.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { newMachine } from "../../support/empty_machine.ts";

const NAME_THE_STORE =
  /must name its store\. Set MUON_KV .*postgres:.* MUON_KV=sqlite: keeps the default file/;
const NAME_THE_BROKER = /needs a broker.* MUON_BROKER .*postgres:.* sqlite: for the default file/;
const sold = kv("sold", z.number());
const books = table("books", z.object({ title: z.string() }));

const web = defineWeb({ hosts: ["shop.example"] });
/** The ways in which other machines may reach a service. */
const EXPOSED = {
  "its own port": (options) =>
    createService({ name: "shop", address: "0.0.0.0:0", insecure: true, ...options }),
  "a public port": (options) =>
    createService({ name: "shop", web, publicAddress: "0.0.0.0:0", insecure: true, ...options }),
  fetchHandler(options) {
    const service = createService({ name: "shop", web, ...options });
    fetchHandler(service);
    return service;
  },
};

for (const [way, exposed] of Object.entries(EXPOSED)) {
  test(`with ${way}, a declared bucket or subscription fails the start, and no file is created`, async () => {
    const machine = await newMachine();
    await assert.rejects(exposed({ ...machine.with(), uses: [sold] }).start(), NAME_THE_STORE);
    for (const registry of ["file", "memory"]) {
      const service = exposed({ ...machine.with(), registry }).subscribe("a", () => {}, { queue: "shop" });
      await assert.rejects(service.start(), NAME_THE_BROKER);
    }
    assert.deepEqual(machine.stateFiles(), []);
  });

  test(`with ${way}, a program that declares neither starts, and each later use is refused`, async () => {
    await using service = exposed((await newMachine()).with());
    await service.start();
    for (const count of [1, 2]) {
      await assert.rejects(async () => await service.use(sold).set("tea", count), NAME_THE_STORE);
      await assert.rejects(service.publish("a", count), NAME_THE_BROKER);
    }
  });

  test(`with ${way}, sqlite: names the files that the process had on loopback`, async () => {
    const machine = await newMachine();
    {
      await using mesh = await connect(machine.with());
      await mesh.use(sold).set("tea", 7);
      await mesh.publish("a", "kept");
    }
    await using service = exposed({
      ...machine.with({ MUON_KV: "sqlite:", MUON_BROKER: "sqlite:" }),
      uses: [sold],
    });
    await service.start();
    assert.equal(await service.use(sold).get("tea"), 7);
    assert.equal((await Array.fromAsync(service.read("a"))).length, 1);
  });

  test(`with ${way}, inMemory and muon dev need no names`, async () => {
    const machine = await newMachine();
    const { sandbox } = inMemory({ isolated: true });
    for (const options of [{ ...machine.with(), sandbox }, machine.with({ MUON_UNDER_DEV: "true" })]) {
      await using service = exposed({ ...options, uses: [sold] }).subscribe("a", () => {}, { queue: "shop" });
      await service.start();
      await service.use(sold).set("tea", 1);
      assert.equal(service.broker.name, "sqlite");
    }
  });
}

test("on loopback, a public port keeps the default files", async () => {
  const machine = await newMachine();
  await using service = createService({
    ...machine.with(),
    name: "shop",
    web,
    publicAddress: ":0",
    uses: [sold],
  });
  await service.subscribe("a", () => {}, { queue: "shop" }).start();
  assert.equal(machine.stateFiles().length, 2);
});

test("all that a class may declare about the store fails the start", async () => {
  @Service("job")
  class Job {
    @Every("0 * * * *")
    run() {}
  }
  @Service("flow")
  class Flow {
    @Workflow()
    async run() {}
  }
  const withInterceptor = (interceptor) => {
    @Service("guarded")
    class Guarded {
      @Method({ interceptors: [interceptor] })
      run() {}
    }
    return Guarded;
  };
  const machine = await newMachine();
  const options = machine.with({ MUON_BROKER: "sqlite:" });
  for (const Class of [Job, Flow, withInterceptor(allow()), withInterceptor(once({ by: () => "all" }))]) {
    await assert.rejects(EXPOSED.fetchHandler(options).handle(Class).start(), NAME_THE_STORE);
  }
  for (const resource of [books, lock("stock"), config("prices", z.object({}))]) {
    await assert.rejects(EXPOSED.fetchHandler({ ...options, uses: [resource] }).start(), NAME_THE_STORE);
  }
});

test("a call policy and routes that are kept in the store fail the start, and not the first call", async () => {
  const machine = await newMachine();
  for (const declared of [{ policy: livePolicy() }, { callInterceptors: [routed] }]) {
    await assert.rejects(EXPOSED.fetchHandler({ ...machine.with(), ...declared }).start(), NAME_THE_STORE);
    await using named = EXPOSED.fetchHandler({ ...machine.with({ MUON_KV: "sqlite:" }), ...declared });
    await named.start();
  }
});

test("a store that is named for some data does not answer for the rest", async () => {
  const machine = await newMachine();
  const other = kv("other", z.number());
  const rows = [[{ MUON_KV: "sold=sqlite:" }, sold, books], [{ MUON_DB: "sqlite:" }, books, sold], [
    { MUON_DB: "books=sqlite:" },
    books,
    table("authors", z.object({})),
  ]];
  for (const [variables, named, unnamed] of rows) {
    await using service = EXPOSED.fetchHandler({ ...machine.with(variables), uses: [named] });
    await service.start();
    for (const resource of [unnamed, other]) {
      await assert.rejects(async () => await service.use(resource).get("a"), NAME_THE_STORE);
    }
  }
});

test("a command whose port is beyond loopback names its store and its broker, too", async () => {
  const { system } = (await newMachine()).with();
  const flags = { api_address: { type: "string", help: "" } };
  await using local = await readCommandLine(["--api_address=127.0.0.1:8080"], { flags, system });
  await (await local.mesh()).use(sold).set("tea", 1);
  await using exposed = await readCommandLine(["--api_address=0.0.0.0:8080"], { flags, system });
  const mesh = await exposed.mesh();
  await assert.rejects(async () => await mesh.use(sold).get("tea"), /\(--api_address\), so it must name/);
  await assert.rejects(mesh.publish("a", {}), NAME_THE_BROKER);
});
