/** Checks that an outbox works with the settings of a database's client. */
import assert from "node:assert/strict";
import { createService, type Resource } from "../../../mod.ts";
import { outbox } from "../../../os/mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";

interface Access<Client> {
  transact(client: Client, work: (transaction: never) => unknown): unknown;
  /** Counts the rows of the outbox. */
  rows(): number | Promise<number>;
}

/** Publishes twice by the name of a topic, and waits until the events have arrived and their rows are gone. */
export async function relays<Client>(
  database: Resource<Client>,
  { transact, rows }: Access<Client>,
): Promise<void> {
  const events = outbox(database as never);
  const heard: unknown[] = [];
  const warnings: string[] = [];
  const log = lineLogger((line) => /warn|error/i.test(line) && /outbox/.test(line) && warnings.push(line));
  await using service = createService({ ...inMemory(), log, name: "shop", uses: [events] })
    .subscribe("placed", (text) => void heard.push(text), { everyNode: true });
  await service.start();
  for (const more of [{ key: "a" }, { delay: 20 }]) {
    const count = heard.length;
    await transact(
      service.use(database),
      (open) => service.use(events).publish(open, "placed", "ü:x?", more),
    );
    await until(() => heard.length > count || warnings.length > 0);
    assert.deepEqual(warnings, []);
  }
  await until(async () => await rows() === 0);
  assert.deepEqual(heard, ["ü:x?", "ü:x?"]);
}
