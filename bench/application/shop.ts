/**
 * What both shops and their load share: the schemas, the seeded orders, and a PostgreSQL for each shop.
 *
 * @module
 */
import * as z from "zod";
import { psql } from "../../tools/servers/postgres.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import { serve, settings } from "../load.ts";

export const Id = z.object({ id: z.string() });
export type Id = z.infer<typeof Id>;
export const NewOrder = z.object({ item: z.string(), note: z.string() });
export type NewOrder = z.infer<typeof NewOrder>;
export const Order = NewOrder.extend({
  id: z.string(),
  customer: z.string(),
  state: z.enum(["placed", "shipped"]),
  at: z.date(),
});
export type Order = z.infer<typeof Order>;
export const Orders = z.array(Order);

/** Number of seeded orders. */
export const ROWS: number = settings().calls;
/** Number of orders of the customer `large`. They are the oldest. */
export const LARGE: number = Math.floor(ROWS / 10);
/** Number of the other customers, `c0` and so on. Each has at least 135 orders. */
export const CUSTOMERS: number = Math.min(2_000, Math.floor(ROWS / 150));
/** Number of items, `i0` and so on. */
export const ITEMS = 1_000;
/** How many of each item are in stock at first. */
export const STOCK = 1e9;
/** Number of orders in a list. */
export const PAGE = 20;

if (LARGE < PAGE) throw new RangeError(`--calls is the number of orders, and must be at least ${10 * PAGE}`);

/** A query that returns the seeded orders, oldest first. */
export const SEEDED = `SELECT 'o' || n AS id,
  CASE WHEN n < ${LARGE} THEN 'large' ELSE 'c' || n % ${CUSTOMERS} END AS customer, 'i' || n % ${ITEMS} AS item,
  repeat('Please leave the parcel at the door. ', 4) AS note, 'shipped' AS state,
  timestamp '2020-01-01' + n * interval '1 minute' AS at FROM generate_series(0, ${ROWS - 1}) n`;

/** Where the load finds a shop. */
export interface ShopAddress {
  /** Its `host:port`. */
  readonly site: string;
  /** The id of its database's process. */
  readonly database: number;
}

/** Starts a PostgreSQL that waits for the disk, as in production. */
export function startDatabase(): Promise<Server> {
  return startServer("postgres", { args: ["-c", "shared_buffers=1GB"] });
}

/** Lets the database finish the work that the seeded rows have caused, and then tells the load where the shop is. */
export async function openShop(site: string, database: Server): Promise<void> {
  await psql(database, "VACUUM ANALYZE", "CHECKPOINT");
  serve(JSON.stringify({ site, database: database.pid! } satisfies ShopAddress));
}
