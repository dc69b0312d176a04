/** The record of a node that has crashed is still there, and a node of another namespace has its address. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Context, createService, Method, Service } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { foreignRecord } from "../../../runtime/registry/internal/foreign.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { registryThat, within } from "../../support/worlds/service_world.ts";

const ADDRESS = "127.0.0.1:9000";

function hosts(transport = "ws") {
  const system = createVirtualSystem();
  const stack = new AsyncDisposableStack();
  const ran: string[] = [];
  const shared = { system, registry: "memory", broker: "memory", transport };
  const serve = async (name: string, options: object) => {
    @Service("orders")
    class Orders {
      @Method()
      place(_: unknown, ctx: Context) {
        ran.push(name);
        return [...ctx.metadata].map(([key]) => key).filter((key) => /namespace/.test(key));
      }
    }
    const service = stack.use(createService({ ...shared, id: name, ...options }).handle(Orders));
    await service.start();
    return service;
  };
  const caller = async (options: object) => {
    const mesh = stack.use(await connect({ ...shared, selector: "roundrobin", ...options }));
    const place = (how = {}) => within(system.clock, mesh.call("orders", "Orders.Place", undefined, how));
    return { mesh, place };
  };
  /** Leaves the record of a node at {@link ADDRESS} behind, and returns a caller of its namespace. */
  const crashed = async (namespace: string | undefined) => {
    const service = await serve("crashed", { namespace, address: ADDRESS });
    const found = await caller({ namespace });
    const [record] = await found.mesh.registry.getService("orders");
    await within(system.clock, service.stop());
    await found.mesh.registry.register(record, { ttl: 60_000 });
    return found;
  };
  const dispose = () => within(system.clock, stack.disposeAsync());
  return { system, ran, serve, caller, crashed, [Symbol.asyncDispose]: dispose };
}

for (const transport of ["ws", "http", "grpc", "mucp"]) {
  for (const [own, other] of [["shop-test", "shop"], [undefined, "staging"], ["staging", undefined]]) {
    test(`over ${transport}, a call in ${own ?? "no namespace"} never runs in ${other ?? "no namespace"}`, async () => {
      await using world = hosts(transport);
      const { place } = await world.crashed(own);
      await world.serve("stranger", { namespace: other, address: ADDRESS });
      const detail = new RegExp(
        `is in ${other ? `the namespace "${other}"` : "no namespace"}, and the caller is not`,
      );
      await assert.rejects(place(), { status: "unavailable", notProcessed: true, detail });
      await world.serve("healthy", { namespace: own });
      for (let i = 0; i < 4; i++) assert.deepEqual(await place({ retries: 0, ejection: false }), []);
      assert.deepEqual(world.ran, ["healthy", "healthy", "healthy", "healthy"]);

      await place({ address: ADDRESS, transport });
      assert.equal(world.ran.at(-1), "stranger", "a call by address runs wherever it arrives");
    });
  }
}

test("a node that others have listed may be without a namespace, but not in another one", async () => {
  for (
    const [own, other, runs] of [["staging", "production", false], ["staging", "staging", true], [
      "staging",
      undefined,
      true,
    ], [
      undefined,
      "production",
      true,
    ]]
  ) {
    await using world = hosts();
    const list = createMemoryRegistry({ system: world.system });
    const record = foreignRecord(
      { service: "orders", id: "pod", address: ADDRESS, hints: ["muon"] },
      new Map(),
    );
    await list.register(record, { ttl: 60_000 });
    await world.serve("pod", { namespace: other, address: ADDRESS });
    const plugin = {
      kind: "registry",
      name: "list",
      namespaces: true,
      create: () => registryThat(list, { readOnly: true }),
    };
    const { place } = await world.caller({ namespace: own, registry: definePlugin(plugin)() });
    assert.equal(await place().then(() => true, () => false), runs, `${own} to ${other}`);
  }
});

test("a registry object that does not say its namespace keeps its callers and its nodes", async () => {
  await using world = hosts();
  const { mesh, place } = await world.caller({ namespace: "staging" });
  const wrapped = registryThat(mesh.registry, {
    namespace: undefined,
    [Symbol.asyncDispose]: async () => {},
  });
  const named = await world.serve("named", { namespace: "staging" });
  await (await world.caller({ registry: wrapped })).place();
  await within(world.system.clock, named.stop());
  await world.serve("unnamed", { registry: wrapped });
  await place();
  assert.deepEqual(world.ran, ["named", "unnamed"]);
});
