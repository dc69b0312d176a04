/**
 * An owner runs the output of `muon sql`, and an account that may only read and write rows uses the tables.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { createPool } from "mysql2/promise";
import { z } from "zod";
import { createService, type Mesh, type MeshOptions, topic } from "../../../mod.ts";
import { kv, outbox } from "../../../os/mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { runMuon } from "../command.ts";
import { accountWith, ownedDatabase } from "../sql_databases.ts";

/** The privileges that the manual names. */
export const DATA_PRIVILEGES = "SELECT, INSERT, UPDATE, DELETE";
/** The topic that {@link assertWorks} subscribes to. */
export const said = topic("said", z.string());
const notes = kv("notes", z.string());

/** Checks that a service can use its store, gets the event "hi" that `publish` sends, and lacks nothing. */
export async function assertWorks(
  options: MeshOptions,
  publish: (service: Pick<Mesh, "use" | "publish">) => Promise<unknown>,
): Promise<void> {
  const lines: string[] = [];
  const got: string[] = [];
  const log = lineLogger((line) => lines.push(line), { level: "warn" });
  await using service = createService({ ...inMemory(), ...options, name: "shop", log })
    .subscribe(said, (word) => void got.push(word), { queue: "q" });
  await service.start();
  await service.use(notes).set("a", "b");
  assert.equal(await service.use(notes).get("a"), "b");
  await publish(service);
  await until(() => got.includes("hi"));
  assert.doesNotMatch(lines.join("\n"), /muon sql|denied|lost|may not/);
}

/** Tests the dialect `mysql` on a server. */
export function testPrintedMysql(engine: "mariadb" | "mysql"): void {
  test(
    `${engine}: a restricted account uses the store and the outbox of muon sql`,
    { skip: without(engine) },
    async () => {
      await using database = await ownedDatabase(engine);
      const script = await runMuon("sql outbox store --dialect mysql --namespace shop-2");
      await database.run(script + script);
      const url = await accountWith(database, "shop", DATA_PRIVILEGES);
      const pool = createPool(url);
      const events = outbox({ name: "sql", open: () => pool, close: () => pool.end() });
      await assertWorks({ namespace: "shop-2", settings: { kv: url } }, async (service) => {
        const connection = await pool.getConnection();
        await connection.beginTransaction();
        await service.use(events).publish(connection, said, "hi");
        await connection.commit();
        connection.release();
      });
    },
  );
}
