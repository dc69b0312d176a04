import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Interceptor,
  jsonLogger,
  Method,
  Service,
  Subscribe,
  topic,
} from "../../../mod.ts";
import { traceIdOf } from "../../../runtime/base/model/trace.ts";
import { openEdge } from "../../support/edge.ts";

const packed = topic("trace.packed", z.object({ id: z.string() }));
const Sent = topic("trace.sent", z.string());

const GIVEN = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const GIVEN_ID = "4bf92f3577b34da6a3ce929d0e0e4736";

/** Who was called in which trace, and how many are waited for. */
const seen: string[][] = [];
let wanted = Infinity;
let all = Promise.withResolvers<void>();

function see(where: string, ctx: Context): void {
  ctx.log.info("seen");
  seen.push([where, traceIdOf(ctx.metadata.get("traceparent")) ?? "none"]);
  if (seen.length === wanted) all.resolve();
}

@Service("trace.stock")
class Stock {
  @Method({ output: z.string(), idempotent: true })
  where(_: void, ctx: Context) {
    see("call", ctx);
    return "shelf 3";
  }

  @Method({ output: z.number() })
  async *list(_: void, ctx: Context) {
    see("stream", ctx);
    yield 1;
  }

  @Method({ input: z.number(), output: z.number(), kind: "client" })
  async sum(items: AsyncIterable<number>, ctx: Context) {
    see("input stream", ctx);
    let sum = 0;
    for await (const item of items) sum += item;
    return sum;
  }
}

@Service("trace.shop")
class Shop {
  @Method({ output: z.string() })
  async order(_: void, ctx: Context) {
    see("first", ctx);
    const stock = ctx.client<Stock>("trace.stock");
    const where = await stock.where();
    if (ctx.metadata.get("x-streams") !== undefined) {
      for await (const _ of stock.list()) break;
      await stock.sum((async function* () {
        yield 1;
      })());
    }
    await ctx.publish(packed, { id: "7" });
    return where;
  }
}

@Service("trace.mail")
class Mail {
  @Subscribe(packed, { queue: "mail", durable: false })
  async send(_: { id: string }, ctx: Context) {
    see("event", ctx);
    await ctx.publish(Sent, "sent");
  }

  @Subscribe(Sent, { everyNode: true })
  archive(_: string, ctx: Context) {
    see("event of an event", ctx);
  }
}

for (
  const [transport, broker] of [["memory", "memory"], ["ws", "http"], ["http", "http"], ["mucp", "memory"], [
    "grpc",
    "memory",
  ]]
) {
  test(`a trace begins at the first caller and goes through calls, streams and events, over ${transport}`, async () => {
    const lines: { message: string; trace?: string }[] = [];
    const log = jsonLogger((line) => lines.push(JSON.parse(line)));
    const options = { registry: "memory", transport: transport!, broker: broker!, log };
    await using mail = createService(options).handle(Mail);
    await using stock = createService(options).handle(Stock);
    await using shop = createService(options).handle(Shop);
    for (const service of [mail, stock, shop]) await service.start();
    await using mesh = await connect(options);
    const streams = transport !== "mucp";
    const steps = [
      "first",
      "call",
      ...streams ? ["stream", "input stream"] : [],
      "event",
      "event of an event",
    ];

    const ids = new Set<string>();
    for (const traceparent of [undefined, undefined, "00-1-2-01", GIVEN]) {
      seen.length = lines.length = 0;
      wanted = steps.length;
      all = Promise.withResolvers();
      const metadata = {
        ...(traceparent === undefined ? {} : { traceparent }),
        ...(streams ? { "x-streams": "1" } : {}),
      };
      await mesh.client<Shop>("trace.shop").order(undefined, { metadata });
      await all.promise;
      const [, id] = seen[0]!;
      assert.match(id!, /^[\da-f]{32}$/);
      assert.deepEqual(seen, steps.map((step) => [step, id]), `given ${traceparent}`);
      const logged = lines.filter(({ message }) => message === "seen").map(({ trace }) => trace);
      assert.deepEqual(logged, steps.map(() => id));
      ids.add(id!);
    }
    assert.equal(ids.size, 4, "each call of a caller without a trace begins one");
    assert.ok(ids.has(GIVEN_ID));
  });
}

test("a publisher that is no handler begins a trace, and an interceptor's own traceparent wins", async () => {
  const options = {
    registry: "memory",
    transport: "memory",
    broker: "memory",
    log: jsonLogger(() => {}),
  } as const;
  const inject: Interceptor = (next) => (invocation) => {
    invocation.metadata = invocation.metadata.with({ traceparent: GIVEN });
    return next(invocation);
  };
  const span = GIVEN.replace("4bf9", "5bf9");
  const onServer: Interceptor = (next) => (invocation) => {
    assert.equal(invocation.metadata.get("traceparent"), GIVEN);
    invocation.metadata = invocation.metadata.with({ traceparent: span });
    return next(invocation);
  };
  await using mail = createService(options).handle(Mail);
  await mail.start();
  const publish = async (callInterceptors: readonly Interceptor[]) => {
    seen.length = 0;
    wanted = 2;
    all = Promise.withResolvers();
    await using mesh = await connect({ ...options, callInterceptors });
    await mesh.publish(packed, { id: "1" });
    await all.promise;
    const [[, first], [, second]] = seen as [string[], string[]];
    assert.equal(first, second);
    return first;
  };
  assert.match((await publish([]))!, /^[\da-f]{32}$/);
  assert.equal(await publish([inject]), GIVEN_ID);

  await using shop = createService({ ...options, interceptors: [onServer] }).handle(Shop);
  await using stock = createService(options).handle(Stock);
  for (const service of [shop, stock]) await service.start();
  await using mesh = await connect({ ...options, callInterceptors: [inject] });
  seen.length = 0;
  wanted = 4;
  all = Promise.withResolvers();
  await mesh.client<Shop>("trace.shop").order();
  await all.promise;
  assert.deepEqual(seen.map(([, id]) => id), [1, 2, 3, 4].map(() => traceIdOf(span)));
});

test("a call by curl gets a trace, and one that sends its own keeps it", async () => {
  const options = { registry: "memory", broker: "memory", log: jsonLogger(() => {}) } as const;
  await using stock = createService(options).handle(Stock);
  await stock.start();
  const call = async (headers: Record<string, string>) => {
    seen.length = 0;
    const url = `http://${stock.address}/trace.stock.Stock/Where`;
    const response = await fetch(url, { method: "POST", headers });
    assert.equal(await response.text(), '"shelf 3"');
    return seen[0]![1]!;
  };
  const ids = [await call({}), await call({}), await call({ traceparent: "garbage" })];
  for (const id of ids) assert.match(id, /^[\da-f]{32}$/);
  assert.equal(new Set(ids).size, 3);
  assert.equal(await call({ traceparent: GIVEN }), GIVEN_ID);
});

@Service("trace.edge")
class Edged {
  @Method({ output: z.string() })
  which(_: void, ctx: Context) {
    return ctx.metadata.get("traceparent")!;
  }
}

test("on the edge a call has a trace, and a failed call is logged", async () => {
  const lines: Record<string, unknown>[] = [];
  const served = openEdge(Edged, { log: jsonLogger((line) => lines.push(JSON.parse(line))) });
  const call = async (endpoint: string, headers: Record<string, string> = {}) => {
    const request = new Request(`http://edge/trace.edge.Edge/${endpoint}`, { method: "POST", headers });
    return await (await served.fetch(request)).json() as string;
  };
  assert.match(traceIdOf(await call("Which"))!, /^[\da-f]{32}$/);
  assert.equal(await call("Which", { traceparent: GIVEN }), GIVEN);
  await call("Witch", { traceparent: GIVEN });
  const { message, method, status, trace } = lines.at(-1)!;
  assert.deepEqual([message, method, status, trace], [
    "call failed",
    "Edge.Witch",
    "unimplemented",
    GIVEN_ID,
  ]);
});
