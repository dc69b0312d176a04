/**
 * Writes values of 10 kB one by one, and measures how long each transaction blocks the event loop.
 *
 *   load.ts thread|inline
 */
import process from "node:process";
import { system } from "../../mod.ts";
import { SqliteKv } from "../../os/kv/drivers/sqlite.ts";
import { measure, settings } from "../load.ts";

const { calls, directory } = settings();
const machine = await system();
const stalls: number[] = [];
const store = new SqliteKv(`${directory}/kv.db`, {
  ...machine,
  platform: {
    ...machine.platform,
    async openDatabase(path) {
      const { checkpoint, ...database } = await machine.platform.openDatabase!(path);
      let began = 0;
      const prepare: typeof database.prepare = (sql) => {
        const statement = database.prepare(sql);
        if (!/^(BEGIN|COMMIT)/.test(sql)) return statement;
        const run = () => {
          if (sql !== "COMMIT") began = performance.now();
          const result = statement.run();
          if (sql === "COMMIT") stalls.push(performance.now() - began);
          return result;
        };
        return { ...statement, run };
      };
      return { ...database, prepare, ...(process.argv[2] === "thread" ? { checkpoint: checkpoint! } : {}) };
    },
  },
});
await measure(async () => {
  for (let n = 0; n < calls; n++) {
    await store.commit([{ key: `a/${n % 1_000}`, value: new Uint8Array(10_000).fill(n) }]);
  }
  await store[Symbol.asyncDispose]();
  return { calls, stall: stalls.sort((a, b) => a - b)[Math.floor(stalls.length * 0.999)]! };
});
