import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  type Context,
  contract,
  createService,
  type Input,
  Method,
  safe,
  Service,
  SILENT,
  type Throws,
} from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import type { Client } from "../../web/client/mod.ts";
import {
  type Flow,
  type Restart,
  Workflow,
  type WorkflowMethods,
  type Workflows,
  workflows,
} from "../mod.ts";

const Order = z.object({ item: z.string(), count: z.number().default(1) });
const signals = { delivered: z.object({ by: z.string() }), lost: z.void() };
const errors = { Lost: { status: "not_found", data: z.object({ count: z.number() }) } } as const;

@Service("orders")
class Orders {
  @Workflow({ input: Order, output: z.string(), signals, errors, limit: { by: ({ item }) => item, runs: 1 } })
  async fulfil(order: Input<typeof Order>, flow: Flow<typeof signals> & Throws<typeof errors>) {
    const count = await flow.step("count", () => Promise.resolve(order.count), {
      undo: (_, output) => output?.toFixed(),
    });
    const got = await flow.wait("delivery", ["delivered", "lost"]);
    if (got.signal === "lost") throw flow.error("Lost", { count });
    return got.data.by;
  }

  @Workflow()
  async tidy(_: void, flow: Flow) {
    await flow.sleep("pause", new Date(0));
  }

  @Method()
  ping(_: void, _ctx: Context) {}
}

@Service("parents")
export class Parents extends Orders {
  @Workflow({ input: z.number(), output: z.string() })
  async count(rounds: number, flow: Flow) {
    const by = await flow.call("order", this.fulfil, { item: "tea", count: rounds }, {
      undo: (_, output) => output?.toUpperCase(),
    });
    flow.log.info("delivered", { by });
    return rounds > 0 ? flow.restart(rounds - 1) : by;
  }

  @Workflow({ signals })
  async forEver(_: void, flow: Flow<typeof signals>): Promise<Restart<void>> {
    (await flow.call("count", this.count, 1)).toUpperCase();
    (await flow.call<number>("by name", "count", 1)).toFixed();
    // @ts-expect-error The input does not fit the child.
    await flow.call("wrong", this.count, "one");
    return flow.restart();
  }

  // @ts-expect-error The new input does not fit the method.
  @Workflow({ input: z.number() })
  wrong(_: number, flow: Flow) {
    return flow.restart("one");
  }
}

const Plan = z.object({
  phase: z.enum(["trial", "paid"]),
  at: z.string().transform((text) => new Date(text)),
  items: z.array(z.object({ kind: z.enum(["a", "b"]) })).default([]),
});

export class Plans extends Orders {
  @Workflow({ input: Plan })
  async plan(plan: Input<typeof Plan>, flow: Flow) {
    await flow.call("without input", this.tidy);
    await flow.call("with a default", this.fulfil, { item: "tea" });
    if (plan.phase === "paid") return flow.restart({ ...plan, items: [] });
    return flow.restart({ phase: "paid", at: new Date(0), items: [{ kind: "a" }] });
  }

  @Workflow({ input: z.json() })
  nested(json: z.infer<ReturnType<typeof z.json>>, flow: Flow) {
    return json === null ? flow.restart([{ json }]) : flow.restart(json);
  }

  async calls(flow: Flow) {
    await flow.call("as it is sent", this.plan, { phase: "trial", at: "2030" });
    // @ts-expect-error The schema takes a text.
    await flow.call("parsed", this.plan, { phase: "trial", at: new Date(0) });
    // @ts-expect-error A method is no workflow.
    await flow.call("method", this.ping);
  }
}

export async function resultOf(parents: Workflows<Parents>) {
  return await parents.count("1").result() satisfies string;
}

type Json = string | number | Json[] | { [key: string]: Json };
interface Tree {
  children: Tree[];
  at?: Date;
  sizes: Map<string, [bigint, Uint8Array]>;
  json: Json;
  other: unknown;
}

export async function outputs(flow: Flow, tree: Tree) {
  await flow.step("data", () => tree) satisfies Tree;
  await flow.step("toJSON", () => [{ link: new URL("http://a") }]) satisfies { link: string }[];
  // @ts-expect-error A journal keeps no methods.
  (await flow.step("instance", () => new Orders())).ping;
}

export class Mistakes {
  // @ts-expect-error The method would get a text.
  @Workflow({ input: z.instanceof(URL) })
  link(_link: URL, _flow: Flow) {}
  // @ts-expect-error The input differs from its schema.
  @Workflow({ input: Order })
  a(_order: string, _flow: Flow) {}
  // @ts-expect-error The output has no schema.
  @Workflow()
  b(_: void, _flow: Flow) {
    return 1;
  }
  // @ts-expect-error Callers would not know the signals.
  @Workflow({ signals })
  c(_: void, _flow: Flow) {}
  // @ts-expect-error The signals are not declared.
  @Workflow()
  d(_: void, _flow: Flow<typeof signals>) {}
  // @ts-expect-error A workflow gets no context.
  @Workflow()
  e(_: void, _ctx: Context) {}
  // @ts-expect-error Callers would not know the errors.
  @Workflow({ errors })
  f(_: void, _flow: Flow) {}

  async uses(orders: Workflows<Orders>, flow: Flow<typeof signals>) {
    // @ts-expect-error A method is no workflow.
    orders.ping("1");
    // @ts-expect-error The input is missing.
    await orders.fulfil("1").start();
    // @ts-expect-error The data does not fit.
    await orders.fulfil("1").send("delivered", { by: 1 });
    // @ts-expect-error This workflow has no signals.
    await orders.tidy("1").send("lost");
    // @ts-expect-error A wait with a timeout may return nothing.
    return (await flow.wait("w", "delivered", { timeout: 1 })).data;
  }
}

test("callers know the input, signals, output and errors of a workflow from the type of its class", async () => {
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Orders);
  await service.start();
  const orders = workflows<Orders>(service, "orders");
  await orders.tidy("1").start();
  await orders.fulfil("1").start({ item: "tea" });
  await orders.fulfil("1").send("lost");
  const { output, error } = await safe(orders.fulfil("1").result());
  assert.deepEqual([output?.toUpperCase(), error?.data.count.toFixed()], [undefined, "1"]);
});

test("a parent names its child by the method, also one of its base class", async () => {
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Parents);
  await service.start();
  const { count, fulfil } = workflows<Parents>(service, "parents");
  await count("1").start(0);
  let child;
  while (child === undefined) child = (await count("1").status()).open[0]?.child;
  await fulfil(child.id).send("delivered", { by: "post" });
  assert.equal(await count("1").result(), "post");
});

type Row = { id: number };
/** As the result of a database driver. */
type Rows<T> = T[] & { count: number };
type NullableJson = string | null | NullableJson[] | { [key: string]: NullableJson };

export async function arraysKeepOnlyTheirItems(flow: Flow, rows: Rows<Row>, json: NullableJson) {
  const plain = await flow.step("plain", () => rows);
  plain satisfies Row[];
  // @ts-expect-error Only the items are recorded.
  plain.count;
  const nested = await flow.step("nested", () => ({ all: [rows], pair: [1, rows] as const }));
  nested.pair[0] satisfies 1;
  // @ts-expect-error The same holds inside plain data.
  nested.all[0]!.count;
  // @ts-expect-error And inside a tuple.
  nested.pair[1].count;
  const maps = await flow.step("maps", () => [] as unknown as Rows<Map<string, number>>);
  maps satisfies Map<string, number>[];
  // @ts-expect-error And for items that are not plain data.
  maps.count;
  (await flow.step("recursive", () => json)) satisfies NullableJson;
  (await flow.step("not empty", () => [1] as [number, ...string[]])) satisfies [number, ...string[]];
}

export async function updatesHaveTheTypesOfTheRun(
  { fulfil }: Workflows<Orders>,
  page: Client<Orders & WorkflowMethods<Orders, "fulfil", number>>,
) {
  for await (const { output, progress } of fulfil("1").watch<number>()) {
    [output, progress] satisfies [string | undefined, number | undefined];
  }
  for await (const { output, progress } of page.fulfilWatch({ id: "1" })) {
    progress?.toFixed();
    // @ts-expect-error The output is a text.
    output?.toFixed();
  }
  await page.fulfilStart({ id: "1", input: { item: "tea", count: 1 } });
  await page.fulfilSend({ id: "1", signal: "lost" });
  // @ts-expect-error The signal needs its data.
  await page.fulfilSend({ id: "1", signal: "delivered" });
  // @ts-expect-error The input is missing.
  await page.fulfilStart({ id: "1" });
}

const Labels = contract("labels", {}, { workflows: { print: { input: z.string(), output: z.date() } } });

export async function childrenInOtherServicesAreChecked(flow: Flow, ctx: Context) {
  const { fulfil, tidy } = workflows<Orders>(flow, "orders");
  (await flow.call("order", fulfil, { item: "tea" }, {
    id: "1",
    account: "ada",
    undo: (_, by) => by?.toUpperCase(),
  })) satisfies string;
  await flow.call("without input", tidy);
  (await safe(flow.call("declared", fulfil, { item: "tea" }))).error?.data.count.toFixed();
  await flow.call("the mistake is marked", fulfil, {
    // @ts-expect-error The compiler points at the field.
    item: 1,
  });
  (await flow.call("restarts", workflows<Parents>(flow, "parents").count, 1)) satisfies string;
  (await flow.call("contract", workflows(flow, Labels).print, "a")) satisfies Date;
  // @ts-expect-error The input does not fit the contract.
  await flow.call("wrong", workflows(flow, Labels).print, 1);
  // @ts-expect-error The input does not fit.
  await flow.call("wrong", fulfil, { item: 1 });
  // @ts-expect-error The input is missing.
  await flow.call("missing", fulfil);
  // @ts-expect-error The output is a text.
  (await flow.call("output", fulfil, { item: "tea" })).toFixed();
  // @ts-expect-error A method is no workflow.
  workflows<Orders>(flow, "orders").ping;
  // @ts-expect-error Only a step may use a run.
  fulfil("1");
  // @ts-expect-error A child needs the workflows of the flow.
  await flow.call("of a context", workflows<Orders>(ctx, "orders").fulfil, "1");
}

const View = z.object({ phase: z.enum(["paid", "sent"]), at: z.date() });
const Viewed = contract("viewed", {}, { workflows: { track: { view: View, signals } } });

function waitForLoss(flow: Flow<typeof signals>) {
  return flow.wait("loss", "lost");
}

@Service("tracking")
export class Tracking {
  @Workflow({ view: View, signals })
  async track(_: void, flow: Flow<typeof signals, typeof View>) {
    flow.show({ phase: "paid", at: new Date(flow.now()) });
    // @ts-expect-error There is no such phase.
    flow.show({ phase: "lost", at: new Date(0) });
    await waitForLoss(flow);
    await flow.call("child", this.count);
  }

  @Workflow()
  count(_: void, flow: Flow<Record<never, never>, number>) {
    flow.show(1);
  }

  // @ts-expect-error The type of flow lacks the view.
  @Workflow({ view: View })
  untyped(_: void, _flow: Flow) {}

  // @ts-expect-error The option is missing, so undeclared fields would reach callers.
  @Workflow({ signals })
  unchecked(_: void, _flow: Flow<typeof signals, typeof View>) {}
}

@Service(Viewed)
export class ViewedByContract {
  @Workflow({ ...Viewed.workflows.track })
  track(_: void, flow: Flow<typeof signals, typeof View>) {
    flow.show({ phase: "sent", at: new Date(0) });
  }
}

export async function viewsHaveTheirTypes(ctx: Context, page: Client<WorkflowMethods<Tracking, "track">>) {
  const { track, count } = workflows<Tracking>(ctx, "tracking");
  (await track("1").status()).view?.at.getTime();
  (await count("1").status()).view?.toFixed();
  (await track("1").ask("delivered", { by: "post" }))?.phase satisfies "paid" | "sent" | undefined;
  for await (const { view } of track("1").watch()) view?.at.getTime();
  (await workflows(ctx, Viewed).track("1").ask("lost"))?.at.getTime();
  (await (page as Client<WorkflowMethods<typeof Viewed, "track">>).trackAsk({ id: "1", signal: "lost" }))?.at
    .getTime();
  (await page.trackAsk({ id: "1", signal: "lost" }))?.at.getTime();
  (await page.trackStatus({ id: "1" })).view?.at.getTime();
  for await (const { view } of page.trackWatch({ id: "1" })) view?.at.getTime();
  // @ts-expect-error The signal needs its data.
  await track("1").ask("delivered");
  // @ts-expect-error The view may be missing.
  (await track("1").ask("lost")).phase;
}

export const limitByPlan = Workflow({
  input: Order,
  // @ts-expect-error Only the rate may be a text.
  limit: { rate: ({ count }) => count > 1 ? "5/s" : 1, runs: ({ item }) => item },
});

class Desk {
  async ticket(_: void, flow: Flow) {
    await flow.sleep("rest", 1);
  }

  // The compiler infers this return type, although it depends on the class.
  mine(_: void, ctx: Context) {
    return workflows<Desk>(ctx, "desk").ticket.list();
  }
}

export async function listsAreTyped(ctx: Context, run: ReturnType<Workflows<Desk>["ticket"]>) {
  const { ticket } = workflows<Desk>(ctx, "desk");
  const { runs, next } = await new Desk().mine(undefined, ctx);
  (await ticket.list({ state: ["running", "waiting"], after: next })).runs satisfies typeof runs;
  (await workflows(ctx, Labels).print.count()) satisfies number;
  // @ts-expect-error A listed run has no reason.
  runs[0]?.reason;
  // @ts-expect-error There is no such state.
  await ticket.count({ state: "open" });
  ["1"].map(ticket);
  // A fake needs neither `list` nor `count`.
  return [workflows<Desk>(ctx, "desk"), { ticket: () => run }] satisfies Workflows<Desk>[];
}
