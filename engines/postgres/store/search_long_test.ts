/** The rows that queries read do not grow with the table. */
// test: once
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { checkRowsOfLists, checkRowsRead } from "../test_support/rows_read.ts";

for (const rows of [20_000, 200_000]) {
  test(`a query of ${rows} rows reads about as many as its best index has`, {
    skip: without("postgres"),
    timeout: 300_000,
  }, async () => {
    await using server = await startServer("postgres");
    const [fresh, analyzed] = await checkRowsRead(server.url, rows);
    console.log(`${rows} rows. Read: ${fresh.join(", ")}. After ANALYZE: ${analyzed.join(", ")}`);
  });

  test(`a query of ${rows} rows with a list reads about as many as it returns`, {
    skip: without("postgres"),
    timeout: 300_000,
  }, async () => {
    await using server = await startServer("postgres");
    console.log(`${rows} rows. Read:`, await checkRowsOfLists(server.url, rows));
  });
}
