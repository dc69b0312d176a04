/** The store `mysql` and the outbox on a hosted plan. */
// test: once
import assert from "node:assert/strict";
import { createPool } from "mysql2/promise";
import { connect } from "../../../mod.ts";
import { outbox } from "../../../os/mod.ts";
import { tableNames } from "../../../os/outbox/sql/tables.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { put, testHostedStore } from "../../../tests/support/suites/hosted_stores.ts";
import { assertWorks, DATA_PRIVILEGES, said } from "../../../tests/support/suites/printed_sql.ts";

function outboxAt(url: string) {
  const pool = createPool({ uri: url, connectionLimit: 2 });
  const events = outbox({ name: "sql", open: () => pool, close: () => pool.end() });
  return async (mesh, options = {}) => {
    const connection = await pool.getConnection();
    await connection.beginTransaction();
    await mesh.use(events).publish(connection, said, "hi", options);
    await connection.commit();
    connection.release();
  };
}

for (const engine of ["mariadb", "mysql"] as const) {
  const hostedTest = testHostedStore(engine);

  hostedTest(
    "store and outbox work, and say what to change if the server logs statements",
    async ({ url, run }) => {
      await run(await runMuon("sql outbox --dialect mysql"));
      for (const name of tableNames("mysql")) await run(`GRANT ${DATA_PRIVILEGES} ON ${name} TO shop`);
      await assertWorks({ settings: { kv: url } }, outboxAt(url));

      await run("SET GLOBAL binlog_format = STATEMENT");
      const message = /Set binlog_format to ROW or MIXED/;
      await using store = await openStore(url);
      assert.match(store.lines.join(), message);
      await assert.rejects(store.kv.commit(put("a")), { status: "failed_precondition", message });
      const lines: string[] = [];
      await using mesh = await connect({ ...inMemory(), log: lineLogger((line) => lines.push(line)) });
      await outboxAt(url)(mesh, { delay: 10 });
      await until(() => message.test(lines.join()));
    },
  );
}
