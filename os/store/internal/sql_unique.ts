/**
 * Implements unique fields for the stores that use SQL. The database itself refuses a duplicate, whichever process
 * writes.
 *
 * An index ignores expiry times, so an expired row keeps its value until the row is removed. A writer that needs the
 * value removes that row.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { Db, DbField, DbFilter, DbValue } from "../db.ts";
import { SingleFlight } from "../drivers/rows.ts";
import { bucketOf, type KvOptions, type KvStep } from "../kv.ts";
import { fieldValueOf } from "./memory_search.ts";
import { duplicateError, notUniqueError, REPORTED_DUPLICATES } from "./unique.ts";

/**
 * The maximum number of attempts of a write or of creating a constraint, if the duplicate that stopped it has
 * disappeared each time.
 */
const MAX_ATTEMPTS = 4;
/** The maximum number of expired rows that one commit removes. */
const EXPIRED_ROWS_PER_COMMIT = 256;

/** A database constraint that keeps a field unique. */
export interface UniqueConstraint extends DbField {
  /** The name of the constraint, which appears in the database's error for a duplicate. */
  readonly name: string;
  /** Whether the constraint covers all rows yet. It may refuse writes before that. */
  readonly complete: boolean;
}

/** The operations on unique constraints, which differ between databases. */
export interface UniqueConstraints {
  /** Returns the constraints of all tables. */
  list(): Promise<readonly UniqueConstraint[]>;
  /** Creates a constraint, unless it exists. If rows share a value, it returns `false` and leaves no constraint behind. */
  create(unique: DbField): Promise<boolean>;
  /** Removes a constraint. */
  drop(constraint: UniqueConstraint): Promise<void>;
  /** Whether a constraint may have caused the error of a write. */
  isViolation(error: unknown): boolean;
  /** Returns one row's key for each value that several rows share. */
  repeated(unique: DbField, limit: number): Promise<readonly string[]>;
  /** Returns the keys of expired rows that match a filter and have not been removed yet. */
  expired(filter: DbFilter, limit: number): Promise<readonly string[]>;
}

/** The operations of the underlying store. Its `commit` rejects with the database's own error. */
type RowStore = Pick<Db, "get" | "find" | "commit">;

/** The members that the stores on SQL databases have in common. */
export abstract class SqlStore {
  readonly queryOptions = ["has", "offset"] as const;
  readonly hasCompoundIndexes = true;
  protected abstract readonly uniqueFields: SqlUniqueFields;

  addUnique(unique: DbField): Promise<void> {
    return this.uniqueFields.add(unique);
  }

  listUnique(): Promise<DbField[]> {
    return this.uniqueFields.list();
  }

  dropUnique(unique: DbField): Promise<boolean> {
    return this.uniqueFields.drop(unique);
  }
}

/** Implements the unique fields of a {@link Db}. */
export class SqlUniqueFields {
  readonly #constraints: UniqueConstraints;
  readonly #rows: RowStore;
  readonly #pendingAdds = new SingleFlight<void>();

  constructor(constraints: UniqueConstraints, rows: RowStore) {
    this.#constraints = constraints;
    this.#rows = rows;
  }

  /** Implements {@link Db.commit}, and converts a constraint violation to muon's error for a duplicate. */
  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.#rows.commit(steps, options);
      } catch (error) {
        if (!this.#constraints.isViolation(error)) throw error;
        const allConstraints = await this.#constraints.list();
        const violatedConstraint = allConstraints.find(({ name }) => messageOf(error).includes(name));
        if (violatedConstraint === undefined) throw error;
        // Do not attach the database's error as the cause, because it may quote the value.
        if (attempt === MAX_ATTEMPTS || await this.#isTaken(violatedConstraint, steps)) {
          throw duplicateError(violatedConstraint);
        }
        for (const unique of allConstraints) await this.#removeExpired(sameValueFilterOf(unique, steps));
      }
    }
  }

  /** Implements {@link Db.addUnique}. */
  add(unique: DbField): Promise<void> {
    return this.#pendingAdds.run(`${unique.table}/${unique.field}`, () => this.#add(unique));
  }

  /** Implements {@link Db.listUnique}. */
  async list(): Promise<DbField[]> {
    const allConstraints = await this.#constraints.list();
    return allConstraints.filter(({ complete }) => complete).map(({ table, field }) => ({ table, field }));
  }

  /** Implements {@link Db.dropUnique}. */
  async drop(unique: DbField): Promise<boolean> {
    const constraint = await this.#constraintOf(unique);
    if (constraint !== undefined) await this.#constraints.drop(constraint);
    return constraint !== undefined;
  }

  async #add(unique: DbField): Promise<void> {
    const { table, field } = unique;
    if ((await this.#constraintOf(unique))?.complete) return;
    for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt++) {
      await this.#removeExpired({ table, where: [] });
      const duplicateGroups = await this.#findDuplicates(unique);
      if (duplicateGroups.length > 0) throw notUniqueError(unique, duplicateGroups);
      if (await this.#constraints.create(unique)) return;
    }
    throw new MuonError(
      "unavailable",
      `The field ${field} of the table ${table} is not unique yet, because other processes keep writing duplicates`,
      { id: "muon.db" },
    );
  }

  async #constraintOf({ table, field }: DbField): Promise<UniqueConstraint | undefined> {
    return (await this.#constraints.list()).find((constraint) =>
      constraint.table === table && constraint.field === field
    );
  }

  /**
   * Returns the keys of the rows that share a value, in groups. It reads a few more than an error reports, so that the
   * error can say that there are more.
   */
  async #findDuplicates({ table, field }: DbField): Promise<string[][]> {
    const duplicateGroups: string[][] = [];
    for (const key of await this.#constraints.repeated({ table, field }, REPORTED_DUPLICATES.values + 1)) {
      const row = await this.#rows.get(key);
      const filter = sameValueFilterOf({ table, field }, row === undefined ? [] : [row]);
      const rows = await this.#rows.find({ ...filter, limit: REPORTED_DUPLICATES.keys + 1 });
      if (rows.length > 1) duplicateGroups.push(rows.map(({ key }) => key));
    }
    return duplicateGroups;
  }

  /** Whether an unexpired row that the steps do not write has one of the values that they write. */
  async #isTaken(unique: DbField, steps: readonly KvStep[]): Promise<boolean> {
    const rows = await this.#rows.find({ ...sameValueFilterOf(unique, steps), limit: steps.length });
    return rows.some((row) => steps.every(({ key }) => key !== row.key));
  }

  async #removeExpired(filter: DbFilter): Promise<void> {
    if (filter.where.some((condition) => "in" in condition && condition.in.length === 0)) return;
    for (let mayHaveMore = true; mayHaveMore;) {
      const keys = await this.#constraints.expired(filter, EXPIRED_ROWS_PER_COMMIT);
      // Delete on the condition of revision 0, which protects a row that was written again meanwhile.
      if (keys.length > 0) {
        await this.#rows.commit(keys.map((key): KvStep => ({ key, value: null, revision: 0 })));
      }
      mayHaveMore = keys.length === EXPIRED_ROWS_PER_COMMIT;
    }
  }
}

/** Returns the filter for the rows that have the same value in a field as any of the steps. */
function sameValueFilterOf({ table, field }: DbField, steps: readonly KvStep[]): DbFilter {
  const values = steps.map(({ key, value }): DbValue =>
    value && bucketOf(key) === table ? fieldValueOf({ value }, field) : null
  );
  return { table, where: [{ field, in: values.filter((value) => value !== null) }] };
}
