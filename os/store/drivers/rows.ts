/**
 * What the stores share that keep each table in a table or index of the server, and write one row at a time.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { cannot } from "../abilities.ts";
import { bucketOf, type KvStep } from "../kv.ts";
import { isKey, isName } from "../names.ts";

/** Where an entry is. */
export interface Place {
  /** Its table; `""` for a key without one. */
  readonly table: string;
  /** Its key in the table. */
  readonly id: string;
}

/** @throws {MuonError} `invalid_argument`, if the key is none that a bucket or a table can have. */
export function placeOf(key: string): Place {
  const table = bucketOf(key);
  const id = key.slice(prefixOf(table).length);
  if (isKey(id) && (table === "" || isName(table))) return { table, id };
  const message = "A key must be TABLE/KEY, where KEY has 1 to 512 bytes and no control characters";
  throw new MuonError("invalid_argument", message, { id: "muon.db", notProcessed: true });
}

/** Returns what all keys of a table begin with. */
export function prefixOf(table: string): string {
  return table === "" ? "" : `${table}/`;
}

/** Returns the tables that may have keys with a prefix. */
export async function tablesWith(prefix: string, all: () => Promise<readonly string[]>): Promise<string[]> {
  const table = bucketOf(prefix);
  if (table !== "") return isName(table) ? [table] : [];
  return (await all()).filter((one) => one === "" || one.startsWith(prefix));
}

/** @throws {MuonError} `unimplemented`, if a commit has several steps. */
export function onlyStep(store: string, steps: readonly KvStep[]): KvStep | undefined {
  if (steps.length > 1) throw cannot(store, "steps");
  return steps[0];
}

/** Runs work for each item, a few at a time. After a failure, it begins no more. */
export async function inGroups<T>(items: readonly T[], work: (item: T) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < items.length; at += 16) await Promise.all(items.slice(at, at + 16).map(work));
}

/** Lets callers share work that is under way. */
export class SharedWork<T> {
  readonly #running = new Map<string, Promise<T>>();

  /** Returns the result of the running work of this name, or starts it. */
  run(name: string, work: () => Promise<T>): Promise<T> {
    const running = this.#running.get(name) ?? work().finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  /** Returns the running work of this name. */
  running(name: string): Promise<T> | undefined {
    return this.#running.get(name);
  }
}

/** Lets callers share work, but only work that begins after they have asked: its result is as fresh as their own. */
export class FreshWork<T> {
  readonly #shared = new SharedWork<T>();

  /** Starts the work of this name now, or when the running one has ended. */
  async run(name: string, work: () => Promise<T>): Promise<T> {
    await this.#shared.running(name)?.catch(() => {});
    return await this.#shared.run(name, work);
  }
}

/** The indexes that this process has asked for, so that a table that was dropped gets them again. */
export class Declared {
  readonly #fields = new Map<string, readonly string[]>();

  /** Returns the fields of a table. */
  of(table: string): readonly string[] {
    return this.#fields.get(table) ?? [];
  }

  /** Remembers a field. */
  add(table: string, field: string): void {
    if (!this.of(table).includes(field)) this.#fields.set(table, [...this.of(table), field]);
  }
}
