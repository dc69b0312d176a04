/**
 * Finds and changes the rows of one timer in an SQL outbox, outside of the program's transactions.
 *
 * @module
 */

import type { ScheduledMessage } from "../../../runtime/broker/rules.ts";
import type { TimerEntry } from "../../../runtime/events/outboxes.ts";
import { WITHDRAWAL_TOPIC, withdrawalNameOf } from "../internal/broker_timers.ts";
import type { EventName } from "../outbox_entries.ts";
import type { WaitingEvent } from "../waiting_event.ts";
import { columnsOf, isTimerInNamespaceSql, waitingMarkOf } from "./rows.ts";
import type { SqlTable } from "./sql_table.ts";

/** Returns the event with which an outbox holds a timer of `publish`. */
export type EncodeTimer = (timer: ScheduledMessage) => WaitingEvent;

/**
 * Returns a timer that has not entered its lane yet, and its withdrawals for the given names of a broker. One statement
 * reads both, so that it sees all or nothing of a transaction.
 */
export async function findTimerEntries(
  table: SqlTable,
  timer: EventName,
  { brokers, encode }: { readonly brokers: readonly string[]; readonly encode: EncodeTimer },
): Promise<readonly TimerEntry[]> {
  const selectSql = "SELECT position, topic, refused FROM muon_outbox WHERE";
  const rows = await table.read([
    [
      `${selectSql} id = $1 AND topic = $2 AND ${isTimerInNamespaceSql(table.namespace)}`,
      ...brokers.map((_, index) =>
        `${selectSql} ${table.sql.mark} = $${index + 5} AND topic = $3 AND id = $4`
      ),
    ].join(" UNION ALL "),
    ...[timer.id, timer.topic, WITHDRAWAL_TOPIC, withdrawalNameOf(timer).id],
    ...brokers.map((broker) => waitingMarkOf(broker)),
  ]);
  return rows.map((row) => {
    const [position, mark] = [String(row.position), String(row.refused)];
    if (row.topic === WITHDRAWAL_TOPIC) return { delete: () => table.deleteRow(position, mark) };
    return {
      async delete() {
        await table.recordTimerChange(timer);
        return await table.deleteRow(position, mark);
      },
      replace: (newTimer) => replaceRow(table, { position, mark }, encode(newTimer)),
    };
  });
}

/** Deletes the withdrawals for a broker. */
export async function deleteWithdrawals(table: SqlTable, broker: string): Promise<void> {
  const mark = waitingMarkOf(broker);
  const query = `SELECT position FROM muon_outbox WHERE ${table.sql.mark} = $1 AND topic = $2`;
  for (const row of await table.read([query, mark, WITHDRAWAL_TOPIC])) {
    await table.deleteRow(String(row.position), mark);
  }
}

async function replaceRow(
  table: SqlTable,
  old: Readonly<Record<"position" | "mark", string>>,
  event: WaitingEvent,
): Promise<boolean> {
  const { key, header, body, mark } = columnsOf(event);
  const values: unknown[] = [mark, header, old.mark, old.position];
  const keyAndBody = table.sql.setKeyAndBody({ key, body }, (value) => `$${values.push(value)}`);
  await table.recordTimerChange(event, event.at);
  const changedCount = await table.updatePage({
    set: `refused = $1, header = $2, ${keyAndBody}`,
    where: `${table.sql.mark} = $3 AND position = CAST($4 AS bigint)`,
    values,
  });
  return changedCount > 0;
}
