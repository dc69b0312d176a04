/**
 * Enforces a unique field in the store `memory`.
 *
 * @module
 */

import type { DbField, DbValue } from "../db.ts";
import { bucketOf, type KvEntry, type KvStep } from "../kv.ts";
import { fieldValueOf } from "./memory_search.ts";
import { duplicateError, notUniqueError } from "./unique.ts";

/** The index of one unique field: it maps each value to the row that has it. */
export class MemoryUniqueIndex implements DbField {
  readonly table: string;
  readonly field: string;
  readonly #keysByValue = new Map<DbValue, string>();

  /** @throws {MuonError} `failed_precondition`, if rows share a value. */
  constructor({ table, field }: DbField, rows: readonly KvEntry[]) {
    this.table = table;
    this.field = field;
    const byValue = Map.groupBy(rows, (row) => this.#valueOf(row));
    byValue.delete(null);
    const duplicateGroups = [...byValue.values()].filter((group) => group.length > 1);
    if (duplicateGroups.length > 0) {
      throw notUniqueError(
        this,
        duplicateGroups.map((group) => group.map(({ key }) => key)),
      );
    }
    for (const row of rows) this.add(row);
  }

  /**
   * Checks that the steps of a commit create no duplicate. It checks them in order, as a database does.
   *
   * @throws {MuonError} `already_exists`, if a step gives a row the value of another row.
   */
  check(steps: readonly KvStep[], isAlive: (key: string) => boolean): void {
    const writtenValues = new Map<string, DbValue>();
    const newHolders = new Map<DbValue, string>();
    for (const step of steps.filter(({ value }) => value !== undefined)) {
      const value = this.#valueOf(step);
      writtenValues.set(step.key, value);
      if (value === null) continue;
      const holderKey = newHolders.get(value) ?? this.#keysByValue.get(value) ?? step.key;
      const stillHoldsValue = writtenValues.has(holderKey)
        ? writtenValues.get(holderKey) === value
        : isAlive(holderKey);
      if (holderKey !== step.key && stillHoldsValue) throw duplicateError(this);
      newHolders.set(value, step.key);
    }
  }

  /** Records the value of an entry that was written. */
  add(entry: KvEntry): void {
    const value = this.#valueOf(entry);
    if (value !== null) this.#keysByValue.set(value, entry.key);
  }

  /** Frees the value of an entry, unless another row has taken it, which can happen after the entry has expired. */
  remove(entry: KvEntry): void {
    const value = this.#valueOf(entry);
    if (this.#keysByValue.get(value) === entry.key) this.#keysByValue.delete(value);
  }

  #valueOf({ key, value }: KvStep): DbValue {
    return value && bucketOf(key) === this.table ? fieldValueOf({ value }, this.field) : null;
  }
}
