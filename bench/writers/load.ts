/**
 * Writers with a client and a key each, who write one value after another.
 *
 *   load.ts <engine> limit|muon <writes to warm up, as a share of the measured writes>
 */
import { Kvm } from "@nats-io/kv";
import { connect as connectNats } from "@nats-io/transport-node";
import { Redis } from "ioredis";
import { createConnection } from "mysql2/promise";
import process from "node:process";
import postgres from "postgres";
import * as z from "zod";
import { connect, SILENT, system } from "../../mod.ts";
import { kv } from "../../os/mod.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { measure, settings } from "../load.ts";

type Write = (value: number) => Promise<unknown>;

const [engine, how, warmup] = process.argv.slice(2);
const { address, calls, inflight } = settings();
const url = engine === "postgres"
  ? `postgres://postgres@${address}/postgres`
  : engine === "mariadb" || engine === "mysql"
  ? `mysql://root@${address}/test?ssl-mode=DISABLED`
  : `${engine}://${address}`;

/** Each engine's library alone. */
const BARE: Readonly<Record<string, (key: string) => Write | Promise<Write>>> = {
  redis(key) {
    const redis = new Redis(`redis://${address}`);
    return (value) => redis.set(key, value);
  },
  etcd: (key) => (value) => send("POST", "v3/kv/put", { key: btoa(key), value: btoa(String(value)) }),
  consul: (key) => (value) => send("PUT", `v1/kv/${key}`, value),
  async nats(key) {
    const bucket = await new Kvm(await connectNats({ servers: address, noAsyncTraces: true }) as never)
      .create("bare");
    return (value) => bucket.put(key, String(value));
  },
  async postgres(key) {
    const sql = postgres(url, { max: 1, onnotice() {} });
    await sql`CREATE TABLE IF NOT EXISTS bare(key text PRIMARY KEY, value int)`;
    return (value) =>
      sql`INSERT INTO bare VALUES (${key}, ${value}) ON CONFLICT (key) DO UPDATE SET value = excluded.value`;
  },
  mariadb: mysql2,
  mysql: mysql2,
};

const writers: Write[] = [];
for (let n = 0; n < inflight; n++) {
  writers.push(await (how === "muon" ? bucket : BARE[engine!]!)(`service${n}`));
}
const each = Math.ceil(calls / inflight);
await run(Math.ceil(each * Number(warmup)));
await measure(async () => {
  await run(each);
  return { calls: each * inflight };
});

async function run(times: number): Promise<void> {
  await Promise.all(writers.map(async (write) => {
    for (let n = 0; n < times; n++) await write(n);
  }));
}

async function bucket(name: string): Promise<Write> {
  const machine = await system();
  // With a clock of its own, a mesh shares no connection.
  const own = { ...machine, clock: { ...machine.clock } };
  const mesh = await connect({
    ...inMemory(),
    system: own,
    log: SILENT,
    settings: { kv: url },
  });
  const numbers = mesh.use(kv(name, z.number()));
  return (value) => numbers.set("key", value);
}

async function mysql2(key: string): Promise<Write> {
  const connection = await createConnection({ uri: url.split("?")[0]!, trace: false });
  await connection.query("CREATE TABLE IF NOT EXISTS bare(name VARBINARY(64) PRIMARY KEY, value int)");
  return (value) =>
    connection.execute("INSERT INTO bare VALUES (?, ?) ON DUPLICATE KEY UPDATE value = VALUES(value)", [
      key,
      value,
    ]);
}

async function send(method: string, path: string, body: unknown): Promise<void> {
  const response = await fetch(`http://${address}/${path}`, { method, body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}
