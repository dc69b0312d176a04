/**
 * What a Durable Object does for the owner of its Worker. Most of these operations also work during a restore.
 *
 * @module
 */

import type { MuonError } from "../../../runtime/model/errors.ts";
import { ownError } from "../../../runtime/model/own_errors.ts";
import type { KvDumped, KvStep } from "../../store/kv.ts";
import { failureOf, type Operations } from "../link.ts";
import type { ObjectParts } from "../object.ts";
import { PAGE, readSnapshot, type SnapshotRequest, type SnapshotResponse } from "./snapshot.ts";

/** The result of one commit in a batch. */
export interface CommitOutcome {
  /** What the commit has returned. */
  readonly revision?: number | undefined;
  /** Why it has failed. */
  readonly failure?: Pick<MuonError, "status" | "detail" | "id" | "details">;
}

/** A part of a dump. */
export interface DumpPage {
  /** The entries. */
  readonly entries: readonly KvDumped[];
  /** Whether more may follow. */
  readonly more: boolean;
  /** The last revision of the store. */
  readonly revision: number;
}

/** The operations of a store, and those for moving its entries. */
export interface AdminOperations extends Omit<Operations, "wake" | "resend"> {
  /** Performs commits one after the other. Each succeeds or fails alone. */
  commitEach(commits: readonly (readonly KvStep[])[]): Promise<readonly CommitOutcome[]>;
  /** Returns the entries after a key, with the time that they have left. */
  dump(after: string): DumpPage;
  /** As `dump`, with the changes of the earlier pages. */
  snapshot(request: SnapshotRequest): SnapshotResponse;
  /** Performs another of these operations, unless a restore has not ended. */
  ifWhole(request: { readonly operation: string; readonly input: unknown }): unknown;
  /** See `LiveStore`. */
  restoring(): string | undefined;
  /** See `LiveStore`. */
  beginRestore(id: string): void;
  /** See `LiveStore`. */
  endRestore(id: string): void;
}

/** Performs one of these operations in an object. */
export type AdminLink = <K extends keyof AdminOperations>(
  operation: K,
  input: Parameters<AdminOperations[K]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<AdminOperations[K]>>>;

/** Returns the operations of one object. */
export function adminOperations({ operations, sql, wake, log }: ObjectParts): AdminOperations {
  const { wake: _wake, resend: _resend, ...ofStore } = operations;
  const mustBeWhole = (): void => {
    if (sql.restoring === undefined) return;
    throw ownError(
      "failed_precondition",
      "The store has only a part of its entries, because a restore has not ended",
    );
  };
  const beforePage = (after: string): void => {
    mustBeWhole();
    if (after === "") log.info("a backup or a copy reads the store");
  };
  const all: AdminOperations = {
    ...ofStore,
    ifWhole({ operation, input }) {
      mustBeWhole();
      if (Object.hasOwn(all, operation)) return Reflect.get(all, operation)(input);
      throw ownError(
        "unimplemented",
        `The Durable Object has no operation "${operation}": update its Worker`,
      );
    },
    async commitEach(commits) {
      const outcomes: CommitOutcome[] = [];
      for (const steps of commits) {
        try {
          outcomes.push({ revision: await operations.commit(steps) });
        } catch (error) {
          outcomes.push({ failure: failureOf(error) });
        }
      }
      return outcomes;
    },
    snapshot(request) {
      beforePage(request.after);
      return readSnapshot(sql, request);
    },
    dump(after) {
      beforePage(after);
      return { ...sql.list({ prefix: "", after, limit: PAGE }, { withTtl: true }), revision: sql.revision() };
    },
    restoring: () => sql.restoring,
    beginRestore(id) {
      sql.restoring = id;
      log.warn("a restore has begun, and the store is closed until its end");
    },
    endRestore(id) {
      if (sql.restoring !== id) {
        throw ownError(
          "aborted",
          "Another restore has written to the store meanwhile: repeat one with --replace",
        );
      }
      sql.restoring = undefined;
      log.info("a restore has ended, and the store is open");
      wake();
    },
  };
  return all;
}
