/**
 * The unique fields of the stores that use SQL. The database itself refuses a duplicate, whichever process writes.
 *
 * An index does not know the time, so an expired row keeps its value until the row is removed. A writer that needs
 * the value removes that row.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import type { Db, DbField, DbFilter, DbValue } from "./db.ts";
import { SharedWork } from "./drivers/rows.ts";
import { bucketOf, type KvOptions, type KvStep } from "./kv.ts";
import { fieldOf } from "./memory_search.ts";
import { duplicateError, notUniqueError, REPORTED } from "./unique.ts";

/** How often a write or a build is tried, if the duplicate that has stopped it is gone each time. */
const ATTEMPTS = 4;
/** Number of expired rows that one commit removes. */
const REMOVED = 256;

/** What keeps a field unique in a database. */
export interface Constraint extends DbField {
  /** Its name, which is in the database's error for a duplicate. */
  readonly name: string;
  /** Whether it covers all rows. It may refuse writes before that. */
  readonly complete: boolean;
}

/** What differs between databases. */
export interface Constraints {
  /** Returns the constraints of all tables. */
  list(): Promise<readonly Constraint[]>;
  /** Creates a constraint, unless it exists. If rows share a value, it returns `false` and leaves no constraint. */
  create(unique: DbField): Promise<boolean>;
  /** Removes a constraint. */
  drop(constraint: Constraint): Promise<void>;
  /** Whether a constraint may have caused the error of a write. */
  isViolation(error: unknown): boolean;
  /** Returns one key for each value that several rows have. */
  repeated(unique: DbField, limit: number): Promise<readonly string[]>;
  /** Returns the keys of expired rows that still have their values. */
  expired(filter: DbFilter, limit: number): Promise<readonly string[]>;
}

/** The operations of a store. Its `commit` rejects with the database's own error. */
type Rows = Pick<Db, "get" | "find" | "commit">;

/** Implements the unique fields of a {@link Db}. */
export class SqlUnique {
  readonly #constraints: Constraints;
  readonly #rows: Rows;
  readonly #adding = new SharedWork<void>();

  constructor(constraints: Constraints, rows: Rows) {
    this.#constraints = constraints;
    this.#rows = rows;
  }

  /** As {@link Db.commit}. */
  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.#rows.commit(steps, options);
      } catch (error) {
        if (!this.#constraints.isViolation(error)) throw error;
        const all = await this.#constraints.list();
        const violated = all.find(({ name }) => messageOf(error).includes(name));
        if (violated === undefined) throw error;
        // The database's error is not kept as the cause, because it may quote the value.
        if (attempt === ATTEMPTS || await this.#isTaken(violated, steps)) throw duplicateError(violated);
        for (const unique of all) await this.#removeExpired(sameValues(unique, steps));
      }
    }
  }

  /** As {@link Db.addUnique}. */
  add(unique: DbField): Promise<void> {
    return this.#adding.run(`${unique.table}/${unique.field}`, () => this.#add(unique));
  }

  /** As {@link Db.listUnique}. */
  async list(): Promise<DbField[]> {
    const all = await this.#constraints.list();
    return all.filter(({ complete }) => complete).map(({ table, field }) => ({ table, field }));
  }

  /** As {@link Db.dropUnique}. */
  async drop(unique: DbField): Promise<boolean> {
    const constraint = await this.#constraintOf(unique);
    if (constraint !== undefined) await this.#constraints.drop(constraint);
    return constraint !== undefined;
  }

  async #add(unique: DbField): Promise<void> {
    const { table, field } = unique;
    if ((await this.#constraintOf(unique))?.complete) return;
    for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
      await this.#removeExpired({ table, where: [] });
      const groups = await this.#duplicates(unique);
      if (groups.length > 0) throw notUniqueError(unique, groups);
      if (await this.#constraints.create(unique)) return;
    }
    throw new MuonError(
      "unavailable",
      `The field ${field} of the table ${table} is not unique yet, because other processes keep writing duplicates`,
      { id: "muon.db" },
    );
  }

  async #constraintOf({ table, field }: DbField): Promise<Constraint | undefined> {
    return (await this.#constraints.list()).find((one) => one.table === table && one.field === field);
  }

  /** Returns a few more keys than an error reports, so that the error can say that there are more. */
  async #duplicates({ table, field }: DbField): Promise<string[][]> {
    const groups: string[][] = [];
    for (const key of await this.#constraints.repeated({ table, field }, REPORTED.values + 1)) {
      const row = await this.#rows.get(key);
      const filter = sameValues({ table, field }, row === undefined ? [] : [row]);
      const rows = await this.#rows.find({ ...filter, limit: REPORTED.keys + 1 });
      if (rows.length > 1) groups.push(rows.map(({ key }) => key));
    }
    return groups;
  }

  /** Whether a row that is alive, and that the steps do not write, has one of their values. */
  async #isTaken(unique: DbField, steps: readonly KvStep[]): Promise<boolean> {
    const rows = await this.#rows.find({ ...sameValues(unique, steps), limit: steps.length });
    return rows.some((row) => steps.every(({ key }) => key !== row.key));
  }

  async #removeExpired(filter: DbFilter): Promise<void> {
    if (filter.where.some((condition) => "in" in condition && condition.in.length === 0)) return;
    for (let isFull = true; isFull;) {
      const keys = await this.#constraints.expired(filter, REMOVED);
      // The revision 0 protects a row that was written again meanwhile.
      if (keys.length > 0) await this.#rows.commit(keys.map((key) => ({ key, value: null, revision: 0 })));
      isFull = keys.length === REMOVED;
    }
  }
}

/** Returns the filter for the rows that have the same value in a field as one of some steps. */
function sameValues({ table, field }: DbField, steps: readonly KvStep[]): DbFilter {
  const values = steps.map(({ key, value }): DbValue =>
    value && bucketOf(key) === table ? fieldOf({ value }, field) : null
  );
  return { table, where: [{ field, in: values.filter((value) => value !== null) }] };
}
