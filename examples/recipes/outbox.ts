/** An outbox in SQLite: a row is saved with its event, and the event is handled once. */
import { DatabaseSync } from "node:sqlite";
import { type Context, createService, Method, type Resource, Service, Subscribe, topic } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { inMemory } from "@muon/muon/testing";
import * as z from "zod";

const Order = z.object({ id: z.string() });
const orderPlaced = topic("order.placed", Order);

const database: Resource<DatabaseSync> = {
  name: "database",
  open: ({ setting }) => {
    const sql = new DatabaseSync(setting("database", ":memory:"), { timeout: 5_000 });
    sql.exec("CREATE TABLE IF NOT EXISTS orders (id TEXT); CREATE TABLE IF NOT EXISTS mails (id TEXT)");
    return sql;
  },
  close: (sql) => sql.close(),
};
const events = outbox(database);
const mailed = Promise.withResolvers<void>();

@Service("shop", { uses: [database, events] })
class Shop {
  @Method({ input: Order })
  place(order: z.infer<typeof Order>, ctx: Context) {
    const sql = ctx.use(database);
    sql.exec("BEGIN IMMEDIATE");
    try {
      sql.prepare("INSERT INTO orders VALUES (?)").run(order.id);
      ctx.use(events).publish(sql, orderPlaced, order);
      sql.exec("COMMIT");
    } catch (error) {
      sql.exec("ROLLBACK");
      throw error;
    }
  }

  @Subscribe(orderPlaced, { queue: "mails" })
  mail({ id }: z.infer<typeof Order>, ctx: Context) {
    const sql = ctx.use(database);
    sql.exec("BEGIN IMMEDIATE");
    try {
      // An event may be delivered twice. The second time, `first` returns false.
      if (ctx.use(events).first(sql)) {
        sql.prepare("INSERT INTO mails VALUES (?)").run(id);
        console.log(`mail for order ${id}`);
      }
      sql.exec("COMMIT");
    } catch (error) {
      sql.exec("ROLLBACK");
      throw error;
    }
    mailed.resolve();
  }
}

await using service = createService({ ...inMemory(), logLevel: "warn" }).handle(Shop);
await service.start();
await service.client<Shop>("shop").place({ id: "42" });
await mailed.promise;
