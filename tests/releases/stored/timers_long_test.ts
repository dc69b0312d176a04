/** The settings of a named timer stay different events when a release has written them to an outbox. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { until } from "../../../testing/conformance/real_time.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { recentReleases } from "../../support/releases.ts";

const DELAY = 2_000;

/** Connects with the code in one folder to the broker and the outboxes in another. */
async function open(code: string, data: string) {
  const load = (path: string) => import(pathToFileURL(join(code, path)).href);
  const { connect, SILENT, topic } = await load("mod.ts");
  const { event, kv, outbox } = await load("os/mod.ts");
  const database = { name: "sql", open: () => new DatabaseSync(join(data, "shop.db")) };
  const mesh = await connect({
    registry: "memory",
    transport: "memory",
    broker: `sqlite://${join(data, "events.db")}`,
    settings: { kv: `sqlite:${join(data, "kv.db")}` },
    log: SILENT,
  });
  const events = mesh.use(outbox(database));
  const notes = mesh.use(kv("notes", z.number()));
  await notes.get("a");
  return {
    async setTimers(): Promise<void> {
      const options = { id: "7", delay: DELAY };
      const sql = mesh.use(database);
      sql.exec("BEGIN");
      events.publish(sql, topic("of.sql", z.number()), 1, options);
      sql.exec("COMMIT");
      await notes.set("a", 1, { publish: event(topic("of.store", z.number()), 1, options) });
    },
    /** Waits for the first events of a topic, and returns their unique ids. */
    read(name: string, count: number): Promise<string[]> {
      return until(async () => {
        const ids = await Array.fromAsync(mesh.read(name), ({ uniqueId }) => uniqueId);
        return ids.length >= count ? ids : undefined;
      });
    },
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

for (const old of recentReleases()) {
  test(`two settings of a timer differ if ${old.commit} has written them`, { skip: old.skip }, async () => {
    const data = mkdtempSync(join(old.folder, "data-"));
    for (const count of [1, 2]) {
      {
        await using writer = await open(old.folder, data);
        await writer.setTimers();
      }
      await using relay = await open(ROOT, data);
      for (const topic of ["of.sql", "of.store"]) await relay.read(topic, count);
    }
    await using reader = await open(ROOT, data);
    for (const topic of ["of.sql", "of.store"]) {
      assert.equal(new Set(await reader.read(topic, 2)).size, 2, topic);
    }
  });
}
