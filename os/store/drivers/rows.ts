/**
 * Helpers for the stores that put each table into its own table or index on the server, and write one row at a time.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { missingAbilityError } from "../abilities.ts";
import { bucketOf, type KvStep } from "../kv.ts";
import { isKey, isName } from "../names.ts";

/** The location of an entry: its table, and its key within that table. */
export interface RowLocation {
  /** The name of the table, or `""` for a key that has no table. */
  readonly table: string;
  /** The key within the table. */
  readonly id: string;
}

/** @throws {MuonError} `invalid_argument`, if the key is not a valid key of a bucket or a table. */
export function rowLocationOf(key: string): RowLocation {
  const table = bucketOf(key);
  const id = key.slice(tablePrefixOf(table).length);
  if (isKey(id) && (table === "" || isName(table))) return { table, id };
  const message = "A key must be TABLE/KEY, where KEY has 1 to 512 bytes and no control characters";
  throw new MuonError("invalid_argument", message, { id: "muon.db", notProcessed: true });
}

/** Returns the prefix that all keys of a table have. */
export function tablePrefixOf(table: string): string {
  return table === "" ? "" : `${table}/`;
}

/** Returns the tables that may have keys with a prefix. */
export async function tablesForPrefix(
  prefix: string,
  listTables: () => Promise<readonly string[]>,
): Promise<string[]> {
  const table = bucketOf(prefix);
  if (table !== "") return isName(table) ? [table] : [];
  return (await listTables()).filter((name) => name === "" || name.startsWith(prefix));
}

/** @throws {MuonError} `unimplemented`, if a commit has several steps. */
export function onlyStep(store: string, steps: readonly KvStep[]): KvStep | undefined {
  if (steps.length > 1) throw missingAbilityError(store, "steps");
  return steps[0];
}

/** Runs a function for each item, 16 items at a time. After a failure, it starts no further group. */
export async function forEachInGroups<T>(
  items: readonly T[],
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  for (let start = 0; start < items.length; start += 16) {
    await Promise.all(items.slice(start, start + 16).map(work));
  }
}

/** Lets concurrent callers share one running operation. */
export class SingleFlight<T> {
  readonly #pendingResultsByName = new Map<string, Promise<T>>();

  /** Returns the result of the running operation with this name, or starts the operation if none is running. */
  run(name: string, work: () => Promise<T>): Promise<T> {
    const pendingResult = this.#pendingResultsByName.get(name) ??
      work().finally(() => this.#pendingResultsByName.delete(name));
    this.#pendingResultsByName.set(name, pendingResult);
    return pendingResult;
  }

  /** Returns the promise of the running operation with this name, if there is one. */
  running(name: string): Promise<T> | undefined {
    return this.#pendingResultsByName.get(name);
  }
}

/**
 * Lets callers share an operation, but only one that starts after their call. Its result is then as fresh as if each
 * caller had run it.
 */
export class FreshSingleFlight<T> {
  readonly #singleFlight = new SingleFlight<T>();

  /** Starts the operation with this name. If one is already running, first waits for it to end. */
  async run(name: string, work: () => Promise<T>): Promise<T> {
    await this.#singleFlight.running(name)?.catch(() => {});
    return await this.#singleFlight.run(name, work);
  }
}

/** The indexes that this process has requested. They are remembered so that a table that was dropped gets them again. */
export class DeclaredIndexFields {
  readonly #fields = new Map<string, readonly string[]>();

  /** Returns the indexed fields of a table. */
  of(table: string): readonly string[] {
    return this.#fields.get(table) ?? [];
  }

  /** Records that a field of a table has an index. */
  add(table: string, field: string): void {
    if (!this.of(table).includes(field)) this.#fields.set(table, [...this.of(table), field]);
  }
}
