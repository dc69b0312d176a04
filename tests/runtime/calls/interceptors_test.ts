/** Interceptors of a process, a class, a method and a subscription: which of them run, and in which order. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import {
  connect,
  createService,
  type Interceptor,
  Method,
  MuonError,
  Service,
  type ServiceDefinition,
  SILENT,
  Subscribe,
} from "../../../mod.ts";
import { accountOf, allow, auth, cached, once } from "../../../os/mod.ts";
import { z } from "zod";
import { openEdge, subscriberOptions } from "../../support/edge.ts";

const options = { registry: "memory", broker: "memory", transport: "memory", log: SILENT } as const;

const order: string[] = [];
const named = (name: string): Interceptor => (next) => (invocation) => {
  order.push(name);
  return next(invocation);
};
const taken = () => order.splice(0).join(" ");

const guard: Interceptor = (next) => (invocation) => {
  if (invocation.definition?.metadata?.public !== "true" && !invocation.metadata.has("authorization")) {
    throw new MuonError("unauthenticated", "log in first");
  }
  return next(invocation);
};

const heard: (() => void)[] = [];

@Service("around", { interceptors: [named("class 1"), named("class 2")] })
class Around {
  @Method({ interceptors: [named("method 1"), named("method 2")] })
  unary() {}

  @Method({ output: z.number(), interceptors: [named("method")] })
  async *stream() {
    yield 1;
  }

  @Subscribe("around.event", {
    everyNode: true,
    interceptors: [named("subscription 1"), named("subscription 2")],
  })
  event() {
    heard.shift()?.();
  }
}

@Service("guarded", { interceptors: [guard] })
class Guarded {
  @Method({ output: z.string() })
  secret() {
    return "secret";
  }

  @Method({ output: z.string(), metadata: { public: "true" } })
  open() {
    return "open";
  }

  @Subscribe("guarded.event", { everyNode: true })
  event() {
    heard.shift()?.();
  }
}

/** A service of its own: what its base guards stays guarded. */
@Service("heir")
class Heir extends Guarded {
  @Method({ output: z.string() })
  own() {
    return "own";
  }
}

@Service("other")
class Other {
  @Method({ output: z.string() })
  hello() {
    return "hello";
  }
}

async function publish(mesh: Awaited<ReturnType<typeof connect>>, topic: string): Promise<void> {
  const handled = new Promise<void>((resolve) => heard.push(resolve));
  assert.equal((await mesh.publish(topic, {})).accepted, 1);
  await handled;
}

describe("interceptors", () => {
  test("of the process run outermost, then those of the class, then those of the method", async () => {
    await using service = createService({ ...options, interceptors: [named("process")] }).handle(Around)
      .subscribe("around.function", () => heard.shift()?.(), {
        everyNode: true,
        interceptors: [named("function")],
      });
    await service.start();
    await using mesh = await connect(options);
    const around = mesh.client<Around>("around");
    await around.unary();
    assert.equal(taken(), "process class 1 class 2 method 1 method 2");
    for await (const _ of around.stream());
    assert.equal(taken(), "process class 1 class 2 method");
    await mesh.call("around", "Debug.Health");
    assert.equal(taken(), "");
    await publish(mesh, "around.event");
    assert.equal(taken(), "process subscription 1 subscription 2");
    await publish(mesh, "around.function");
    assert.equal(taken(), "process function");
  });

  test("of a class guard its calls, and neither its events nor other services", async () => {
    await using service = createService(options).handle(Guarded).handle(Heir).handle(Other);
    await service.start();
    await using mesh = await connect(options);
    const guarded = mesh.client<Guarded>("guarded");
    const heir = mesh.client<Heir>("heir");
    const metadata = { authorization: "Bearer x" };
    for (const call of [() => guarded.secret(), () => heir.secret(), () => heir.own()]) {
      await assert.rejects(call(), { status: "unauthenticated" });
    }
    assert.equal(await guarded.secret(undefined, { metadata }), "secret");
    assert.equal(await heir.own(undefined, { metadata }), "own");
    assert.equal(await guarded.open(), "open", "the guard reads the method's metadata");
    assert.equal(await mesh.client<Other>("other").hello(), "hello");
    const handled = [0, 1].map(() => new Promise<void>((resolve) => heard.push(resolve)));
    assert.equal((await mesh.publish("guarded.event", {})).accepted, 2);
    await Promise.all(handled);
  });

  test("of a class and a method run on the edge", async () => {
    const served = openEdge([Guarded, Other], { ...subscriberOptions(), log: SILENT });
    const call = async (path: string, headers = {}) => {
      const request = new Request(`https://edge.example/${path}`, {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: "null",
      });
      const { status } = await served.fetch(request);
      return status;
    };
    assert.equal(await call("guarded.Guarded/Secret"), 401);
    assert.equal(await call("guarded.Guarded/Secret", { authorization: "Bearer x" }), 200);
    assert.equal(await call("guarded.Guarded/Open"), 200);
    assert.equal(await call("other.Other/Hello"), 200);
  });

  test("of a plain definition run like those of decorators, and are checked when the service starts", async () => {
    const definition: ServiceDefinition = {
      name: "plain",
      version: "1",
      handler: "Plain",
      metadata: {},
      forward: [],
      interceptors: [named("class")],
      endpoints: [{
        name: "Plain.Hello",
        member: "hello",
        idempotent: true,
        interceptors: [named("method")],
      }],
      subscriptions: [{
        topic: "plain.event",
        member: "event",
        everyNode: true,
        interceptors: [named("subscription")],
      }],
    };
    const members = { hello: () => "hello", event: () => heard.shift()?.() };
    const service = createService(options).handle(definition, members);
    await service.start();
    await using mesh = await connect(options);
    assert.equal(await mesh.call("plain", "Plain.Hello"), "hello");
    assert.equal(taken(), "class method");
    await publish(mesh, "plain.event");
    assert.equal(taken(), "subscription");
    await service.stop();

    const [endpoint] = definition.endpoints;
    const [subscription] = definition.subscriptions;
    const interceptors = [undefined] as unknown as Interceptor[];
    const wrong: readonly [ServiceDefinition, RegExp][] = [
      [{ ...definition, interceptors }, /Cannot serve "plain": interceptors\[0\] must be a function/],
      [{ ...definition, interceptors: undefined }, /Cannot serve "plain": interceptors must be an array/],
      [
        { ...definition, endpoints: [{ ...endpoint!, interceptors }] },
        /Cannot serve "plain": member "hello": interceptors\[0\]/,
      ],
      [
        { ...definition, subscriptions: [{ ...subscription!, interceptors }] },
        /Cannot subscribe "plain" to "plain\.event": interceptors\[0\]/,
      ],
    ];
    for (const [refused, message] of wrong) {
      await assert.rejects(createService(options).handle(refused, members).start(), {
        name: "TypeError",
        message,
      });
    }
    assert.throws(
      () => createService({ ...options, interceptors }),
      /Option "interceptors" of createService: interc/,
    );
    assert.throws(
      () =>
        createService({ ...options, name: "x" }).subscribe("x", () => {}, { everyNode: true, interceptors }),
      /subscribe to "x": interceptors\[0\]/,
    );
  });
});

test("a method, a stream and a subscriber get their input and context through a copy of the invocation", async () => {
  const doubling = (next) => (invocation) => next({ ...invocation, input: invocation.input * 2 });
  const interceptors = [doubling, doubling];
  const event = Promise.withResolvers();
  @Service("copies")
  class Copies {
    @Method({ interceptors })
    unary(n, ctx) {
      return [n, ctx.metadata.get("user")];
    }

    @Method({ input: z.number(), interceptors })
    async *stream(n, ctx) {
      yield [n, ctx.metadata.get("user")];
    }

    @Subscribe("copied", { everyNode: true, interceptors })
    handle(n, ctx) {
      event.resolve([n, ctx?.metadata.get("user")]);
    }
  }
  await using service = createService(options).handle(Copies);
  await service.start();
  const copies = service.client<Copies>("copies");
  const asAda = { metadata: { user: "ada" } };
  assert.deepEqual(await copies.unary(1, asAda), [4, "ada"]);
  assert.deepEqual(await Array.fromAsync(copies.stream(1, asAda)), [[4, "ada"]]);
  await service.publish("copied", 1, asAda);
  assert.deepEqual(await event.promise, [4, "ada"]);
});

test("the metadata of a copy reaches the handler, and a guard behind a copy admits no stranger", async () => {
  const hiding = (next) => (call) => next({ ...call, metadata: call.metadata.without("role") });
  const roles = [];
  @Service("copies")
  class Copies {
    @Method({ interceptors: [hiding] })
    open(_, ctx) {
      roles.push(ctx.metadata.get("role") ?? "none");
    }

    @Method({ interceptors: [hiding, allow("*")] })
    guarded() {
      roles.push("guarded");
    }
  }
  await using service = createService({ ...options, settings: { kv: "memory:" } }).handle(Copies);
  await service.start();
  const copies = service.client<Copies>("copies");
  await copies.open(undefined, { metadata: { role: "admin" } });
  await assert.rejects(copies.guarded());
  assert.deepEqual(roles, ["none"]);
});

test("a printed copy does not show the input that it has replaced, and a proxy is asked for no symbol", async () => {
  let printed;
  const watching = (next) => (call) => {
    printed = inspect({ ...call, input: "hidden" }, { depth: 5 });
    return next(new Proxy(call, { get: (target, key) => target[`${key}`] }));
  };
  @Service("copies")
  class Copies {
    @Method({ interceptors: [watching] })
    echo(text) {
      return text;
    }
  }
  await using service = createService(options).handle(Copies);
  await service.start();
  const echoed = await service.client<Copies>("copies").echo("s3cret").catch((error) => error.message);
  assert.deepEqual([echoed, printed.match(/hidden|s3cret|Circular/g)], ["s3cret", ["hidden"]]);
});

test("allow, once and cached work behind a copy, which keeps its own fields", async () => {
  const seen = [];
  const copies = new WeakSet();
  const trim = (next) => async (call) => {
    const metadata = call.metadata.with({ tenant: call.metadata.get("claimed") });
    const copy = { ...call, input: call.input.trim(), metadata, note: "own" };
    copies.add(copy);
    const output = await next(copy);
    seen.push(call.input);
    return output;
  };
  const reading = (next) => (call) => {
    seen.push(call.note, copies.has(call), call.signal === call.context.signal);
    call.metadata = call.metadata.with({ later: "set" });
    return next(Object.freeze({ ...call }));
  };
  const by = (ctx) => ctx.metadata.get("tenant");
  let runs = 0;
  const run = (item, ctx) => `${item} ${by(ctx)} ${ctx.metadata.get("later")} ${++runs}`;
  @Service("copies", { interceptors: [trim, reading] })
  class Copies {
    @Method({ interceptors: [allow("buy")] })
    allow(item, ctx) {
      return `${run(item, ctx)} ${accountOf(ctx).id}`;
    }

    @Method({ interceptors: [once({ by })] })
    once(item, ctx) {
      return run(item, ctx);
    }

    @Method({ interceptors: [cached({ ttl: 60_000, by })] })
    cached(item, ctx) {
      return run(item, ctx);
    }
  }
  await using service = createService({ ...options, settings: { kv: "memory:" } }).handle(Copies);
  await service.start();
  const client = service.client<Copies>("copies");
  const as = async (claimed, scopes = []) => ({
    idempotencyKey: "one key",
    metadata: { claimed, authorization: `Bearer ${await service.use(auth).issue({ id: "ada", scopes })}` },
  });
  assert.equal(await client.allow(" tea", await as("a", ["buy"])), "tea a set 1 ada");
  assert.deepEqual(seen, ["own", true, true, " tea"]);
  await assert.rejects(client.allow(" tea", await as("a")), { status: "permission_denied" });
  for (const member of ["once", "cached"]) {
    runs = 0;
    const outputs = [];
    for (const tenant of ["a", "a", "b"]) outputs.push(await client[member](" tea", await as(tenant)));
    assert.deepEqual(outputs, ["tea a set 1", "tea a set 1", "tea b set 2"]);
  }
});

test("a copy that is frozen or no plain object reaches later interceptors as it is", async () => {
  class Tenanted {
    #input = "changed";
    constructor({ input: _, ...fields }) {
      Object.assign(this, fields);
    }
    get input() {
      return this.#input;
    }
  }
  for (
    const copyOf of [
      (call) => new Tenanted(call),
      (call) => Object.freeze({ ...call, input: "changed" }),
      (call) => Object.assign(Object.create({ role: "guest" }), call, { input: "changed" }),
      (call) => new Proxy({ ...call, input: "changed" }, { setPrototypeOf: () => false }),
    ]
  ) {
    const seen = new Set();
    const copying = (next) => (call) => {
      const copy = copyOf(call);
      return seen.add(copy), next(copy);
    };
    const noting = (next) => (call) => (seen.add(call), next(call));
    @Service("copies")
    class Copies {
      @Method({ interceptors: [copying, noting] })
      echo(input, ctx) {
        return `${input} ${ctx.metadata.get("tenant")}`;
      }
    }
    await using service = createService(options).handle(Copies);
    await service.start();
    const echoed = await service.client<Copies>("copies").echo("sent", { metadata: { tenant: "a" } });
    assert.deepEqual([echoed, seen.size], ["changed a", 1]);
  }
});

test("a frozen copy of an invocation may have a context without values", async () => {
  const replacing = (next) => (call) => next(Object.freeze({ ...call, context: { user: "ann" } }));
  @Service("replaced")
  class Replaced {
    @Method({ interceptors: [replacing] })
    who(_, ctx) {
      return ctx.user;
    }
  }
  await using service = createService(options).handle(Replaced);
  await service.start();
  assert.equal(await service.client<Replaced>("replaced").who(), "ann");
});

test("an interceptor may pass on an invocation that it has made by hand", async () => {
  const trim = (next) => ({ input, context, metadata }) => next({ input: input.trim(), context, metadata });
  @Service("trimmed")
  class Trimmed {
    @Method({ interceptors: [trim] })
    echo(input, ctx) {
      return `${input} ${ctx.metadata.get("tenant")}`;
    }
  }
  await using service = createService(options).handle(Trimmed);
  await service.start();
  assert.equal(await service.client<Trimmed>("trimmed").echo(" tea", { metadata: { tenant: "a" } }), "tea a");
});
