// orders.ts
import {
  type Context,
  type Input,
  Method,
  MuonError,
  run,
  Service,
  Subscribe,
  type Throws,
  topic,
} from "@muon/muon";
import {
  accountOf,
  allow,
  allowPublic,
  event,
  type Flow,
  sessions,
  table,
  Workflow,
  workflows,
} from "@muon/muon/os";
import * as z from "zod";
import type { Catalog } from "./catalog.ts";
import { bookErrors, orderErrors } from "./errors.ts";
import project from "./muon.json" with { type: "json" };

const Login = z.object({ password: z.string() });
const NewOrder = z.object({ book: z.string() });
const Id = z.object({ id: z.string() });
const Order = z.object({
  customer: z.string(),
  book: z.string(),
  cents: z.int(),
  state: z.enum(["placed", "reserved", "paid", "canceled"]),
});
const Placed = z.object({ id: z.string(), book: z.string() });

export const orders = table("orders", Order);
export const orderPlaced = topic("order.placed", Placed);
const signals = { paid: z.void() };

// A real shop would send each customer a one-time password by email.
const customers = new Map([["k3Jd9xQ2", "ada"], ["p7Wm4zR8", "bob"]]);
const loggedIn = [allow("*")];

@Service("orders", { version: "1.1.0", uses: [orders] })
export class Orders {
  @Method({ input: Login, output: z.string(), http: "POST /login", interceptors: [allowPublic] })
  login({ password }: Input<typeof Login>, ctx: Context) {
    const id = customers.get(password);
    if (id === undefined) throw new MuonError("unauthenticated", "This password is not known");
    return ctx.use(sessions).start({ id });
  }

  @Method({
    input: NewOrder,
    output: z.string(),
    errors: bookErrors,
    http: "POST /orders",
    interceptors: loggedIn,
  })
  async place({ book }: Input<typeof NewOrder>, ctx: Context & Throws<typeof bookErrors>) {
    const { cents } = await ctx.client<Catalog>("catalog").get({ id: book });
    const id = crypto.randomUUID();
    await ctx.use(orders).set(id, { customer: accountOf(ctx)!.id, book, cents, state: "placed" }, {
      publish: event(orderPlaced, { id, book }),
    });
    return id;
  }

  @Method({ input: Id, output: Order, errors: orderErrors, http: "GET /orders/:id", interceptors: loggedIn })
  async get({ id }: Input<typeof Id>, ctx: Context & Throws<typeof orderErrors>) {
    const order = await ctx.use(orders).get(id);
    if (order?.customer !== accountOf(ctx)!.id) throw ctx.error("NoOrder");
    return order;
  }

  @Method({ input: Id, errors: orderErrors, http: "POST /orders/:id/payment", interceptors: loggedIn })
  async pay({ id }: Input<typeof Id>, ctx: Context & Throws<typeof orderErrors>) {
    const { state } = await this.get({ id }, ctx);
    if (state !== "reserved") throw ctx.error("NotPayable");
    await workflows<Orders>(ctx, "orders").fulfil(id).send("paid", undefined).catch((error) => {
      // The run may have ended since its state was read.
      throw error.status === "failed_precondition" ? ctx.error("NotPayable") : error;
    });
  }

  @Subscribe(orderPlaced, { queue: "orders" })
  async begin({ id, book }: z.infer<typeof Placed>, ctx: Context): Promise<void> {
    await workflows<Orders>(ctx, "orders").fulfil(id).start(book);
  }

  @Workflow({ input: z.string(), signals, interceptors: [allowPublic] })
  async fulfil(book: string, flow: Flow<typeof signals>): Promise<void> {
    const reservation = { book, order: flow.id };
    await flow.step("reserve", async (ctx) => {
      await ctx.client<Catalog>("catalog").reserve(reservation);
      await setState(ctx, flow.id, "reserved");
    }, {
      async undo(ctx) {
        await ctx.client<Catalog>("catalog").release(reservation);
        await setState(ctx, flow.id, "canceled");
      },
    });
    const payment = await flow.wait("payment", "paid", { timeout: 15 * 60_000 });
    if (payment === undefined) throw new MuonError("failed_precondition", "The order was not paid");
    await flow.step("confirm", (ctx) => setState(ctx, flow.id, "paid"));
  }
}

async function setState(ctx: Context, id: string, state: z.infer<typeof Order>["state"]) {
  await ctx.use(orders).update(id, (order) => order && { ...order, state });
}

if (import.meta.main) await run(Orders, { namespace: project.namespace });
