// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, run, Service } from "../../../mod.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";

test("run serves a list of services with its options", async () => {
  const address = `127.0.0.1:${(await freePorts())[0]}`;
  await using program = spawnOn("bun", "tests/fixtures/run_options.ts", {
    args: ["--public_address", address],
  });
  await program.ready(/muon: users/);
  for (const service of ["users", "orders"]) {
    assert.equal(
      await (await fetch(`http://${address}/${service}/name`, { method: "POST" })).json(),
      service,
    );
  }
});

test("run refuses an unknown option, options alone, and a class that needs arguments", async () => {
  @Service("shop")
  class Shop {
    constructor(_currency: string) {}
    @Method()
    buy() {}
  }
  await assert.rejects(run(new Shop("EUR"), { webb: {} }), /"webb"/);
  await assert.rejects(run({ name: "shop" }), /must be a class with @Service/);
  // @ts-expect-error: the constructor takes arguments.
  await assert.rejects(run(Shop, {}), /constructor/);
});
