/** Waiting for services that are starting, on a machine in memory. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, createService, type MuonError, type ServiceOptions } from "../../../mod.ts";
import {
  definition,
  service,
  within,
  type World,
  world,
} from "../../../tests/support/worlds/service_world.ts";

/** A service of another name and port than {@link service}'s. */
function orders(made: World, options: ServiceOptions) {
  const { address: _, ...shared } = made.options;
  return createService({ ...shared, ...options }).handle({ ...definition, name: "orders" }, {
    hello: () => "hi",
    hang: () => {},
  });
}

/** What `connect` takes of a world's options. */
function meshOptions({ options: { system, registry, broker, log } }: World) {
  return { system: system!, registry: registry!, broker: broker!, log: log! };
}

describe("waitFor", () => {
  test("lets connect resolve when the services can be called", async () => {
    const made = world();
    let connected = false;
    const loggedIn = () => () => {
      throw new Error("log in first");
    };
    const connecting = connect({
      ...meshOptions(made),
      waitFor: ["greeter", "orders"],
      callInterceptors: [loggedIn],
    });
    void connecting.then(() => connected = true);
    const { service: greeter } = service(made);
    await made.clock.advance(5_000);
    await greeter.start();
    await made.clock.advance(2_000);
    assert.equal(connected, false, "one of two is not there");
    assert.ok(made.lines.some(({ message }) => message === "still waiting for services: greeter, orders"));
    const other = orders(made, {});
    await other.start();
    await using mesh = await within(made.clock, connecting);
    await assert.rejects(mesh.call("orders", "Greeter.Hello"), /log in first/);
    await within(made.clock, Promise.all([greeter.stop(), other.stop()]));
  });

  test("waitFor ignores records of nodes that are gone", async () => {
    const made = world();
    await made.registry.register({
      name: "greeter",
      version: "1.0.0",
      metadata: {},
      endpoints: [],
      nodes: [{ id: "greeter-dead", address: "127.0.0.1:4000", metadata: { muon: "muon.v1" } }],
    }, { ttl: 600_000 });
    const connecting = connect({ ...meshOptions(made), waitFor: ["greeter", "users"], waitTimeout: 10_000 });
    await assert.rejects(within(made.clock, connecting), (error: MuonError) => {
      assert.equal(error.status, "unavailable");
      assert.match(
        error.detail,
        /^Waited 10 s in vain for "greeter" \(registered at 127\.0\.0\.1:4000: .*\), "users" \(not registered\)\. Start them, .* the memory registry, and it knows greeter$/,
      );
      return true;
    });
    const again = connect({ ...meshOptions(made), waitFor: ["greeter"] });
    await made.clock.advance(3_000);
    const { service: greeter } = service(made);
    await greeter.start();
    await (await within(made.clock, again))[Symbol.asyncDispose]();
    await within(made.clock, greeter.stop());
  });

  test("with waitFor, a service starts when the services it needs are available, and its hooks can call them", async () => {
    const made = world();
    let heard: unknown;
    const other = orders(made, {
      waitFor: ["greeter"],
      beforeStart: async (self) => heard = await self.call("greeter", "Greeter.Hello"),
    });
    const starting = other.start();
    await made.clock.advance(4_000);
    assert.deepEqual(await made.registry.listServices(), [], "nobody finds it yet");
    const { service: greeter } = service(made);
    await greeter.start();
    await within(made.clock, starting);
    assert.equal(heard, "hi");
    await within(made.clock, Promise.all([greeter.stop(), other.stop()]));
  });

  test("waitFor ends when the start is stopped, or at its timeout", async () => {
    const made = world();
    const stopped = orders(made, { waitFor: ["greeter"], waitTimeout: Infinity });
    const starting = assert.rejects(stopped.start(), { status: "canceled" });
    await made.clock.advance(100_000);
    await within(made.clock, stopped.stop());
    await starting;

    const late = orders(made, { waitFor: ["greeter"] });
    await assert.rejects(within(made.clock, late.start()), /Waited 30 s in vain for "greeter"/);
    await made.clock.advance(1_000);
    assert.equal(made.clock.pending, 0);
  });

  test("waitFor must be an array of names of other services", async () => {
    const made = world();
    assert.throws(() => orders(made, { waitFor: "greeter" as never }), /waitFor must be an array/);
    assert.throws(() => orders(made, { waitFor: ["not a name"] }), /Service name must be/);
    await assert.rejects(connect({ waitTimeout: NaN }), /waitTimeout must be from 0 .*NaN/);
    await assert.rejects(orders(made, { waitFor: ["orders"] }).start(), {
      name: "TypeError",
      message: 'The option waitFor names "orders", which this process serves itself',
    });
  });
});
