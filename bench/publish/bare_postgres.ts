/**
 * The package postgres alone: a table of events, and one of those that wait. Events are reserved with SKIP LOCKED, and
 * those of a turn are inserted together.
 */
import { setImmediate } from "node:timers";
import postgres from "postgres";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { settings } from "../load.ts";

const sql = postgres(`postgres://${settings().address}`, { max: 3 });
let published = Promise.withResolvers<void>();
let batch: { readonly bodies: string[]; readonly sent: Promise<unknown> } | undefined;

async function consume(): Promise<never> {
  for (;;) {
    const next = (published = Promise.withResolvers()).promise;
    const events = await sql`
      WITH taken AS (UPDATE waiting SET due = now() + '5 s' WHERE id = ANY (ARRAY(
        SELECT id FROM waiting WHERE due <= now() ORDER BY due LIMIT 64 FOR UPDATE SKIP LOCKED)) RETURNING id)
      SELECT id, (SELECT body FROM events WHERE events.id = taken.id) FROM taken`;
    for (const { body } of events) handle(JSON.parse(body));
    await (events.length === 0
      ? next
      : sql`DELETE FROM waiting WHERE id = ANY (${events.map(({ id }) => id)})`);
  }
}

function insert(bodies: readonly string[]): Promise<unknown> {
  batch = undefined;
  return sql`
    WITH added AS (INSERT INTO events(topic, body) SELECT ${TOPIC}, unnest(${bodies}::text[]) RETURNING id),
      queued AS (INSERT INTO waiting SELECT id, now() FROM added)
    SELECT pg_notify('events', '')`;
}

await sql`
  CREATE TABLE events(id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, topic text, body text);
  CREATE TABLE waiting(id bigint PRIMARY KEY, due timestamptz); CREATE INDEX ON waiting(due)`.simple();
await sql.listen("events", () => published.resolve());
void consume();
await publishAndHandle(() => {
  batch ??= {
    bodies: [],
    sent: new Promise((resolve) => setImmediate(() => resolve(insert(batch!.bodies)))),
  };
  batch.bodies.push(JSON.stringify(EVENT));
  return batch.sent;
});
