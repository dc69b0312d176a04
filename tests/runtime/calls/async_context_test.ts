// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { connect as connectHttp2 } from "node:http2";
import { connect as connectTcp } from "node:net";
import { after, before, describe, test } from "node:test";
import type { AnySchema } from "../../../runtime/base/schema/schema.ts";
import { connect, createService, type Interceptor, Method, MuonError } from "../../../mod.ts";
import type { Filter } from "../../../runtime/selector/mod.ts";
import { type Mesh, Service, SILENT, Subscribe } from "../../../mod.ts";
import { allow, sessions, Workflow, workflows } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { defineWeb } from "../../../web/site/mod.ts";

const user = new AsyncLocalStorage<string>();
const current = () => user.getStore() ?? "nobody";
const seen: string[] = [];
let closed = Promise.withResolvers<string>();

/** Notes who is current when it checks a value. */
const noting: AnySchema = {
  "~standard": {
    version: 1,
    vendor: "own",
    validate: async (value) => {
      await undefined;
      seen.push(`schema: ${current()}`);
      return { value };
    },
  },
};

// deno-lint-ignore no-explicit-any -- the schemas take anything
type Any = any;

@Service("who")
class Who {
  @Method({ output: noting })
  // deno-lint-ignore require-await
  async am(): Promise<Any> {
    return current();
  }

  @Method({ output: noting })
  async *often(): AsyncGenerator<Any> {
    try {
      for (;;) {
        yield current();
        await new Promise((resolve) => setTimeout(resolve));
      }
    } finally {
      closed.resolve(current());
    }
  }

  @Method({ input: noting, kind: "client" })
  async sends(items: AsyncIterable<Any>): Promise<void> {
    for await (const _ of items);
  }

  @Subscribe("seen", { everyNode: true })
  async seen(event: unknown) {
    seen.push(`${event}: ${current()}`);
    await undefined;
    user.enterWith("the event before");
  }
}

/** Enters who calls, as libraries for request contexts do. */
const enters: Interceptor = (next) => (invocation) => {
  const name = invocation.metadata.get("x-enter");
  if (name !== undefined) user.enterWith(name);
  return next(invocation);
};
const runs: Interceptor = (next) => (invocation) => {
  const name = invocation.metadata.get("x-run");
  return name === undefined ? next(invocation) : user.run(name, () => next(invocation));
};
/** Puts a stream of its own around the handler's. */
const maps: Interceptor = (next) => async (invocation) => {
  const output = await next(invocation);
  return invocation.metadata.has("x-map") ? mapped(output as AsyncIterable<string>) : output;
};
async function* mapped(items: AsyncIterable<string>) {
  for await (const item of items) yield `${item} by ${current()}`;
}

const TRANSPORTS = ["ws", "http", "mucp", "grpc", "memory"];

for (const transport of TRANSPORTS) {
  describe(`over ${transport}`, () => {
    const options = { registry: "memory", broker: "memory", log: SILENT, transport } as const;
    const service = createService({ ...options, interceptors: [enters, runs, maps] }).handle(Who);
    let mesh: Mesh;

    before(async () => {
      await service.start();
      mesh = await connect(options);
    });
    after(async () => {
      await mesh[Symbol.asyncDispose]();
      await service.stop();
    });

    test("a call does not run in the async context of another, nor of its caller", async () => {
      const who = mesh.client<Who>("who");
      await user.run("the first caller", () => who.am());
      const calls = await user.run("the caller", () =>
        Promise.all([
          who.am(undefined, { metadata: { "x-enter": "ann" } }),
          who.am(),
          who.am(undefined, { metadata: { "x-run": "bob" } }),
          who.am(),
        ]));
      assert.deepEqual(calls, ["ann", "nobody", "bob", "nobody"]);
      assert.equal(await who.am(), "nobody");
    });

    test("an async context that a client interceptor enters does not reach the caller", async () => {
      const enters: Interceptor = (next) => (invocation) => {
        chosen.push(current());
        user.enterWith("the call");
        return next(invocation);
      };
      const chosen: string[] = [];
      await using mesh = await connect({
        ...options,
        callInterceptors: [enters],
        attemptInterceptors: [enters],
      });
      await user.run("the caller", async () => {
        const call = mesh.call("who", "Who.Am");
        assert.equal(current(), "the caller");
        await call;
        const published = mesh.publish("nobody.listens", {});
        assert.equal(current(), "the caller");
        await published;
      });
      assert.deepEqual(chosen, ["the caller", "the call", "the caller"]);
    });

    test(
      "each step of a stream runs in the context that interceptors set",
      ifApplicable(async () => {
        if (transport === "mucp") notApplicable("mucp has no streams");
        const who = mesh.client<Who>("who");
        for (const key of ["x-enter", "x-run"]) {
          for (const map of [false, true]) {
            seen.length = 0;
            closed = Promise.withResolvers();
            const items: string[] = [];
            const metadata = { [key]: "ann", ...(map ? { "x-map": "yes" } : {}) };
            for await (const item of who.often(undefined, { metadata })) {
              if (items.push(item) === 2) break;
            }
            const item = map ? "ann by ann" : "ann";
            assert.deepEqual(items, [item, item]);
            assert.deepEqual([...new Set(seen)], ["schema: ann"]);
            assert.equal(await closed.promise, "ann");
          }
        }
      }),
    );

    test(
      "a call does not run in the async context of a stream before it",
      ifApplicable(async () => {
        if (transport === "mucp") notApplicable("mucp has no streams");
        async function* items() {
          yield 1;
        }
        for (const name of ["ann", "nobody"]) {
          const metadata = name === "nobody" ? undefined : { "x-enter": name };
          seen.length = 0;
          await mesh.call("who", "Who.Sends", items(), { metadata });
          assert.deepEqual(seen, [`schema: ${name}`]);
        }
      }),
    );

    test(
      "schemas check the items of an input stream in the handler's context",
      ifApplicable(async () => {
        if (transport === "mucp") notApplicable("mucp has no streams");
        seen.length = 0;
        async function* items() {
          yield 1;
          yield 2;
        }
        await mesh.call("who", "Who.Sends", items(), { metadata: { "x-run": "ann" } });
        assert.deepEqual(seen, ["schema: ann", "schema: ann"]);
      }),
    );
  });
}

test("requests on one HTTP connection do not see each other's async context", async () => {
  const service = createService({
    registry: "memory",
    broker: "memory",
    log: SILENT,
    interceptors: [enters],
  }).handle(Who).app((app) => app.get("/who", (c) => c.text(`route of ${current()}.`)));
  await service.start();
  const [hostname, port] = service.address!.split(":");
  const socket = connectTcp(Number(port), hostname);
  const head = (name: string, length = 2) =>
    `POST /who.Who/Am HTTP/1.1\r\nhost: muon\r\ncontent-type: application/json\r\ncontent-length: ${length}\r\n${name}\r\n`;
  let text = "";
  socket.setEncoding("utf8");
  const answers = (count: number) =>
    new Promise<string[]>((resolve) => {
      const look = () => {
        const found = text.match(/"\w+"|route of \w+/g) ?? [];
        if (found.length >= count) resolve(found);
      };
      socket.on("data", (chunk: string) => {
        text += chunk;
        look();
      });
    });
  const all = answers(5);
  // Two at once, a long one, which takes another way on Node, and a route.
  socket.write(`${head("x-enter: ann\r\n")}{}${head("")}{}`);
  const long = `${" ".repeat(100_000)}{}`;
  socket.write(`${head("x-enter: bob\r\n", long.length)}${long}${head("")}{}`);
  socket.write("GET /who HTTP/1.1\r\nhost: muon\r\n\r\n");
  assert.deepEqual(await all, ['"ann"', '"nobody"', '"bob"', '"nobody"', "route of nobody"]);
  socket.destroy();
  await service.stop();
});

test("a route that enters a context at once does not pass it to the next request of its connection", async () => {
  await using service = createService({
    registry: "memory",
    broker: "memory",
    transport: "grpc",
    log: SILENT,
  })
    .handle(Who).app((app) =>
      app.get("/who", (c) => {
        const before = current();
        user.enterWith("ann");
        return c.text(`route of ${before}.`);
      })
    );
  await service.start();
  const twice = ["route of nobody", "route of nobody"];
  const [hostname, port] = service.address!.split(":");
  // A long head takes another way on Node.
  for (const padding of ["x", "x".repeat(12_000)]) {
    const socket = connectTcp(Number(port), hostname);
    socket.write(`GET /who HTTP/1.1\r\nhost: muon\r\nx-padding: ${padding}\r\n\r\n`.repeat(2));
    let text = "";
    for await (const chunk of socket) if ((text += chunk).match(/route of \w+\./g)?.length === 2) break;
    assert.deepEqual(text.match(/route of \w+/g), twice);
  }
  const session = connectHttp2(`http://${service.address}`);
  const bodies = await Promise.all(
    twice.map(() => Array.fromAsync(session.request({ ":path": "/who" }).end())),
  );
  session.destroy();
  assert.deepEqual(bodies.join().match(/route of \w+/g), twice);
});

test("a REST request does not run in the async context of one before it", async () => {
  @Service("rest")
  class Rest {
    @Method({ http: "GET /who" })
    get() {
      return current();
    }

    @Method({ http: "POST /who" })
    post() {
      return current();
    }
  }
  const options = {
    registry: "memory",
    broker: "memory",
    log: SILENT,
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
  } as const;
  await using service = createService({ ...options, interceptors: [enters] }).handle(Rest);
  await service.start();
  const [hostname, port] = service.publicAddress!.split(":");
  const ask = async (request: string): Promise<string | undefined> => {
    // The body arrives with the head.
    const socket = connectTcp(Number(port), hostname);
    socket.write(request);
    for await (const chunk of socket) return /"(\w+)"$/.exec(`${chunk}`)?.[1];
  };
  for (
    const [method, rest] of [["GET", "\r\n"], [
      "POST",
      "content-type: application/json\r\ncontent-length: 2\r\n\r\n{}",
    ]]
  ) {
    const head = `${method} /who HTTP/1.1\r\nhost: 127.0.0.1\r\n`;
    assert.deepEqual([await ask(`${head}x-enter: ann\r\n${rest}`), await ask(head + rest)], [
      "ann",
      "nobody",
    ]);
  }
});

for (const broker of ["memory", "http"]) {
  test(`an event over the ${broker} broker does not run in the async context of another`, async () => {
    const options = { registry: "memory", broker, log: SILENT } as const;
    await using service = createService({ ...options, interceptors: [enters] }).handle(Who);
    await service.start();
    seen.length = 0;
    const count = 130; // More than are handled at a time.
    await user.run("the publisher", () =>
      Promise.all(Array.from({ length: count }, (_, n) => {
        const name = n % 10 === 0 ? `user${n}` : "nobody";
        return service.publish("seen", name, name === "nobody" ? {} : { metadata: { "x-enter": name } });
      })));
    await until(() => seen.length >= count);
    assert.deepEqual(seen.filter((line) => line.split(": ")[0] !== line.split(": ")[1]), []);
  });
}

/** Enters a user unless one is current, as libraries for request contexts do. Returns the current user. */
const enter = (name: string) => user.getStore() ?? (user.enterWith(name), name);

test("each method of a queue begins an event in an async context of its own", async () => {
  const got: string[] = [];
  @Service("billing")
  class Billing {
    @Subscribe("sold", { queue: "billing" })
    credit() {
      got.push(enter("seller"));
    }
    @Subscribe("sold", { queue: "billing" })
    debit() {
      got.push(enter("buyer"));
    }
  }
  await using service = createService({ ...inMemory(), log: SILENT }).handle(Billing);
  await service.start();
  for (const n of [1, 2]) await service.publish("sold", n);
  await until(() => got.length === 4);
  assert.deepEqual(got, ["seller", "buyer", "seller", "buyer"]);
});

test("each step begins in a copy of the async context that its workflow has entered", async () => {
  const region = new AsyncLocalStorage<string>();
  @Service("billing")
  class Billing {
    @Workflow()
    async bill(_, flow) {
      region.enterWith("eu");
      const step = (name) => flow.step(name, () => `${enter(name)} in ${region.getStore()}`);
      return [...await Promise.all(["a", "b"].map(step)), await step("c")];
    }
  }
  await using service = createService({ ...inMemory(), log: SILENT }).handle(Billing);
  await service.start();
  const run = workflows(service, "billing").bill("1");
  await run.start();
  // On Deno, what an async function enters never reaches the code that has called it.
  const entered = "Deno" in globalThis ? undefined : "eu";
  assert.deepEqual(await run.result(), ["a", "b", "c"].map((name) => `${name} in ${entered}`));
});

test("a retry selects its node in the async context of the call's own caller", async () => {
  const options = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService({ ...options, maxConcurrentCalls: 1 }).handle(Who);
  await service.start();
  const failures: string[] = [];
  await using mesh = await connect({
    ...options,
    onUnobservedError: () => void failures.push(current()),
  });
  // The connection is opened for this one.
  await user.run("the first caller", () => mesh.call("who", "Who.Am"));
  // While this one lasts the service refuses others, which are then tried again.
  await using stream = mesh.call("who", "Who.Often");
  await stream;
  const chosen: string[] = [];
  const filter: Filter = {
    name: "noting",
    keep: () => {
      chosen.push(current());
      return true;
    },
  };
  await user.run("the second caller", () =>
    assert.rejects(
      Promise.resolve(mesh.call("who", "Who.Am", undefined, { filters: [filter], retries: 1 })),
      MuonError,
    ));
  assert.ok(chosen.length > 1, "it was not retried");
  assert.deepEqual([...new Set(chosen)], ["the second caller"]);
  user.run("the third caller", () => void mesh.call("who", "Who.Am", undefined, { retries: 0 }));
  await until(() => failures.length > 0);
  assert.deepEqual(failures, ["nobody"]);
});

test("a service that starts in a request keeps none of that request's values", async () => {
  const options = { ...inMemory({ isolated: true }), log: SILENT };
  const handled = Promise.withResolvers<string>();
  const service = createService(options).handle(Who).subscribe("t", () => handled.resolve(current()), {
    queue: "q",
  });
  await using _ = await user.run("ann", () => service.start());
  await using mesh = await user.run("bob", () => connect(options));
  assert.equal(await mesh.client<Who>("who").am(), "nobody");
  await mesh.publish("t", 1);
  assert.equal(await handled.promise, "nobody");
});

test("a signal that another call aborts runs its listeners in the context of their own handler", async () => {
  let [began, aborted] = [Promise.withResolvers(), Promise.withResolvers()];
  const waitFor = (signal) =>
    new Promise((resolve) => {
      signal.addEventListener("abort", () => resolve(aborted.resolve(current())));
      began.resolve();
    });
  @Service("waits")
  class Waits {
    @Method({ interceptors: [allow("*")] })
    async *feed(_, ctx) {
      yield await user.run("ann", () => waitFor(ctx.signal));
    }
    @Method()
    async unary(_, ctx) {
      await user.run("ann", () => waitFor(ctx.signal));
    }
    @Method()
    async untilStop(_, ctx) {
      await user.run("ann", () => waitFor(ctx.stopping));
    }
    @Workflow()
    async order(_, flow) {
      await flow.step("wait", (ctx) => user.run("ann", () => waitFor(ctx.signal)));
    }
    @Method()
    act(what, ctx) {
      return user.run("a foreign tenant", () => ACTIONS[what](ctx));
    }
  }
  const ACTIONS = {
    logOut: (ctx) => ctx.use(sessions).endAll("ann"),
    cancel: (ctx) => workflows(ctx, "waits").order("1").cancel(),
    stop: () => void service.stop(),
  };
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Waits);
  await service.start();
  const waits = service.client("waits");
  const authorization = `Bearer ${await service.use(sessions).start({ id: "ann" })}`;
  const caller = new AbortController();
  const cases = [
    [
      () => Array.fromAsync(waits.feed(undefined, { metadata: { authorization } })),
      () => waits.act("logOut"),
      "ann",
    ],
    [() => workflows(service, "waits").order("1").start(), () => waits.act("cancel"), "ann"],
    [
      () => waits.unary(undefined, { signal: caller.signal }),
      () => user.run("bob", () => caller.abort()),
      "ann",
    ],
    [() => waits.untilStop(), () => waits.act("stop"), "nobody"],
  ];
  for (const [begin, abort, expected] of cases) {
    [began, aborted] = [Promise.withResolvers(), Promise.withResolvers()];
    const call = Promise.resolve(begin()).catch(() => {});
    await began.promise;
    await abort();
    assert.equal(await aborted.promise, expected, String(abort));
    await call;
  }
});
