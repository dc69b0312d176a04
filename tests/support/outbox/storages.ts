/**
 * The storages of outboxes for `world.ts`.
 *
 * @module
 */

import { DatabaseSync } from "node:sqlite";
import { z } from "zod";
import { type Mesh, type Resource, topic } from "../../../mod.ts";
import { event, kv, outbox } from "../../../os/mod.ts";
import type { Outbox } from "../../../os/outbox/outbox.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import type { Kv, KvAbilities, KvStep } from "../../../os/store/kv.ts";
import { definePlugin } from "../../../plugin.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { createVirtualSystem, type VirtualClock } from "../../../testing.ts";
import type { Storage } from "./world.ts";

const named = (name: string) => topic(name, z.string());

/** What a test does before an operation of a store: delay it, make it fail, or change entries. */
interface Hooks {
  get?(key: string): unknown;
  commit?(steps: readonly KvStep[]): unknown;
  list?(prefix: string): unknown;
  watch?(prefix: string): unknown;
  /** Whether a list misses an entry. */
  misses?(key: string): boolean;
}

/** A store in memory that passes for a durable one. */
export function inKv(
  clock: VirtualClock,
  { name = "kept", ...can }: Partial<KvAbilities> & { name?: string } = {},
) {
  const system = createVirtualSystem({ clock });
  const memory = new KvMemory(system);
  const raw = new MemoryKv(system, memory);
  const notes = kv("notes", z.number());
  const listed = { entries: 0 };
  const hooks: Hooks = {};
  const create = (): Kv => ({
    name,
    can: { ...raw.can, durable: true, ...can },
    async get(key) {
      await hooks.get?.(key);
      return await raw.get(key);
    },
    async commit(steps, options) {
      await hooks.commit?.(steps);
      return await raw.commit(steps, options);
    },
    async *list(prefix, options) {
      await hooks.list?.(prefix);
      for await (const entry of raw.list(prefix, options)) {
        listed.entries++;
        if (!hooks.misses?.(entry.key)) yield entry;
      }
    },
    async *watch(prefix, options) {
      await hooks.watch?.(prefix);
      yield* raw.watch(prefix, options);
    },
    [Symbol.asyncDispose]: () => Promise.resolve(),
  });
  const put = (key: string, value: string) => raw.commit([{ key, value: utf8(value) }]);
  const values = (prefix: string) => memory.list(prefix).map(({ value }) => text(value));
  const keys = (prefix: string) => memory.list(prefix).map(({ key }) => key);
  const storage: Storage = {
    options: { plugins: [definePlugin({ kind: "kv", name: "kept", create })], settings: { kv: "kept:" } },
    open: (mesh) => mesh.use(notes).get("a"),
    write: (mesh, name, word, options) =>
      mesh.use(notes).set("a", 1, { publish: event(named(name), word, options) }),
    cancel: (mesh, name, id) => mesh.use(notes).cancelEvent(named(name), id),
    putOld: (id, header, body) =>
      put(`muon.outbox/${id}`, `{"id":"${id}","topic":"a","header":${header},"body":"${btoa(body)}"}`),
    old: () => Promise.resolve(values("muon.outbox/").map((value) => JSON.parse(value).id)),
  };
  return { ...storage, connect: create, memory, listed, hooks, put, keys, values };
}

export type AnyOutbox = Outbox<unknown, string | Promise<string>, boolean | Promise<boolean>>;

/** What differs between SQL databases. */
export interface SqlDatabase extends Pick<Storage, "putOld" | "pause" | "polls"> {
  readonly events: Resource<AnyOutbox>;
  /** The resource of the database, for tests that need further outboxes. */
  readonly database?: Resource<unknown>;
  transact<T>(work: (transaction: unknown) => T | Promise<T>): Promise<T>;
  query(sql: string): Promise<Record<string, unknown>[]>;
  /** Returns the statements that mark the tables with a version of their format. */
  markFormat(version: number): string[];
}

/** A storage in SQL. */
export interface SqlStorage extends Storage, SqlDatabase {
  first(mesh: Pick<Mesh, "use">, id: string): Promise<boolean>;
  /** Returns the first column of a result as texts. */
  column(sql: string): Promise<string[]>;
}

/** An outbox in a database. */
export function inSql(database: SqlDatabase): SqlStorage {
  const { events, transact, query } = database;
  const first: SqlStorage["first"] = (mesh, key) =>
    transact((open) => mesh.use(events).first(open, { key, scope: "tests" }));
  const column = async (sql: string) => (await query(sql)).map((row) => String(Object.values(row)[0]));
  return {
    ...database,
    first,
    column,
    open(mesh) {
      mesh.use(events);
      return first(mesh, "open");
    },
    write: (mesh, name, word, options) =>
      transact((open) => mesh.use(events).publish(open, named(name), word, options)),
    cancel: (mesh, name, id) => transact((open) => mesh.use(events).cancelEvent(open, named(name), id)),
    old: () => column("SELECT id FROM muon_outbox WHERE refused IS NULL"),
    retryAll: () => query("UPDATE muon_outbox SET refused = NULL"),
  };
}

/** A database of SQLite, whose one connection all processes share. */
export function inSqlite(_clock?: VirtualClock, sql = new DatabaseSync(":memory:")) {
  const database = { name: "sql", open: () => sql, close() {} };
  const storage = inSql({
    database,
    events: outbox(database),
    async transact(work) {
      await undefined;
      sql.exec("BEGIN");
      try {
        return work(sql);
      } finally {
        sql.exec("COMMIT");
      }
    },
    query: (statement) => Promise.resolve(sql.prepare(statement).all()),
    putOld(id, header, body) {
      const insert = sql.prepare("INSERT INTO muon_outbox (id, topic, header, body) VALUES (?, 'a', ?, ?)");
      return Promise.resolve(insert.run(id, header, utf8(body)));
    },
    markFormat: (version) => [
      "DROP TABLE IF EXISTS muon_outbox_format",
      `CREATE TABLE muon_outbox_format AS SELECT ${version} AS version`,
    ],
  });
  return { ...storage, sql };
}
