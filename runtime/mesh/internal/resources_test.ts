import assert from "node:assert/strict";
import { afterEach, describe, test } from "node:test";
import {
  type Caller,
  connect,
  type Context,
  createService,
  definitionOf,
  type Interceptor,
  Method,
  type Resource,
  Service,
  type ServiceOptions,
  SILENT,
  Subscribe,
} from "../../../mod.ts";
import type { Description } from "../../server/debug.ts";
import { settingsOfCode } from "../../config/internal/resource_settings.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { jsonLogger } from "../../base/log/log.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { within, world } from "../../../tests/support/worlds/service_world.ts";
import { Resources } from "./resources.ts";
import { z } from "zod";

const inMemory = { registry: "memory", broker: "memory", transport: "memory", log: SILENT } as const;

const events: string[] = [];
afterEach(() => void events.splice(0));

/** A resource that notes when it is opened and closed. */
function noted(
  name: string,
  more: Partial<Resource<{ readonly name: string }>> = {},
): Resource<{ name: string }> {
  return {
    name,
    open: () => {
      events.push(`open ${name}`);
      return { name };
    },
    close: () => void events.push(`close ${name}`),
    ...more,
  };
}

const first = noted("first");
const second = noted("second");
const third = noted("third");

@Service("librarian", { uses: [first, second] })
class Librarian {
  @Method({ output: z.string() })
  async slow(_: void, ctx: Context) {
    const { name } = ctx.use(third);
    events.push("handler");
    await new Promise((resolve) => setTimeout(resolve, 10));
    events.push("handler ends");
    return name;
  }

  @Subscribe("librarian.event", { queue: "q", durable: false })
  event(_: unknown, ctx: Context) {
    events.push(`event with ${ctx.use(first).name}`);
  }
}

/** Starts a service whose `/readyz` can be asked. */
async function started(options: ServiceOptions) {
  const service = createService({ ...inMemory, name: "shelf", ...options }).app((app) =>
    app.get("/", (c) => c.text(""))
  );
  await service.start();
  const readyz = async () => {
    const response = await fetch(`http://${service.address}/readyz`);
    return { status: response.status, body: await response.json() as unknown };
  };
  return { readyz, [Symbol.asyncDispose]: () => service.stop() };
}

describe("the resources of a service", () => {
  test("open before the service listens or at their first use, and close in reverse order after its last call", async () => {
    const service = createService(inMemory).handle(Librarian);
    await service.start();
    assert.deepEqual(events, ["open first", "open second"]);
    const mesh = await connect(inMemory);
    const call = mesh.call<string>("librarian", "Librarian.Slow");
    await mesh.publish("librarian.event", {});
    await until(() => events.includes("handler"));
    await service.stop();
    assert.equal(await call, "third");
    await mesh[Symbol.asyncDispose]();
    assert.ok(events.includes("event with first"));
    assert.deepEqual(events.slice(events.indexOf("handler ends")), [
      "handler ends",
      "close third",
      "close second",
      "close first",
    ]);
    assert.throws(() => service.use(first), /The service is stopped/);
  });

  test("include those of the base class of a service", () => {
    @Service("archive", { uses: [second, third] })
    class Archive extends Librarian {}
    assert.deepEqual(definitionOf(Archive).uses, [first, second, third]);
    @Service("broken", { uses: [undefined as never] })
    class Broken {}
    assert.throws(() => definitionOf(Broken), /@Service\("broken"\): uses\[0\]: expected a resource/);
  });

  test("are listed by Debug.Describe", async () => {
    const service = createService(inMemory).handle(Librarian);
    await service.start();
    const { uses } = await service.call<Description>("librarian", "Debug.Describe");
    await service.stop();
    assert.deepEqual(uses, ["first", "second"]);
  });

  test("that have a wrong setting end the start with one clear line", async () => {
    const sql: Resource<URL> = { name: "sql", open: ({ setting }) => new URL(setting("sql")) };
    const start = (options: ServiceOptions) =>
      createService({ ...inMemory, name: "shelf", uses: [first, sql], ...options }).start();
    await assert.rejects(start({}), {
      name: "StartError",
      message:
        'The resource "sql" cannot be used: the setting "sql" is missing. Set the variable MUON_SQL, or write ' +
        "--setting sql=VALUE",
    });
    await assert.rejects(
      start({ settings: { sql: "nonsense" } }),
      /^StartError: The resource "sql" cannot be used: .*URL/,
    );
    assert.deepEqual(events, ["open first", "close first", "open first", "close first"]);
  });

  test("that cannot be reached do not end the start, and /readyz says which", async () => {
    let up = false;
    const down = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
    const opens: Resource<Promise<string>> = {
      name: "opens",
      open: () => up ? Promise.resolve("open") : Promise.reject(down),
    };
    const checks: Resource<string> = {
      name: "checks",
      open: () => "open",
      ready: () => up ? undefined : Promise.reject(new AggregateError([down])),
    };
    await using service = await started({ uses: [opens, checks] });
    const reason = "connect ECONNREFUSED";
    assert.deepEqual(await service.readyz(), {
      status: 503,
      body: { status: "not ready", failing: { opens: reason, checks: reason } },
    });
    up = true;
    assert.deepEqual(await service.readyz(), { status: 200, body: { status: "ready" } });
  });

  test("that hang are left out after 5 seconds, at the start and at the stop", async () => {
    const { clock, system } = world();
    const lines: string[] = [];
    const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
    const hang = () => new Promise(() => {});
    const resources = new Resources({
      settings: settingsOfCode({}),
      caller: {} as Caller,
      plugins: { system, log, tls: undefined, limits: LIMITS },
    });
    const hanging = noted("hanging", { ready: hang, close: hang });
    await within(clock, resources.start([first, hanging], new AbortController().signal), 5_100);
    await within(clock, resources.close(() => false), 5_100);
    assert.deepEqual(events, ["open first", "open hanging", "close first"]);
    assert.match(lines[0]!, /the service starts without it.*"hanging".*no response within 5 seconds/);
    assert.match(lines[1]!, /a resource failed to close.*"hanging".*not closed after 5 seconds/);
  });

  test("that fail while they close are logged, and the others close", async () => {
    const lines: string[] = [];
    const log = jsonLogger((line) => void lines.push(line), { level: "warn" });
    const broken = noted("broken", { close: () => Promise.reject(new Error("still busy")) });
    const service = createService({ ...inMemory, log, name: "shelf", uses: [first, broken] });
    await service.start();
    await service.stop();
    assert.deepEqual(events, ["open first", "open broken", "close first"]);
    assert.match(lines.join(), /a resource failed to close.*"resource":"broken".*still busy/);
  });
});

describe("use", () => {
  test("of a mesh opens a resource once, and disposes it with the mesh", async () => {
    const disposable: Resource<Disposable> = {
      name: "disposable",
      open: () => {
        events.push("open");
        return { [Symbol.dispose]: () => void events.push("dispose") };
      },
    };
    const mesh = await connect(inMemory);
    assert.equal(mesh.use(disposable), mesh.use(disposable));
    await mesh[Symbol.asyncDispose]();
    assert.deepEqual(events, ["open", "dispose"]);
    assert.throws(() => mesh.use(disposable), /Cannot use the resource "disposable": it is closed/);
  });

  test("opens a resource again after it failed", async () => {
    let attempt = 0;
    const flaky: Resource<Promise<number>> = {
      name: "flaky",
      open: () => ++attempt === 1 ? Promise.reject(new Error("not yet")) : Promise.resolve(attempt),
    };
    await using mesh = await connect(inMemory);
    await assert.rejects(mesh.use(flaky), /not yet/);
    assert.equal(await mesh.use(flaky), 2);
  });

  test("rejects resources that use each other, and values that are no resource", async () => {
    const a: Resource<unknown> = { name: "a", open: ({ use }) => use(b) };
    const b: Resource<unknown> = { name: "b", open: ({ use }) => use(a) };
    await using mesh = await connect(inMemory);
    assert.throws(() => mesh.use(a), /Resources cannot use each other: a → b → a/);
    assert.throws(
      () => mesh.use(undefined as never),
      /expected a resource, \{ name, open \}: current value is undefined/,
    );
    assert.throws(
      () => createService({ uses: [undefined as never] }),
      /Option "uses" of createService: uses\[0\]: expected a resource.*a module that imports this one/,
    );
  });

  test("names a circle wherever its await is, at the start and at each later use", async () => {
    const needing = (name, other) => ({
      name,
      async open({ use }) {
        await undefined;
        return { other: await use(other()) };
      },
    });
    const [a, b, c] = [needing("a", () => b), needing("b", () => c), needing("c", () => a)];
    const outer = needing("outer", () => a);
    for (const uses of [[a], [outer], [a, b, c]]) {
      await using service = createService({ ...inMemory, name: "circle", uses });
      await assert.rejects(service.start(), /Resources cannot use each other: a → b → c → a$/);
    }
    await using mesh = await connect(inMemory);
    for (const _ of [1, 2]) await assert.rejects(mesh.use(b), /each other: b → c → a → b$/);
  });

  test("an open resource may use one that has used it, and two may wait for a third", async () => {
    const a = { name: "a", open: ({ use }) => Promise.resolve({ later: () => use(b) }) };
    const b = { name: "b", open: async ({ use }) => ({ a: await use(a) }) };
    const both = { name: "both", open: ({ use }) => Promise.all([use(a), use(b)]) };
    await using mesh = await connect(inMemory);
    const [openA, openB] = await mesh.use(both);
    assert.equal(await openA.later(), openB);
  });

  test("works in interceptors, which do not run for the calls that a resource makes", async () => {
    const remote: Resource<{ greeting(): Promise<string> }> = {
      name: "remote",
      open: ({ caller }) => ({
        greeting: async () => await caller.call<string>("librarian", "Librarian.Slow"),
      }),
    };
    const intercepted: string[] = [];
    const interceptor: Interceptor = (next) => async (invocation) => {
      intercepted.push(`${invocation.side} ${await invocation.use(remote).greeting()}`);
      return await next(invocation);
    };
    const service = createService(inMemory).handle(Librarian);
    await service.start();
    const mesh = await connect({ ...inMemory, callInterceptors: [interceptor] });
    assert.equal(await mesh.call("librarian", "Librarian.Slow"), "third");
    assert.deepEqual(intercepted, ["client third"]);
    await mesh[Symbol.asyncDispose]();
    await service.stop();
  });

  test("gives a handler what bind makes for its call", async () => {
    const bound: Resource<string> = {
      name: "bound",
      open: () => "open",
      bind: (opened, { endpoint }) => `${opened} for ${endpoint}`,
    };
    const definition = {
      ...{ name: "binder", version: "1", handler: "Binder", metadata: {}, forward: [], subscriptions: [] },
      endpoints: [{ name: "Binder.Get", member: "get", idempotent: true }],
    };
    const service = createService(inMemory)
      .handle(definition, { get: (_: unknown, ctx: Context) => ctx.use(bound) });
    await service.start();
    assert.equal(await service.call("binder", "Binder.Get"), "open for Binder.Get");
    assert.equal(service.use(bound), "open");
    await service.stop();
  });
});

test("the error of a resource that ends the start has no value of a URL's query", async () => {
  const open = () => Promise.reject(new TypeError("GET https://maps.example/v1?key=SECRET failed"));
  await using service = createService({
    name: "shop",
    registry: "memory",
    log: SILENT,
    uses: [{ name: "maps", open }],
  });
  await assert.rejects(
    service.start(),
    /"maps" cannot be used: GET https:\/\/maps\.example\/v1\?key=\[redacted\] failed/,
  );
});
