import { integer, pgTable, text, timestamp, uuid } from "drizzle-orm/pg-core";

export const accounts = pgTable("accounts", {
  id: uuid().primaryKey().defaultRandom(),
  mail: text().notNull().unique(),
  salt: text().notNull(),
  hash: text().notNull(),
});

export const subscriptions = pgTable("subscriptions", {
  account: uuid().primaryKey(),
  state: text({ enum: ["trial", "active", "past_due", "canceled", "ended"] })
    .notNull(),
  until: timestamp({ withTimezone: true }),
});

export const charges = pgTable("charges", {
  key: text().primaryKey(),
  invoice: text().notNull(),
  cents: integer().notNull(),
});

export const mails = pgTable("mails", {
  id: text().primaryKey(),
  to: text().notNull(),
  subject: text().notNull(),
});

export const endpoints = pgTable("endpoints", {
  account: uuid().primaryKey(),
  url: text().notNull(),
  secret: text().notNull(),
});

export const deliveries = pgTable("deliveries", {
  id: text().primaryKey(),
  account: uuid().notNull(),
  state: text({ enum: ["waiting", "delivered", "failed"] }).notNull(),
  attempts: integer().notNull(),
  /** The HTTP status of the last attempt, if it got a response. */
  status: integer(),
});
