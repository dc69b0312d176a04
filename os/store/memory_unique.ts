/**
 * A unique field of the store `memory`.
 *
 * @module
 */

import type { DbField, DbValue } from "./db.ts";
import { bucketOf, type KvEntry, type KvStep } from "./kv.ts";
import { fieldOf } from "./memory_search.ts";
import { duplicateError, notUniqueError } from "./unique.ts";

/** Knows which row has each value of a field. */
export class MemoryUnique implements DbField {
  readonly table: string;
  readonly field: string;
  readonly #keys = new Map<DbValue, string>();

  /** @throws {MuonError} `failed_precondition`, if rows share a value. */
  constructor({ table, field }: DbField, rows: readonly KvEntry[]) {
    this.table = table;
    this.field = field;
    const byValue = Map.groupBy(rows, (row) => this.#valueOf(row));
    byValue.delete(null);
    const groups = [...byValue.values()].filter((group) => group.length > 1);
    if (groups.length > 0) throw notUniqueError(this, groups.map((group) => group.map(({ key }) => key)));
    for (const row of rows) this.add(row);
  }

  /**
   * Checks the steps of a commit one after the other, as a database does.
   *
   * @throws {MuonError} `already_exists`.
   */
  check(steps: readonly KvStep[], isAlive: (key: string) => boolean): void {
    const written = new Map<string, DbValue>();
    const taken = new Map<DbValue, string>();
    for (const step of steps.filter(({ value }) => value !== undefined)) {
      const value = this.#valueOf(step);
      written.set(step.key, value);
      if (value === null) continue;
      const holder = taken.get(value) ?? this.#keys.get(value) ?? step.key;
      const holds = written.has(holder) ? written.get(holder) === value : isAlive(holder);
      if (holder !== step.key && holds) throw duplicateError(this);
      taken.set(value, step.key);
    }
  }

  /** Takes note of an entry that was written. */
  add(entry: KvEntry): void {
    const value = this.#valueOf(entry);
    if (value !== null) this.#keys.set(value, entry.key);
  }

  /** Frees the value of an entry. If the entry has expired, another row may have the value already. */
  remove(entry: KvEntry): void {
    const value = this.#valueOf(entry);
    if (this.#keys.get(value) === entry.key) this.#keys.delete(value);
  }

  #valueOf({ key, value }: KvStep): DbValue {
    return value && bucketOf(key) === this.table ? fieldOf({ value }, this.field) : null;
  }
}
