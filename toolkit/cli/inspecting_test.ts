/** What `muon logs`, `muon trace` and `muon get` show of a running process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, topic } from "../../mod.ts";
import { dbDefinition, dbService } from "../../os/db/service.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory/memory.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { runMuon } from "../../tests/support/command.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

@Service("shop")
class Shop {
  @Method()
  order(_, ctx) {
    ctx.log.info("ordering");
    ctx.log.info("charging", { service: "stripe" });
  }

  @Method()
  failAtLength() {
    throw new Error(`no such column ${"x".repeat(9_000)}`, { cause: new Error("the driver's error") });
  }

  @Method()
  async announce(_, ctx) {
    await ctx.publish(topic("order.placed", z.object({ sku: z.string() })), {});
  }
}

@Service("stock")
class Stock {
  @Method()
  take(_, ctx) {
    ctx.log.info("taking");
  }
}

async function started() {
  const system = createVirtualSystem();
  const code = { ...inMemory(), system, registry: createMemoryRegistry({ system }) };
  const service = createService({ ...code, log: undefined, logLevel: "info" })
    .handle(Shop).handle(Stock).handle(dbDefinition, dbService);
  await service.start();
  return Object.assign(service, { muon: (line) => runMuon(line, { code }) });
}

test("the log of a service lacks the other services of its process", async () => {
  await using service = await started();
  await service.client("shop").order();
  await service.client("stock").take();
  const shown = async (line) => (await service.muon(line)).match(/ordering|charging|taking/g);
  assert.deepEqual(await shown("logs shop"), ["ordering", "charging"]);
  assert.deepEqual(await shown("logs"), ["ordering", "charging", "taking"]);
});

test("a trace shows the stack and the cause of a long error", async () => {
  await using service = await started();
  const metadata = { traceparent: `00-${TRACE}-00f067aa0ba902b7-01` };
  await assert.rejects(service.client("shop").failAtLength(undefined, { metadata }));
  const printed = await service.muon(`trace ${TRACE}`);
  assert.match(printed, /no such column[^]*at .*failAtLength[^]*caused by: Error: the driver's error/);
  assert.ok(printed.length < 9_000);
});

test("the log says that an event lacks a field, and the caller does not learn it", async () => {
  await using service = await started();
  await assert.rejects(service.client("shop").announce(), { detail: "A call to another service failed" });
  assert.match(await service.muon("logs shop --level error"), /detail="The event for order.placed .*sku/);
});

test("the methods of the OS show what they take and give", async () => {
  await using service = await started();
  assert.match(await service.muon("get muon.db create"), /takes +{ table: string, key: .*\n.*gives +{ key: /);
});
