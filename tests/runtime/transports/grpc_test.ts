/** When a service serves gRPC, and what muon's own client can rely on. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  Method,
  Service,
  type ServiceOptions,
  SILENT,
} from "../../../mod.ts";
import type { System } from "../../../plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { simulate } from "../../../testing.ts";
import { runtime } from "../../support/own_adapter.ts";
import { ProtoShop } from "../../fixtures/proto_shop.ts";
import { spawnOn } from "../../support/processes.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

@Service("echo")
class Echo {
  readonly seen: unknown[] = [];
  wait: (ms: number) => Promise<void> = () => Promise.resolve();

  @Method({ input: z.unknown(), output: z.unknown() })
  async echo(input: unknown, ctx: Context) {
    ctx.setHeader({ "x-header": "first" });
    this.seen.push(input);
    await this.wait(20);
    return input;
  }

  @Method({ input: z.number(), output: z.number() })
  async *ticks(count: number) {
    for (let tick = 0; tick < count; tick++) {
      yield tick;
      await this.wait(1_000);
    }
  }
}

test("gRPC is on with Node, a .proto service, the option or the transport, and only then is in the record", async () => {
  const isOn = async (options: ServiceOptions, handler: object = new Echo()) => {
    await using service = createService({ ...memory, ...options }).handle(handler);
    await service.start();
    const [record] = await service.registry.getService(handler instanceof Echo ? "echo" : "acme.shop.v1");
    const listed = record!.nodes[0]!.metadata.muon!.includes("grpc");
    const call = async () =>
      await service.call(record!.name, "Debug.Health", {}, {
        address: `grpc://${service.address}`,
        retries: 0,
      });
    await (listed ? call() : assert.rejects(call, /--enable_grpc/));
    return listed;
  };
  assert.equal(await isOn({}), runtime === "node");
  assert.equal(await isOn({ grpc: true }), true);
  assert.equal(await isOn({ transport: "grpc" }), true);
  assert.equal(await isOn({}, new ProtoShop()), true);
  assert.equal(await isOn({ grpc: false }, new ProtoShop()), false);
});

test("more large messages than a connection takes at once all arrive, and gzip cannot exceed the limit", async () => {
  await using service = createService({ ...memory, transport: "grpc" }).handle(new Echo());
  await service.start();
  const echo = service.client<Echo>("echo");
  const options = { timeout: 60_000 };
  await Promise.all(Array.from({ length: 10 }, async (_, n) => {
    const input = new Uint8Array(4e6).fill(n);
    assert.equal(Buffer.compare(await echo.echo(input, options) as Uint8Array, input), 0);
  }));
  const gzip = { ...options, compression: "gzip" } as const;
  const call = echo.echo("a".repeat(5_000), gzip);
  assert.deepEqual([await call, (await call.header).toJSON()], ["a".repeat(5_000), { "x-header": "first" }]);
  await assert.rejects(
    async () => await echo.echo(new Uint8Array(5e6), gzip),
    /resource_exhausted.*more than 4194304/,
  );
});

test("a canceled stream yields no further item, even if all of them have arrived", async () => {
  await using service = createService({ ...memory, grpc: true }).handle(new Echo());
  await service.start();
  for (const [transport, by] of [["grpc", "signal"], ["grpc", "cancel"], ["ws", "signal"]] as const) {
    const abort = new AbortController();
    const ticks = service.client<Echo>("echo").ticks(3, { transport, signal: abort.signal });
    await ticks.trailer;
    const items = ticks[Symbol.asyncIterator]();
    await items.next();
    if (by === "signal") abort.abort();
    else ticks.cancel();
    await assert.rejects(items.next(), { status: "canceled" });
  }
});

test("a call keeps its process alive, and an idle connection does not", async () => {
  const echo = new Echo();
  echo.wait = () => setTimeout(100);
  await using service = createService({ ...memory, grpc: true }).handle(echo);
  await service.start();
  await using caller = spawnOn(runtime, "tests/fixtures/grpc_caller.ts", {
    args: [`grpc://${service.address}`],
  });
  assert.deepEqual([await caller.exited, caller.stdout], [0, "one\ntwo\n"], caller.stderr);
});

test("in a simulated network, a node that stops loses no call and finishes its stream", async () => {
  await simulate(async (sim) => {
    const echo = new Echo();
    const start = async (system: System) => {
      const service = createService({
        ...memory,
        system,
        registry: "file",
        transport: "grpc",
        limits: { maxStreams: 8 },
      })
        .handle(echo);
      await service.start();
      return service;
    };
    const first = await sim.spawn("first", start).result;
    const system = await sim.spawn("client", (system) => system).result;
    echo.wait = (ms) => sleep(system.clock, ms);
    const client = (await connect({ ...memory, system, registry: "file", transport: "grpc" })).client<Echo>(
      "echo",
    );
    sim.setNetwork({ latency: [1, 30] });
    // The timeout limits only the first message.
    const ticks = Array.fromAsync(client.ticks(3, { timeout: 1_000 }));
    await sim.sleep(500);
    await sim.spawn("second", start).result;
    await sim.sleep(500);
    const inputs = Array.from({ length: 150 }, (_, n) => n);
    const outputs = Promise.all(inputs.map((n) => sim.sleep(2 * n).then(() => client.echo(n))));
    await sim.sleep(150);
    await first.stop();
    assert.deepEqual([await outputs, echo.seen.length, await ticks], [inputs, inputs.length, [0, 1, 2]]);
  }, { seeds: 5 });
});
