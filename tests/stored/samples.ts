/**
 * A sample of everything that muon stores. Any release can write it, and any release can check it.
 *
 * @module
 */

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { createPool, type Pool } from "mysql2/promise";
import postgres from "postgres";
import { z } from "zod";
import type { Mesh, MeshOptions, Resource } from "../../mod.ts";
import { transaction } from "../fixtures/mysql_orders.ts";
import type { ENGINES } from "./engines.ts";

/** The modules of one release. */
export type Release =
  & typeof import("../../mod.ts")
  & typeof import("../../os/mod.ts")
  & typeof import("../../os/auth/accounts.ts")
  & typeof import("../../os/kv/stores.ts")
  & typeof import("../../os/sync/lock_store.ts")
  & Partial<typeof import("../../runtime/events/outboxes.ts")>;

/** Loads the release in a checkout. */
export async function releaseIn(root: string): Promise<Release> {
  const paths = ["mod.ts", "os/mod.ts", "os/auth/accounts.ts", "os/kv/stores.ts", "os/sync/lock_store.ts"];
  // d510b07 lacks this file, and 7c65f33 has it in the second place.
  const outboxes = ["runtime/events/outboxes.ts", "runtime/service/outboxes.ts"];
  paths.push(...outboxes.filter((path) => existsSync(resolve(root, path))));
  return Object.assign(
    {},
    ...await Array.fromAsync(paths, (path) => import(pathToFileURL(resolve(root, path)).href)),
  );
}

/** What users keep beside the data: tokens, secrets, cursors and positions. */
export type Kept = Readonly<Record<string, string | undefined>>;

/** The data of one format. */
export interface Sample {
  readonly engine: keyof typeof ENGINES;
  /** The first release with a fixture of it. @default {"d510b07"} */
  readonly since?: string;
  /** Returns the options that choose the engine. */
  options(url: string): MeshOptions;
  write(muon: Release, options: MeshOptions): Promise<Kept>;
  /** Uses all that was written. It needs the options of two days later. */
  check(muon: Release, options: MeshOptions, kept: Kept): Promise<void>;
}

const DAY = 86_400_000;
/** Servers expire entries by their own clock. */
const LONG = 90 * 365 * DAY;
const Order = z.object({ cents: z.number(), at: z.date() });
const order = (cents: number): z.infer<typeof Order> => ({ cents, at: new Date(cents) });
const Row = z.object({ cents: z.number() });
const RULE = {
  id: "staff",
  scope: "staff",
  service: "shop",
  endpoint: "*",
  access: "denied",
  priority: 1,
} as const;
const ROUTE = { service: "shop", id: "beta", version: "^2", when: { tenant: "beta" } };

/** Returns options for a process of its own. With `written`, its clock shows two days after that time. */
export async function optionsOf(muon: Release, own: MeshOptions, written?: number): Promise<MeshOptions> {
  const real = await muon.system();
  const shift = written === undefined ? 0 : written + 2 * DAY - Date.now();
  const clock = { ...real.clock, wall: () => Date.now() + shift };
  const system = { ...real, clock, platform: { ...real.platform, hostname: "host" } };
  return { registry: "memory", transport: "memory", environment: false, log: muon.SILENT, system, ...own };
}

function store(engine: Sample["engine"]): Sample {
  const hasTables = ["sqlite", "postgres", "mariadb"].includes(engine);
  return {
    engine,
    options: (url) => ({ settings: { kv: url } }),
    async write(muon, options) {
      await runJob(muon, options, 100);
      await using mesh = await muon.connect(options);
      mesh.use(muon.stores).of("").leaveEvents();
      const notes = mesh.use(muon.kv("notes", z.string()));
      await notes.set("a/ü", "stays", { publish: muon.event(muon.topic("placed", Order), order(1)) });
      await notes.set("b", "expires", { ttl: LONG });
      await notes.set("c", "deleted");
      await notes.delete("c");
      for (const rate of [1, 2]) {
        await mesh.use(muon.configStore).update("shop", { rate }, { author: "test" });
      }
      await mesh.use(muon.router).create(ROUTE);
      await mesh.use(muon.lockStore).take(
        { lock: "held", node: "holder", ttl: LONG },
        new AbortController().signal,
      );
      const auth = mesh.use(muon.auth);
      await auth.setRule(RULE);
      const token = await auth.issue({ id: "valid" }, { ttl: LONG });
      const revoked = await auth.issue({ id: "revoked" }, { ttl: LONG });
      await auth.revoke(revoked);
      const { secret = "" } = await (await mesh.use(muon.accounts)).create("billing", ["staff"]);
      if (!hasTables) return { token, revoked, secret };
      const rows = mesh.use(muon.table("rows", Row, { index: ["cents"] }));
      for (const cents of [1, 2, 3]) await rows.set(`row${cents}`, { cents });
      const [first] = await Array.fromAsync(rows.find({ order: "-cents" }));
      return { token, revoked, secret, cursor: first!.cursor };
    },
    async check(muon, options, { token = "", revoked = "", secret = "", cursor }) {
      const placed = Promise.withResolvers<unknown>();
      await using mesh = muon.createService({ ...options, name: "mailer" }).subscribe(
        "placed",
        placed.resolve,
      );
      await mesh.start();
      const notes = mesh.use(muon.kv("notes", z.string()));
      const entries = await Array.fromAsync(notes.list(), ({ key, value }) => [key, value]);
      assert.deepEqual(entries, [["a/ü", "stays"], ["b", "expires"]]);
      assert.equal(await notes.update("b", (old) => `${old} later`), "expires later");
      assert.deepEqual(await placed.promise, order(1));
      assert.deepEqual(await mesh.use(muon.config("shop", z.object({ rate: z.number() }))).get(), {
        rate: 2,
      });
      assert.deepEqual((await mesh.use(muon.configStore).rollback("shop", 1, { author: "test" })).values, {
        rate: 1,
      });
      assert.deepEqual(await mesh.use(muon.router).search(), [ROUTE]);
      assert.equal((await mesh.use(muon.lock("held")).holder())?.node, "holder");
      const auth = mesh.use(muon.auth);
      assert.equal((await auth.verify(token)).id, "valid");
      await assert.rejects(auth.verify(revoked), /it was revoked/);
      const login = { grant_type: "client_credentials", client_id: "billing", client_secret: secret };
      const account = await auth.verify((await (await mesh.use(muon.accounts)).token(login)).access_token);
      assert.deepEqual(await auth.decide(account, { service: "shop", endpoint: "Shop.Buy" }), RULE);
      // It is due at once only if its last run is known.
      await runJob(muon, options, DAY);
      if (!hasTables) return;
      const rows = mesh.use(muon.table("rows", Row, { index: ["cents"] })).find({
        order: "-cents",
        after: cursor,
      });
      assert.deepEqual(await Array.fromAsync(rows, ({ key }) => key), ["row2", "row1"]);
    },
  };
}

async function runJob(
  { Service, Every, createService }: Release,
  options: MeshOptions,
  every: number,
): Promise<void> {
  const ran = Promise.withResolvers<void>();
  @Service("jobs")
  class Jobs {
    @Every(every, { catchUp: true })
    sweep(): void {
      ran.resolve();
    }
  }
  await using service = createService(options).handle(Jobs);
  await service.start();
  await ran.promise;
}

function broker(engine: Sample["engine"]): Sample {
  return {
    engine,
    options: (url) => ({ broker: url.replace(/^nats/, "jetstream") }),
    async write(muon, options) {
      await using service = muon.createService({ ...options, name: "mailer" })
        .subscribe("placed", () => {}, { queue: "mails" })
        .subscribe("failed", () => ({ deadLetter: "no address" }), { queue: "mails" });
      await service.start();
      await service.publish("failed", "letter");
      while (service.deadLetters.total === 0) await sleep(5);
      await service.stop();
      await using mesh = await muon.connect(options);
      for (const cents of [1, 2]) {
        await mesh.publish("placed", order(cents), { metadata: { tenant: "beta" } });
      }
      const [first] = await Array.fromAsync(mesh.read("placed"));
      return { position: first!.position };
    },
    async check(muon, options, { position = "" }) {
      const waited = new Set<unknown>();
      await using service = muon.createService({ ...options, name: "mailer" })
        .subscribe("placed", (event, { metadata }) => void waited.add([event, metadata.get("tenant")]), {
          queue: "mails",
        });
      await service.start();
      const later = await Array.fromAsync(service.read("placed", { from: { after: position } }));
      assert.deepEqual(later.map(({ event }) => event), [order(2)]);
      while (waited.size < 2) await sleep(5);
      assert.deepEqual(waited, new Set([[order(1), "beta"], [order(2), "beta"]]));
      const letters = await Array.fromAsync(service.deadLetters);
      assert.deepEqual(
        letters.map(({ topic, reason, message }) => [topic, reason, new TextDecoder().decode(message.body)]),
        [["failed", "no address", '"letter"']],
      );
    },
  };
}

/** Runs a transaction that handles the event "paid", and publishes one if that is new. Returns whether it was. */
async function handlePaid(muon: Release, mesh: Pick<Mesh, "use">, url: string): Promise<boolean> {
  const placed = muon.topic("placed", Order);
  if (url.startsWith("postgres")) {
    const pool: Resource<postgres.Sql> = {
      name: "sql",
      open: () => postgres(url, { onnotice() {} }),
      close: (sql) => sql.end(),
    };
    const events = mesh.use(muon.outbox(pool));
    return await mesh.use(pool).begin(async (sql) =>
      await events.first(sql, "paid") && await events.publish(sql, placed, order(1)) !== ""
    );
  }
  if (url.startsWith("mariadb")) {
    const pool: Resource<Pool> = { name: "sql", open: () => createPool(url), close: (sql) => sql.end() };
    const events = mesh.use(muon.outbox(pool));
    return await transaction(
      mesh.use(pool),
      async (sql) => await events.first(sql, "paid") && await events.publish(sql, placed, order(1)) !== "",
    );
  }
  const sql = new (await import("node:sqlite")).DatabaseSync(url.replace("sqlite://", ""));
  const events = mesh.use(muon.outbox({ name: "sql", open: () => sql, close: () => sql.close() }));
  sql.exec("BEGIN");
  try {
    return events.first(sql, "paid") && events.publish(sql, placed, order(1)) !== "";
  } finally {
    sql.exec("COMMIT");
  }
}

function outbox(engine: Sample["engine"]): Sample {
  return {
    engine,
    options: (url) => ({ settings: { sql: url } }),
    async write(muon, options) {
      const down = (): Promise<never> =>
        Promise.reject(new muon.MuonError("unavailable", "The broker is down"));
      await using mesh = await muon.connect({ ...options, callInterceptors: [() => down] });
      assert.equal(await handlePaid(muon, mesh, options.settings!.sql!), true);
      // As before a rollback: d510b07 publishes only the events that name no broker.
      if (muon.outboxes !== undefined) await mesh.use(muon.outboxes).reassign("memory", "any");
      return {};
    },
    async check(muon, options) {
      const placed = Promise.withResolvers<unknown>();
      await using service = muon.createService({ ...options, name: "mailer" }).subscribe(
        "placed",
        placed.resolve,
      );
      await service.start();
      assert.equal(await handlePaid(muon, service, options.settings!.sql!), false);
      assert.deepEqual(await placed.promise, order(1));
    },
  };
}

/** The samples, by the names of their fixtures. */
export const SAMPLES: Readonly<Record<string, Sample>> = {
  store_sqlite: store("sqlite"),
  store_deno: store("deno"),
  store_postgres: store("postgres"),
  store_mysql: { ...store("mariadb"), since: "a47d0f9" },
  store_redis: store("redis"),
  store_etcd: store("etcd"),
  store_consul: store("consul"),
  store_nats: store("nats"),
  broker_sqlite: broker("sqlite"),
  broker_redis: broker("redis"),
  broker_jetstream: broker("nats"),
  outbox_sqlite: outbox("sqlite"),
  outbox_postgres: outbox("postgres"),
  outbox_mysql: { ...outbox("mariadb"), since: "a47d0f9" },
};
