import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { SILENT } from "../../base/log/log.ts";
import { StoredRecords } from "./stored.ts";

test("only a limited number of unknown names is remembered", async () => {
  let [notify, changes] = [undefined, 0];
  const store = {
    revision() {},
    list: () => [],
    renewals: () => new Map(),
    watched: (changed) => notify = changed,
  };
  const records = new StoredRecords({ store, clock: new VirtualClock(), log: SILENT });
  records.watched(() => changes++);
  for (let n = 0; n < 25_000; n++) await records.look(new Set([`s${n}`]));
  for (let n = 0; n < 25_000; n++) notify(`s${n}`);
  assert.ok(changes > 0 && changes <= 10_000, `${changes}`);
});
