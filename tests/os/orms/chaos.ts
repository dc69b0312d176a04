/**
 * Processes commit and roll back transactions through Drizzle, while connections are cut and PostgreSQL restarts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { connect, SILENT } from "../../../mod.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";
import { breakableLink } from "../../support/fakes/breakable_link.ts";
import { installClients } from "./packages.ts";

const WRITERS = [
  ["deno", "Drizzle on postgres"],
  ["bun", "Drizzle on postgres"],
  ["node", "Drizzle on pg"],
] as const;
/** Mean number of transactions between two faults. */
const BETWEEN_FAULTS = 100;

/** Asserts that each committed row has its event, and that no other event exists. Returns what happened. */
export async function runChaos(
  { seed, transactions }: Readonly<Record<"seed" | "transactions", number>>,
): Promise<string> {
  const random = seeded(seed);
  await using stack = new AsyncDisposableStack();
  const clients = stack.use(installClients());
  const server = stack.use(await startServer("postgres"));
  const link = stack.adopt(await breakableLink(server.port), ({ kill }) => kill());
  const broker = `sqlite://${join(clients.path, "events.db")}`;
  await psql(server, "CREATE TABLE orders (id text PRIMARY KEY)");

  const share = Math.ceil(transactions / WRITERS.length);
  const url = server.url.replace(`127.0.0.1:${server.port}`, link.address);
  const writers = WRITERS.map(([runtime, name]) => {
    const plan = Array.from({ length: share }, () => Math.floor(random.next() * 32));
    const env = { CHAOS: JSON.stringify({ clients: clients.url, name, url, broker, plan }) };
    return stack.use(spawnOn(runtime, "tests/os/orms/chaos_writer.js", { env }));
  });
  let crash: string | undefined;
  for (const writer of writers) void writer.exited.then(() => crash = writer.stderr);
  const lines = (): string[] => writers.flatMap(({ stdout }) => stdout.split("\n").slice(0, -1));
  const whileWriting = (holds: () => boolean | Promise<boolean>) =>
    until(async () => {
      if (await holds()) return true;
      assert.equal(crash, undefined, "a writer has ended");
    }, { what: String(holds), limit: 600_000 });

  const terminate =
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction'";
  const faults = [
    () => server.kill().then(() => server.restart()),
    link.cut,
    () => psql(server, terminate),
    link.cut,
  ];
  const total = share * WRITERS.length;
  let count = 0;
  for (let next = BETWEEN_FAULTS; next < total; next = lines().length + 2 * BETWEEN_FAULTS * random.next()) {
    await whileWriting(() => lines().length >= next);
    await faults[count++ % faults.length]!();
  }
  await whileWriting(() => lines().length === total);
  await whileWriting(async () =>
    await psql(server, "SELECT count(*) FROM muon_outbox WHERE position > 0") === "0"
  );

  const orders = new Set((await psql(server, "SELECT id FROM orders")).split("\n"));
  const mesh = stack.use(await connect({ ...inMemory(), broker, log: SILENT }));
  const events = await Array.fromAsync(mesh.read("order.placed"), ({ event }) => event);
  assert.deepEqual([...new Set(events)].sort(), [...orders].sort(), `seed ${seed}`);
  const outcomes = { "committed": 0, "rolled back": 0, "interrupted": 0 };
  for (const { id, outcome } of lines().map((line) => JSON.parse(line))) {
    outcomes[outcome as keyof typeof outcomes]++;
    if (outcome !== "interrupted") assert.equal(orders.has(id), outcome === "committed", id);
  }
  const summary = JSON.stringify({
    seed,
    faults: count,
    ...outcomes,
    orders: orders.size,
    events: events.length,
  });
  assert.ok(Object.values(outcomes).every((number) => number > 0), summary);
  return summary;
}
