/**
 * Contracts, for implementations and for callers. Checked by `types_test.ts`, never run.
 *
 * @module
 */

import type { GenService, GenServiceMethods } from "@bufbuild/protobuf/codegenv2";
import { z } from "zod";
import { type Calls, contract } from "../../decorators/contract.ts";
import { Intercept } from "../../decorators/intercept.ts";
import { Service } from "../../decorators/service.ts";
import { workflows } from "../../os/workflow/client.ts";
import type { Flow } from "../../os/workflow/flow.ts";
import { Workflow } from "../../os/workflow/workflow.ts";
import { message } from "../../interop/protobuf/internal/message.ts";
import {
  proto,
  type ProtoMethodOptions,
  type ProtoOptions,
  type ProtoService,
} from "../../interop/protobuf/internal/proto.ts";
import type { Client, StreamCall, UnaryCall } from "../../runtime/base/model/call.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { safe, type Throws } from "../../runtime/base/model/declared_errors.ts";
import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { Input } from "../../runtime/base/schema/input.ts";
import type { Service as Served } from "../../runtime/service/service.ts";
import { createClient } from "../../web/client/mod.ts";
import { createQueries } from "../../web/client/queries.ts";
import { CartService, type GetItemRequest, ItemSchema } from "../fixtures/proto/shop_pb.ts";
import { type Equal, is } from "./equal.ts";

declare const mesh: Served;
declare const guard: Interceptor;
declare class Decimal {
  digits: number[];
  toNumber(): number;
  toJSON(): string;
}
declare class Point {
  x: number;
  length(): number;
}

const Id = z.object({ id: z.string() });
const Page = z.object({ limit: z.number().default(10) });
const Row = z.object({ id: z.string(), note: z.string().nullable() });
const errors = {
  Poor: { status: "failed_precondition", data: z.object({ lacks: z.instanceof(Decimal) }) },
} as const;
const others = { Gone: { status: "not_found" } } as const;
const signals = { paid: z.number() };

export const Users = contract("users", {
  get: { input: Id, output: Row, http: "GET /users/:id" },
  list: { input: Page, output: z.array(Row) },
  price: {
    output: z.object({
      price: z.instanceof(Decimal),
      at: z.date(),
      points: z.map(z.string(), z.instanceof(Point)),
      length: z.string().transform((text) => text.length),
    }),
  },
  pay: { input: Id, errors },
  watch: { input: Id, output: Row, kind: "server" },
  count: { input: Page, output: z.number(), kind: "client" },
  echo: { input: z.string(), output: z.string(), kind: "bidi" },
}, { workflows: { onboard: { input: Page, output: Row, signals, errors: others } } });

const row = { id: "1", note: null, isBlocked: true };

@Service(Users)
export class UserService {
  @Intercept(guard, guard)
  get(_: Input<typeof Users.methods.get.input>) {
    return row;
  }
  list({ limit }: Input<typeof Page>, _ctx: Context) {
    is<Equal<typeof limit, number>>();
    return Promise.resolve([row]);
  }
  price() {
    return { price: new Decimal(), at: new Date(), points: new Map<string, Point>(), length: "abc" };
  }
  pay(_: { id: string }, ctx: Context & Throws<typeof errors>): void {
    throw ctx.error("Poor", { lacks: new Decimal() });
  }
  async *watch() {
    yield row;
  }
  count(_: AsyncIterable<Input<typeof Page>>) {
    return 1;
  }
  echo(texts: AsyncIterable<string>) {
    return texts;
  }
  @Workflow({ ...Users.workflows.onboard, limit: { by: ({ limit }) => limit.toFixed(), runs: 1 } })
  onboard(_: Input<typeof Page>, _flow: Flow<typeof signals> & Throws<typeof others>) {
    return Promise.resolve(row);
  }
}

export async function callers(): Promise<void> {
  const users = mesh.client(Users);
  type Row = { id: string; note: string | null };
  is<Equal<Awaited<ReturnType<typeof users.list>>, Row[]>>();
  is<Equal<ReturnType<typeof users.watch>, StreamCall<Row>>>();
  is<Equal<ReturnType<typeof users.count>, UnaryCall<number>>>();
  const { price, at, points, length } = await users.price();
  is<Equal<[typeof price, typeof at, typeof length], [string, Date, number]>>();
  is<Equal<typeof points, Map<string, { x: number }>>>();
  await users.list({});
  const { error } = await safe(users.pay({ id: "1" }));
  is<Equal<NonNullable<typeof error>["data"], { lacks: string }>>();
  // @ts-expect-error: the input is missing
  await users.get();
  // @ts-expect-error: the method takes a stream
  await users.count({});
  // @ts-expect-error: a workflow is no method
  await users.onboard({});

  const run = workflows(mesh, Users).onboard("1");
  await run.start({});
  await run.send("paid", 1);
  is<Equal<Awaited<ReturnType<typeof run.result>>, Row>>();
  const failed = await safe(run.result());
  is<Equal<NonNullable<typeof failed.error>["type"], "Gone">>();
  // @ts-expect-error: no such signal
  await run.send("lost");
  // @ts-expect-error: a method is no workflow
  workflows(mesh, Users).get("1");

  const page = createClient(Users, { url: "/" });
  is<Equal<Awaited<ReturnType<typeof page.get>>, Row>>();
  for await (const { note } of page.watch({ id: "1" })) is<Equal<typeof note, string | null>>();
  createQueries("users", page).list.queryOptions({});
  is<Equal<typeof users, Client<Calls<typeof Users>>>>();
  is<Equal<typeof page, ReturnType<typeof createClient<Calls<typeof Users>>>>>();
  // @ts-expect-error: a page would get the JSON form
  createClient(contract("items", { get: { output: message(ItemSchema) } }), { url: "/" });
  const nested = z.custom<{ toJSON(): { price: Decimal } }>();
  const converted = await mesh.client(contract("nested", { get: { output: nested } })).get();
  is<Equal<typeof converted, { price: string }>>();
  // Those who import the class go on as before.
  await mesh.client<UserService>("users").list({});
}

export const prefixed: typeof createClient = <T>(name: string, options: Parameters<typeof createClient>[1]) =>
  createClient<T>(`acme.${name}`, options);

const Jobs = contract("jobs", {}, {
  workflows: { size: { output: z.string().transform((text) => text.length) } },
});

@Service(Jobs)
export class JobService {
  @Workflow(Jobs.workflows.size)
  size(_: void, _flow: Flow) {
    return "abcd";
  }
  // @ts-expect-error: another output
  @Workflow(Jobs.workflows.size)
  wrong(_: void, _flow: Flow) {
    return 4;
  }
}
export const size: Promise<number> = workflows(mesh, Jobs).size("1").result();

const One = contract("one", { get: { input: Id, output: Id }, ping: {} });
const fitting = { get: (input: { id: string }) => input, ping() {} };
mesh.handle(One, fitting);
mesh.handle(One, { ...fitting, get: ({ id }, ctx) => ({ id: id + ctx.service }) });
// @ts-expect-error: the input has no such field
mesh.handle(One, { ...fitting, get: (input: { id: string; more: 1 }) => input });
// @ts-expect-error: another output
mesh.handle(One, { ...fitting, get: () => ({ id: 1 }) });
// @ts-expect-error: without a schema, nothing would remove the secret
mesh.handle(One, { ...fitting, ping: () => ({ secret: 1 }) });
// @ts-expect-error: also in a promise
mesh.handle(One, { ...fitting, ping: () => Promise.resolve({ secret: 1 }) });
// @ts-expect-error: the contract declares no errors
mesh.handle(One, { ...fitting, ping(_: void, _ctx: Context & Throws<typeof errors>) {} });
mesh.handle(contract("two", { ping: { errors } }), {
  // @ts-expect-error: the contract declares other errors
  ping(_: void, _ctx: Context & Throws<typeof others>) {},
});

// @ts-expect-error: ping is missing
@Service(One)
export class Incomplete {
  get(input: { id: string }) {
    return input;
  }
}

// @ts-expect-error: the contract has no stream
@Service(One)
export class Streaming {
  async *get(input: { id: string }) {
    yield input;
  }
  ping() {}
}

// @ts-expect-error: a misspelt option
contract("one", { get: { input: Id, idempotant: true } });
// @ts-expect-error: guards stay on the server
contract("one", { get: { input: Id, interceptors: [guard] } });
// @ts-expect-error: the input has no such field
contract("one", { get: { input: Id, http: "GET /users/:name" } });
// @ts-expect-error: no schema
contract("one", { get: { input: { id: "" } } });

export const Cart = proto(CartService, {
  methods: { getItem: { errors: others, idempotent: true, interceptors: [(next) => (call) => next(call)] } },
  workflows: { fill: { input: z.string() } },
});

@Service(Cart)
export class Carts {
  getItem({ id }: GetItemRequest, ctx: Context & Throws<typeof others>) {
    if (id === 0n) throw ctx.error("Gone");
    return { id };
  }
  @Workflow(Cart.workflows.fill)
  async fill(_: string, _flow: Flow) {}
}

export async function protoCallers(): Promise<void> {
  const { error } = await safe(mesh.client(Cart).getItem({}));
  is<Equal<NonNullable<typeof error>["type"], "Gone">>();
  await workflows(mesh, Cart).fill("1").start("all");
  // @ts-expect-error: a page would get JSON where the type says a message
  createClient(Cart, { url: "/" });
  // @ts-expect-error: no such method
  proto(CartService, { methods: { getItem: {}, getItems: {} } });
  // @ts-expect-error: the file has the schemas
  proto(CartService, { methods: { getItem: { timeout: 1, input: Id } } });
}

/** Without errors and workflows, `proto` takes any options that fit, and returns a plain `ProtoService`. */
export function wrappers<M extends GenServiceMethods>(
  service: GenService<M>,
  options: ProtoOptions<M>,
  methods: Record<string, ProtoMethodOptions>,
): ProtoService<M> {
  const plain: ProtoOptions = { name: "cart" };
  mesh.handle(proto(CartService, plain), { getItem: () => ({}) });
  let cart = proto(CartService, { methods: { getItem: options.name ? { timeout: 1 } : undefined } });
  cart = proto(CartService, { methods });
  is<Equal<typeof cart, ProtoService<typeof CartService extends GenService<infer Own> ? Own : never>>>();
  return proto(service, { ...options, name: "other" });
}
