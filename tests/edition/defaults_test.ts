/** The defaults that the edition fills in. Each yields to a written option, and follows the class in a mixed process. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { DatabaseSync } from "node:sqlite";
import { describe, test } from "node:test";
import { edge } from "../../edge.ts";
import { createService, Method, MuonError, Service, SILENT, Subscribe } from "../../mod.ts";
import { allow, auth, outbox } from "../../os/mod.ts";
import { UNLISTED } from "../../runtime/model/record/foreign_nodes.ts";
import { EDGE_PROOF, EdgeKey } from "../../runtime/system/edge_key.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { authorizeBy } from "../../web/access/authorize.ts";
import { createGateway } from "../../web/gateway/gateway.ts";
import { withDescribedMethods } from "../../web/gateway/unlisted_methods.ts";
import { elapse } from "../support/elapse.ts";
import { AuthWorld, bearer } from "../support/worlds/auth_world.ts";
import { MINUTE, WorkflowWorld } from "../support/worlds/workflow_world.ts";

const edition = 2027;

describe("a long outage", () => {
  for (
    const [service, options, expected] of [
      [{}, {}, ["failed", "charge", "refund"]],
      [{ edition }, {}, ["blocked", "charge"]],
      [{ edition }, { onFault: "fail" }, ["failed", "charge", "refund"]],
    ]
  ) {
    test(`leaves a run ${expected[0]} with ${JSON.stringify({ ...service, ...options })}`, async () => {
      await using world = new WorkflowWorld();
      const effects = [];
      const order = async (_, flow) => {
        await flow.step("charge", () => void effects.push("charge"), {
          undo: () => void effects.push("refund"),
        });
        await flow.step("ship", () => Promise.reject(new Error("The warehouse is away")));
      };
      const { run } = await world.node(order, options, { service });
      await run().start();
      assert.deepEqual([await world.state(run(), 20 * MINUTE), ...effects], expected);
    });
  }
});

test("a run that began with the edition also blocks on a node without it, unless that has onFault", async () => {
  await using world = new WorkflowWorld();
  const order = (_, flow) =>
    flow.step("ship", () => Promise.reject(new MuonError("unimplemented", "not yet")));
  const states = [];
  for (const [options, service] of [[{}, { edition }], [{}, {}], [{ onFault: "fail" }, {}]]) {
    const { run, stop } = await world.node(order, options, { service });
    await (states.length === 0 ? run().start() : run().resume());
    states.push(await world.state(run(), 20 * MINUTE));
    await stop();
  }
  assert.deepEqual(states, ["blocked", "blocked", "failed"]);
});

describe("the lane of an outbox", () => {
  for (
    const [lane, expected] of [[undefined, [true, false]], ["common", [false, false]], ["service", [
      true,
      true,
    ]]]
  ) {
    test(`follows each writer, with lane: ${lane}`, async () => {
      const sql = new DatabaseSync(":memory:");
      const events = outbox({ name: "sql", open: () => sql }, { lane });
      const writer = (name, options) => {
        @Service(name, { ...options, uses: [events] })
        class Writer {
          @Method()
          write(delay, ctx) {
            sql.exec("BEGIN");
            ctx.use(events).publish(sql, "written", name, { delay });
            sql.exec("COMMIT");
          }
        }
        return Writer;
      };
      const arrived = Promise.withResolvers();
      await using service = createService({ ...inMemory({ isolated: true }), log: SILENT })
        .handle(writer("old", {})).handle(writer("new", { edition })).subscribe("written", arrived.resolve);
      await service.start();
      for (const name of ["new", "old"]) await service.client(name).write(60_000);
      const rows = sql.prepare(
        "SELECT header ->> 'Micro-Outbox-Lane' AS lane FROM muon_outbox ORDER BY position",
      );
      assert.deepEqual(rows.all().map(({ lane }) => lane !== null), expected);
      await service.client("new").write(0);
      assert.equal(await arrived.promise, "new");
    });
  }
});

describe("a queue", () => {
  const mailer = (service, options, handle = () => {}) => {
    @Service("mailer", service)
    class Mailer {
      @Subscribe("placed", options)
      mail(order) {
        handle(order);
      }
    }
    return Mailer;
  };

  test("needs a broker that keeps events, unless the program accepts another", async () => {
    const start = async (service, options) => {
      await using node = createService({ ...inMemory({ isolated: true }), broker: "http", log: SILENT });
      await node.handle(mailer(service, options)).start();
    };
    await assert.rejects(
      start({ edition }, { queue: "mail" }),
      /the edition makes durable.*write durable: false/,
    );
    await start({ edition }, { queue: "mail", durable: false });
    await start({ edition }, { everyNode: true });
    await start({}, { queue: "mail" });
  });

  test("keeps the events that are published while no node runs", async () => {
    const memory = { ...inMemory({ isolated: true }), log: SILENT };
    const arrived = Promise.withResolvers();
    const node = () => createService(memory).handle(mailer({ edition }, { queue: "mail" }, arrived.resolve));
    await using publisher = createService({ ...memory, name: "shop" });
    await publisher.start();
    const first = node();
    await first.start();
    await first.stop();
    await publisher.publish("placed", 7);
    await using second = node();
    await second.start();
    assert.equal(await arrived.promise, 7);
  });
});

describe("a stream whose token has expired", () => {
  /** Opens a stream of `old` and one of `new`. Returns whether each has ended two minutes later. */
  async function ended({ guards, settings, open }) {
    await using world = new AuthWorld();
    const signals = {};
    const feed = (name, options) => {
      @Service(name, { ...options, interceptors: guards })
      class Feed {
        @Method()
        async *watch(_, { signal }) {
          signals[name] = signal;
          yield 1;
          await once(signal, "abort");
        }
      }
      return Feed;
    };
    await world.serve((one) => one.handle(feed("old", {})).handle(feed("new", { edition })), { settings });
    const mesh = await world.mesh({ settings });
    const token = await mesh.use(auth).issue({ id: "ada" }, { ttl: 60_000 });
    await using _opened = await open({ mesh, clock: world.clock, ...bearer(token) });
    await until(() => signals.old && signals.new);
    await elapse(world.clock, 50_000);
    assert.deepEqual([signals.old.aborted, signals.new.aborted], [false, false]);
    await elapse(world.clock, 70_000);
    return [signals.old.aborted, signals.new.aborted];
  }

  const ways = {
    "at a guard": {
      guards: [allow("*")],
      open({ mesh, metadata }) {
        const calls = ["old", "new"].map((name) => mesh.client(name).watch(undefined, { metadata }));
        for (const call of calls) Array.fromAsync(call).catch(() => {});
        return { [Symbol.dispose]: () => calls.forEach((call) => call.cancel()) };
      },
    },
    "at a gateway": {
      guards: [],
      async open({ mesh, clock, metadata }) {
        const system = createVirtualSystem({ clock });
        const authorize = await authorizeBy("auth:", { mesh, system, log: SILENT, setting: () => undefined });
        const stack = new AsyncDisposableStack();
        const gateway = stack.use(await createGateway({ mesh, clock, authorize, expose: "old,new" }));
        const init = { method: "POST", headers: { ...metadata, accept: "text/event-stream" } };
        for (const name of ["old", "new"]) {
          const reader = (await gateway.fetch(new Request(`http://127.0.0.1/${name}/watch`, init))).body
            .getReader();
          stack.defer(() => reader.cancel());
        }
        return stack;
      },
    },
  };
  for (const [where, way] of Object.entries(ways)) {
    test(`ends ${where} if its service has the edition, unless the setting decides`, async () => {
      assert.deepEqual(await ended({ ...way, settings: {} }), [false, true]);
      assert.deepEqual(await ended({ ...way, settings: { auth_expired_streams: "keep" } }), [false, false]);
      assert.deepEqual(await ended({ ...way, settings: { auth_expired_streams: "end" } }), [true, true]);
    });
  }

  test("a gateway also learns the edition where the registry lists no methods", () => {
    const record = { metadata: { [UNLISTED]: "true" }, endpoints: [] };
    const endpoints = [{ name: "Feed.Watch", member: "watch", input: null, output: null }];
    const editionOf = (description) =>
      withDescribedMethods(record, description).endpoints[0].metadata.muon_edition;
    assert.deepEqual([editionOf({ edition, endpoints }), editionOf({ endpoints })], ["2027", undefined]);
  });
});

describe("the edge", () => {
  const SECRET = "0123456789abcdef";
  const clock = new VirtualClock();
  const shop = (name, options) => {
    @Service(name, { ...options, handler: "Shop" })
    class Shop {
      @Method({ http: `GET /${name}` })
      open() {
        return "open";
      }

      @Method()
      inner() {
        return "inner";
      }
    }
    return Shop;
  };
  const [Old, New] = [shop("old", {}), shop("new", { edition })];
  const serve = (classes, options) =>
    edge(classes, { system: createVirtualSystem({ clock }), log: SILENT, ...options });
  const post = (app, path, headers) =>
    app.fetch(
      new Request(`https://shop.example/${path}`, {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: "{}",
      }),
      { MUON_EDGE_SECRET: SECRET },
    );
  /** Returns the statuses of a route, a method without a route, and `Debug`. */
  const statuses = async (app, name, headers) =>
    [
      await app.fetch(new Request(`https://shop.example/${name}`), { MUON_EDGE_SECRET: SECRET }),
      await post(app, `${name}.Shop/Inner`, headers),
      await post(app, `${name}.Debug/Describe`, headers),
    ].map(({ status }) => status).join();

  test("lets strangers call only the routes of a class with the edition, also beside a class without", async () => {
    assert.equal(await statuses(serve(Old), "old"), "200,200,200");
    assert.equal(await statuses(serve(New), "new"), "200,403,403");
    const mixed = serve([Old, New]);
    assert.deepEqual([await statuses(mixed, "old"), await statuses(mixed, "new")], [
      "200,200,200",
      "200,403,403",
    ]);
    assert.match((await (await post(mixed, "new.Shop/Inner")).json()).message, /MUON_EDGE_SECRET/);
  });

  test("admits a binding and a valid proof to that class, and no other proof", async () => {
    const mixed = serve([Old, New]);
    const proofOf = async (secret) => ({
      [EDGE_PROOF]: await new EdgeKey(secret, clock).proofFor("shop.example:443"),
    });
    assert.equal(await statuses(mixed.internal, "new"), "200,200,200");
    assert.equal(await statuses(mixed, "new", await proofOf(SECRET)), "200,200,200");
    assert.equal(await statuses(serve(New), "new", await proofOf(SECRET)), "200,200,200");
    assert.equal(await statuses(mixed, "new", await proofOf(`${SECRET}!`)), "200,403,403");
    assert.equal(await statuses(mixed, "old", await proofOf(`${SECRET}!`)), "200,200,200");
  });

  test("follows a written option for all classes", async () => {
    assert.equal(await statuses(serve([Old, New], { public: "all" }), "new"), "200,200,200");
    assert.equal(await statuses(serve([Old, New], { public: "routes" }), "old"), "200,403,403");
  });

  test("describes the row only where the option is not written", async () => {
    const rowsOf = async (options) =>
      (await (await post(serve(Old, options).internal, "old.Debug/Describe")).json()).editionRows;
    assert.deepEqual(await rowsOf(), [{ row: "closedEdge", at: "edge" }]);
    assert.equal(await rowsOf({ public: "all" }), undefined);
  });
});
