/** Contracts from schemas and from `.proto` files, with their classes and their callers. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { z } from "zod";
import {
  connect,
  contract,
  createService,
  definitionOf,
  Intercept,
  Method,
  MuonError,
  safe,
  Service,
  SILENT,
} from "../../../mod.ts";
import { once, Workflow, workflows } from "../../../os/mod.ts";
import { message, proto } from "../../../interop/protobuf/mod.ts";
import { inMemory } from "../../../testing.ts";
import { createClient } from "../../../web/client/mod.ts";
import { CartService, ItemSchema, Shop } from "../../fixtures/proto/shop_pb.ts";
import { testGateway } from "../../support/gateway.ts";

const Id = z.object({ id: z.string() });
const User = z.object({ id: z.string(), since: z.date(), visits: z.coerce.bigint() });
const errors = { Unknown: { status: "not_found", data: Id } } as const;
const ADA = { id: "7", since: new Date(5), visits: 3n };

const METHODS = {
  get: { input: Id, output: User, errors, http: "GET /users/:id", description: "Returns a user." },
  rename: { input: Id, name: "change", timeout: 20_000, http: "POST /users/:id", httpStatus: 202 },
  watch: { input: z.number(), output: User, kind: "server" },
  count: { input: Id, output: z.number(), kind: "client" },
  echo: { input: z.string(), output: z.string(), kind: "bidi" },
} as const;
const ONBOARD = {
  input: Id,
  output: User,
  errors,
  signals: { agreed: z.boolean() },
  http: "POST /onboard/:id",
};
const Users = contract("acme.users", METHODS, { handler: "people", workflows: { onboard: ONBOARD } });

class Handlers {
  get({ id }, ctx) {
    if (id !== ADA.id) throw ctx.error("Unknown", { id });
    return { ...ADA, passwordHash: "secret" };
  }
  rename() {}
  async *watch(times) {
    while (times-- > 0) yield { ...ADA, passwordHash: "secret" };
  }
  async count(ids) {
    return (await Array.fromAsync(ids)).length;
  }
  echo(texts) {
    return texts;
  }
  async onboard({ id }, flow) {
    if (!(await flow.wait("consent", "agreed")).data) throw flow.error("Unknown", { id });
    return { ...ADA, passwordHash: "secret" };
  }
}

@Service(Users)
class UserService extends Handlers {
  @Workflow({ ...Users.workflows.onboard, perAccount: false, lease: 2_000 })
  override onboard(input, flow) {
    return super.onboard(input, flow);
  }
}

/** The same service without a contract. */
@Service("acme.users", { handler: "people" })
class Decorated extends Handlers {
  @Method(METHODS.get)
  override get(input, ctx) {
    return super.get(input, ctx);
  }
  @Method(METHODS.rename)
  override rename() {}
  @Method({ input: z.number(), output: User })
  override async *watch(times) {
    yield* super.watch(times);
  }
  @Method(METHODS.count)
  override count(ids) {
    return super.count(ids);
  }
  @Method(METHODS.echo)
  override echo(texts) {
    return texts;
  }
  @Workflow({ ...ONBOARD, perAccount: false })
  override onboard(input, flow) {
    return super.onboard(input, flow);
  }
}

async function started(...classes) {
  const service = createService({ ...inMemory({ isolated: true }), log: SILENT });
  for (const one of classes) service.handle(one);
  await service.start();
  return service;
}

async function listening(target) {
  const service = createService({ registry: "memory", settings: { kv: "memory:" }, log: SILENT }).handle(
    target,
  );
  await service.start();
  return service;
}

async function* streamOf(...items) {
  yield* items;
}

describe("a contract", () => {
  for (
    const [server, target] of Object.entries({ "its class": UserService, "a class without it": Decorated })
  ) {
    test(`reaches the calls, streams, errors and workflows of ${server}`, async () => {
      await using service = await started(target);
      const users = service.client(Users);
      assert.deepEqual(await users.get({ id: "7" }), ADA);
      assert.equal(await users.rename({ id: "7" }), undefined);
      assert.deepEqual((await safe(users.get({ id: "8" }))).error.data, { id: "8" });
      assert.deepEqual(await Array.fromAsync(users.watch(2)), [ADA, ADA]);
      assert.equal(await users.count(streamOf({ id: "1" }, { id: "2" })), 2);
      assert.deepEqual(await Array.fromAsync(users.echo(streamOf("a", "b"))), ["a", "b"]);

      const [agreed, refused] = ["1", "2"].map((id) => workflows(service, Users).onboard(id));
      for (const run of [agreed, refused]) {
        await run.start({ id: run.id });
        await run.send("agreed", run === agreed);
      }
      assert.deepEqual(await agreed.result(), ADA);
      assert.deepEqual((await safe(refused.result())).error.data, { id: "2" });
    });
  }

  test("changes nothing that the old callers of a service can see", async () => {
    const seenOf = async (target) => {
      await using service = await started(target);
      const [{ nodes: _, ...record }] = await service.registry.getService("acme.users");
      const user = await service.client("acme.users").get({ id: "7" });
      const viaDefinition = await service.client(definitionOf(Decorated)).get({ id: "7" });
      // The buckets are those of the whole process.
      const { node: _node, buckets: _buckets, ...description } = await service.call(
        "acme.users",
        "Debug.Describe",
      );
      return { record, user, viaDefinition, description };
    };
    assert.deepEqual(await seenOf(UserService), await seenOf(Decorated));
  });

  test("gives its caller dates and bigints also where the call goes as JSON", async () => {
    await using service = await listening(UserService);
    const users = service.client(Users, { contentType: "application/json" });
    assert.deepEqual(await Array.fromAsync(users.watch(1)), [ADA]);
    assert.deepEqual(await service.client(Users, { transport: "mucp" }).get({ id: "7" }), ADA);
    const before = await service.client(definitionOf(Decorated), { transport: "mucp" }).get({ id: "7" });
    assert.equal(before.since, ADA.since.toISOString());
  });

  test("finds out at an address that a method runs once for each key", async () => {
    const Pay = contract("pay", { charge: { output: z.string().optional() } });
    @Service(Pay)
    class Payments {
      @Intercept(once({ by: () => "all" }))
      charge(_, ctx) {
        return ctx.metadata.get("idempotency-key");
      }
    }
    await using service = await listening(Payments);
    await using mesh = await connect({ registry: "memory", log: SILENT });
    assert.match(await mesh.client(Pay, { address: service.address }).charge(), /^[\da-f-]{36}$/);
  });

  test("is enough for the client of a page", async () => {
    await using service = await started(UserService);
    await using gateway = await testGateway({ mesh: service, expose: "acme.users" });
    const users = createClient(Users, { url: "http://gateway", fetch: (request) => gateway.fetch(request) });
    assert.deepEqual(await users.get({ id: "7" }), ADA);
    assert.throws(() => createClient(proto(Shop), { url: "/" }), /createClient needs a service/);
  });

  test("is served by an object, unless it has a workflow", async () => {
    const Ping = contract("ping", { ping: { output: z.string() } });
    await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Ping, {
      ping: () => "pong",
    });
    assert.throws(
      () => service.handle(Users, new Handlers()),
      /the workflow "onboard": serve it with a class/,
    );
    await service.start();
    assert.equal(await service.client(Ping).ping(), "pong");
  });

  test("prints without the insides of its schemas", () => {
    const shown = JSON.parse(JSON.stringify(Users));
    assert.deepEqual([shown.methods, shown.workflows, shown.endpoints[0].input], [
      undefined,
      ["onboard"],
      "zod",
    ]);
  });

  test("lists all of its mistakes", () => {
    const methods = {
      typo: { idempotant: true },
      guarded: { interceptors: [] },
      circular: { input: undefined },
      then: {},
      route: { http: "/users" },
      one: { name: "typo" },
      $: {},
      nothing: undefined,
    };
    const options = {
      handler: "Debug",
      workflows: { one: {}, slow: { lease: 1 }, lost: { input: undefined } },
    };
    assert.throws(() => contract("users", methods, options), ({ message }) => {
      const [head, ...lines] = message.split("\n");
      assert.equal(head, `The contract of "users" is not valid:`);
      const expected = [
        /"Debug" is muon's own.*contract\("users", methods, \{ handler/,
        /method "nothing" must be \{ input, output \}/,
        /"idempotant".*"idempotent"/,
        /"guarded": interceptors belong to the server: write @Intercept/,
        /"circular": input must be a Standard Schema/,
        /"then" cannot be called from a client/,
        /"route": http must be a method and a path/,
        /member "\$" must be a letter.*the option name/,
        /"typo" and "one" are both endpoint/,
        /workflow "one" has the name of a method/,
        /"lease" of workflow "slow"/,
        /workflow "lost": input must be a Standard Schema/,
      ];
      assert.equal(lines.length, expected.length, message);
      expected.forEach((words, at) => assert.match(lines[at], words));
      return true;
    });
    assert.throws(() => contract("users", undefined), /the methods must be \{ name/);
    assert.throws(() => contract("users", {}, { uses: [] }), /Unknown option "uses"/);
  });

  test("refuses a class that differs from it", () => {
    @Service(Users)
    class WithoutWorkflow extends Handlers {}
    assert.throws(
      () => definitionOf(WithoutWorkflow),
      /"onboard" is a workflow in the contract: write @Workflow/,
    );

    @Service(Users)
    class Different extends Handlers {
      @Intercept((next) => next)
      @Workflow({ ...ONBOARD, perAccount: false, output: Id })
      override async onboard() {}
      @Workflow({})
      override async rename() {}
      override async *get() {}
      @Intercept((next) => next)
      remove() {}
    }
    assert.throws(() => definitionOf(Different), ({ message }) => {
      assert.match(message, /"onboard": the option output is not that of the contract/);
      assert.match(message, /"onboard" has @Intercept, but is a workflow/);
      assert.match(message, /"rename" has @Workflow, but is a method in the definition/);
      assert.match(message, /"get" returns a stream: write kind/);
      assert.match(message, /"remove" has @Intercept, but the definition of acme.users has no such method/);
      return true;
    });

    @Service(contract("jobs", { runStart: {}, other: { name: "runCancel" } }))
    class Clashing {
      @Workflow({})
      async run() {}
    }
    assert.throws(
      () => definitionOf(Clashing),
      /a workflow adds "runStart"[^]*"other" and "runCancel" are both/,
    );
  });
});

describe("@Intercept", () => {
  const Door = contract("door", {
    open: { output: z.array(z.string()) },
    look: { output: z.array(z.string()) },
  });
  const noting = (name) => (next) => async (call) => [name, ...await next(call)];

  @Service(Door, { interceptors: [noting("service")] })
  class Base {
    @Intercept(noting("a"), noting("b"))
    @Intercept(noting("c"))
    open() {
      return [];
    }
    look() {
      return [];
    }
  }

  test("runs inside the interceptors of the service, in order, for its method alone", async () => {
    await using service = await started(Base);
    assert.deepEqual(await service.client(Door).open(), ["service", "a", "b", "c"]);
    assert.deepEqual(await service.client(Door).look(), ["service"]);
    assert.equal(Door.endpoints[0].interceptors, undefined);
  });

  test("stays if a subclass overrides the method", async () => {
    class Derived extends Base {
      override open() {
        return ["derived"];
      }
    }
    await using service = await started(Derived);
    assert.deepEqual(await service.client(Door).open(), ["service", "a", "b", "c", "derived"]);
  });

  test("is not lost if an instance is served with a definition", async () => {
    const lost = /handle\(definition, instance\): the decorators of \w+ and their guards would be ignored/;
    @Service(Door, { interceptors: [noting("service")] })
    class Whole {}
    class Cart {
      @Intercept(noting("a"))
      getItem() {}
    }
    assert.throws(() => createService().handle(Door, new Base()), lost);
    assert.throws(() => createService().handle(Door, new Whole()), lost);
    assert.throws(() => createService().handle(proto(CartService), new Cart()), lost);
    const [first, second] = [noting("a"), noting("b")];
    class Twice {
      @Intercept(first)
      @Intercept(first, second)
      getItem() {}
    }
    const partly = proto(CartService, { methods: { getItem: { interceptors: [first] } } });
    assert.throws(() => createService().handle(partly, new Twice()), lost);
    await using service = createService({ ...inMemory({ isolated: true }), log: SILENT });
    await service.handle(definitionOf(Base), new Base()).start();
    assert.deepEqual(await service.client(Door).open(), ["service", "a", "b", "c"]);
  });

  test("never leaves a method unguarded without an error", async () => {
    @Service(Door)
    class Circular extends Base {
      @Intercept(undefined)
      override open() {}
      @Intercept
      override look() {}
    }
    assert.throws(
      () => definitionOf(Circular),
      /@Intercept lacks its list[^]*interceptors\[0\] must be a function/,
    );

    @Service("plain")
    class Plain {
      @Intercept(noting("a"))
      @Method()
      open() {}
    }
    assert.throws(() => definitionOf(Plain), /@Intercept, which is for the methods of a contract/);

    @Service(proto(CartService, { methods: { getItem: { interceptors: undefined } } }))
    class Cart {
      @Intercept(noting("a"))
      getItem() {}
    }
    await assert.rejects(started(Cart), /interceptors must be an array/);
  });
});

describe("a .proto file as a contract", () => {
  const Cart = proto(CartService, {
    methods: { getItem: { errors } },
    workflows: { fill: { input: message(ItemSchema), output: z.string() } },
  });
  const deny = () => () => {
    throw new MuonError("permission_denied", "no");
  };

  @Service(Cart)
  class Carts {
    getItem({ id }, ctx) {
      throw ctx.error("Unknown", { id: String(id) });
    }
    @Workflow(Cart.workflows.fill)
    async fill({ id }, flow) {
      return await flow.step("add", () => `added ${id}`);
    }
    @Workflow({ output: z.number() })
    async unlisted(_, flow) {
      return await flow.step("count", () => 1);
    }
  }

  test("takes the options of a method, and the user's win over the file's", () => {
    const optionsOf = (methods) =>
      proto(Shop, { methods }).endpoints.slice(0, 2).map((
        { idempotent, readOnly },
      ) => [idempotent, readOnly]);
    assert.deepEqual(optionsOf({}), [[true, true], [false, undefined]]);
    assert.deepEqual(optionsOf({ watch: { idempotent: true } })[1], [true, undefined]);
    assert.deepEqual(optionsOf({ watch: { readOnly: true } })[1], [true, true]);
    assert.deepEqual(optionsOf({ getItem: { readOnly: false } })[0], [false, undefined]);
    assert.throws(
      () => optionsOf({ getItem: { idempotent: false } }),
      /Shop.GetItem: a method that changes nothing/,
    );
    assert.throws(() => optionsOf({ getItem: { errors: { Bad: {} } } }), /Shop.GetItem: error "Bad"/);
  });

  test("has declared errors and workflows, also at a gRPC address", async () => {
    await using service = await listening(Carts);
    for (
      const [id, options] of Object.entries({ found: {}, direct: { address: `grpc://${service.address}` } })
    ) {
      assert.deepEqual((await safe(service.client(Cart, options).getItem({ id: 5n }))).error.data, {
        id: "5",
      });
      const run = workflows(service, Cart, options).fill(id);
      await run.start({ id: 2n ** 60n });
      assert.equal(await run.result(), `added ${2n ** 60n}`);
    }
    const unlisted = workflows(service, Cart.name).unlisted("1");
    await unlisted.start();
    assert.equal(await unlisted.result(), 1);
  });

  test("gives the caller of a workflow a whole message, also as JSON", async () => {
    const item = create(ItemSchema, { id: 5n, image: Uint8Array.of(0) });
    const Stock = proto(CartService, { workflows: { find: { output: message(ItemSchema) } } });
    @Service(Stock)
    class Stocks {
      getItem() {}
      @Workflow(Stock.workflows.find)
      find() {
        return item;
      }
    }
    await using service = await started(Stocks);
    const run = workflows(service, Stock, { contentType: "application/json" }).find("1");
    await run.start();
    assert.deepEqual(await run.result(), item);
  });

  test("has guards in its class", async () => {
    @Service(Cart)
    class Guarded extends Carts {
      @Intercept(deny)
      override getItem() {}
    }
    await using service = await started(Guarded);
    await assert.rejects(service.client(Cart).getItem({}), { status: "permission_denied" });
  });

  test("lets no two services of a package share the runs of a workflow", () => {
    @Service(proto(Shop))
    class Shops {
      @Workflow({ name: "fill" })
      async stock() {}
    }
    assert.throws(() => createService().handle(Carts).handle(Shops), /two of its classes have "fill"/);
  });
});
