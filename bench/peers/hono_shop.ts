/**
 * The shop as a team assembles it: Hono, Drizzle with prepared queries, jose and pg-boss. It caches each verified token, and
 * cannot revoke a token.
 */
import type { Hono } from "hono";
import { jwtVerify, SignJWT } from "jose";
import postgres from "postgres";
import {
  Id,
  ITEMS,
  NewOrder,
  openShop,
  Order,
  Orders,
  PAGE,
  SEEDED,
  startDatabase,
  STOCK,
} from "../application/shop.ts";
import { cpu } from "../load.ts";
import { createApp, start } from "./hono_app.ts";
import { peer } from "./peer.ts";

/** The builders of Drizzle and pg-boss are chains of calls, whose types are not installed where types are checked. */
// deno-lint-ignore no-explicit-any
type Untyped = any;

const { desc, eq, sql } = await peer<Untyped>("drizzle-orm");
const { drizzle } = await peer<Untyped>("drizzle-orm/postgres-js");
const { integer, pgTable, text, timestamp } = await peer<Untyped>("drizzle-orm/pg-core");
const { PgBoss } = await peer<Untyped>("pg-boss");

const database = await startDatabase();
const client = postgres(database.url);
await client.unsafe(`CREATE TABLE orders AS ${SEEDED};
  ALTER TABLE orders ADD PRIMARY KEY (id);
  CREATE INDEX ON orders (customer, at);
  CREATE TABLE stock (id text PRIMARY KEY, count int);
  INSERT INTO stock SELECT 'i' || n, ${STOCK} FROM generate_series(0, ${ITEMS - 1}) n`);

const db = drizzle(client);
const orders = pgTable("orders", {
  id: text().primaryKey(),
  customer: text(),
  item: text(),
  note: text(),
  state: text(),
  at: timestamp(),
});
const stock = pgTable("stock", { id: text().primaryKey(), count: integer() });
const one = db.select().from(orders).where(eq(orders.id, sql.placeholder("id"))).prepare("one");
const newest = db.select().from(orders).where(eq(orders.customer, sql.placeholder("customer")))
  .orderBy(desc(orders.at)).limit(PAGE).prepare("newest");

let shipped = 0;
const boss = await new PgBoss(database.url).start();
await boss.createQueue("placed");
await boss.work("placed", { batchSize: 500, pollingIntervalSeconds: 0.5 }, async (jobs: { data: Id }[]) => {
  await Promise.all(
    jobs.map(({ data }) => db.update(orders).set({ state: "shipped" }).where(eq(orders.id, data.id))),
  );
  shipped += jobs.length;
});

const key = crypto.getRandomValues(new Uint8Array(32));
const customers = new Map<string, string>();
const app = await createApp() as unknown as Hono<{ Variables: { customer: string } }>;
app.post("/login", async (context) => {
  const { id } = Id.parse(await context.req.json());
  return context.json(await new SignJWT({ sub: id }).setProtectedHeader({ alg: "HS256" }).sign(key));
});
app.get("/shipped", (context) => context.json(shipped));
app.get("/cpu", (context) => context.json(cpu()));
app.use(async (context, next) => {
  const token = context.req.header("authorization")!.slice("Bearer ".length);
  if (!customers.has(token)) customers.set(token, (await jwtVerify(token, key)).payload.sub!);
  context.set("customer", customers.get(token)!);
  await next();
});
app.get("/orders/:id", async (context) => {
  const [order] = await one.execute(context.req.param());
  return order?.customer === context.get("customer") ? context.json(Order.parse(order)) : context.notFound();
});
app.get("/orders", async (context) => {
  return context.json(Orders.parse(await newest.execute({ customer: context.get("customer") })));
});
app.post("/orders", async (context) => {
  const input = NewOrder.parse(await context.req.json());
  const id = crypto.randomUUID();
  const order = { ...input, id, customer: context.get("customer"), state: "placed", at: new Date() };
  await db.transaction(async (tx: Untyped) => {
    await tx.update(stock).set({ count: sql`count - 1` }).where(eq(stock.id, input.item));
    await tx.insert(orders).values(order);
    const executeSql = async (statement: string, values: unknown[]): Promise<{ rows: unknown }> => (
      { rows: await tx.session.client.unsafe(statement, values, { prepare: true }) }
    );
    await boss.send("placed", { id }, { db: { executeSql } });
  });
  return context.json({ id });
});
await openShop(`127.0.0.1:${await start(app)}`, database);
