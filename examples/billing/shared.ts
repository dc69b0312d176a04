import { type Resource, topic } from "@muon/muon";
import { config, outbox } from "@muon/muon/os";
import { drizzle, type PostgresJsDatabase } from "drizzle-orm/postgres-js";
import postgres from "postgres";
import * as z from "zod";

export const Change = z.object({
  account: z.uuid(),
  type: z.enum([
    "trial_started",
    "trial_will_end",
    "paid",
    "payment_failed",
    "canceled",
    "ended",
  ]),
  at: z.date(),
});
export type Change = z.infer<typeof Change>;
export const changed = topic("subscription.changed", Change);

export const settings = config(
  "billing",
  z.object({
    /** The length of a day in ms. With BILLING_DAY=500, you can watch a year pass. */
    day: z.int().positive().default(86_400_000),
    /** The hosts that webhooks may go to. Without such a list, customers could reach your own network. */
    hosts: z.array(z.string()).default([]),
  }),
);

export const db: Resource<PostgresJsDatabase> = {
  name: "db",
  // By default, the driver waits up to 20 seconds before it reconnects, and for minutes if a connection falls silent.
  open: ({ setting }) =>
    drizzle(
      postgres(setting("sql"), { backoff: () => 0.5, query_timeout: 10 }),
    ),
  ready: (db) => db.execute("SELECT 1"),
  close: (db: PostgresJsDatabase & { $client: postgres.Sql }) => db.$client.end(),
};
export const events = outbox(db);
