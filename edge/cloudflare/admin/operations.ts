/**
 * The operations that a Durable Object offers to the administrator of its Worker. Most of them also work during a
 * restore.
 *
 * @module
 */

import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import type { KvDumped, KvStep } from "../../../os/store/kv.ts";
import { type DurableObjectOperations, failureFieldsOf } from "../internal/object_client.ts";
import type { DurableObjectInternals } from "../internal/durable_object.ts";
import { ADMIN_PAGE_SIZE, readSnapshot, type SnapshotRequest, type SnapshotResponse } from "./snapshot.ts";

/** The result of one commit in a batch. */
export interface CommitOutcome {
  /** The revision that the commit returned. */
  readonly revision?: number | undefined;
  /** The error, if the commit failed. */
  readonly failure?: Pick<MuonError, "status" | "detail" | "id" | "details">;
}

/** One page of a store's dump. */
export interface DumpPage {
  /** The entries of this page. */
  readonly entries: readonly KvDumped[];
  /** Whether more pages may follow. */
  readonly more: boolean;
}

/** The ordinary operations of a store, plus those for backing up, copying and restoring its entries. */
export interface AdminOperations extends Omit<DurableObjectOperations, "wake" | "resend"> {
  /** Performs several commits in order. Each commit succeeds or fails independently of the others. */
  commitEach(commits: readonly (readonly KvStep[])[]): Promise<readonly CommitOutcome[]>;
  /** Returns a page of the entries after a key, each with its remaining time to live. */
  dump(after: string): DumpPage;
  /** Returns a page as `dump` does, together with the changes to the entries of earlier pages. */
  snapshot(request: SnapshotRequest): SnapshotResponse;
  /** Performs the named operation, but fails if a restore is unfinished and the store is therefore incomplete. */
  ifWhole(request: { readonly operation: string; readonly input: unknown }): unknown;
  /** Returns the id of the unfinished restore, if there is one. */
  restoring(): string | undefined;
  /** Closes the store to services and suspends its alarms, until the restore with this id ends. */
  beginRestore(id: string): void;
  /** Opens the store again. Fails with `aborted` if another restore has begun meanwhile. */
  endRestore(id: string): void;
}

/** A client function that performs an admin operation in a Durable Object. */
export type ObjectAdminClient = <K extends keyof AdminOperations>(
  operation: K,
  input: Parameters<AdminOperations[K]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<AdminOperations[K]>>>;

/** Creates the admin operations of one Durable Object. */
export function createAdminOperations(
  { operations, sql, wake, log }: DurableObjectInternals,
): AdminOperations {
  const { wake: _wake, resend: _resend, ...storeOperations } = operations;
  const checkNoUnfinishedRestore = (): void => {
    if (sql.restoring === undefined) return;
    throw ownError(
      "failed_precondition",
      "The store has only a part of its entries, because a restore has not ended",
    );
  };
  const checkAndLogPageRead = (after: string): void => {
    checkNoUnfinishedRestore();
    if (after === "") log.info("a backup or a copy reads the store");
  };
  const allOperations: AdminOperations = {
    ...storeOperations,
    ifWhole({ operation, input }) {
      checkNoUnfinishedRestore();
      if (Object.hasOwn(allOperations, operation)) return Reflect.get(allOperations, operation)(input);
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
          outcomes.push({ failure: failureFieldsOf(error) });
        }
      }
      return outcomes;
    },
    snapshot(request) {
      checkAndLogPageRead(request.after);
      return readSnapshot(sql, request);
    },
    dump(after) {
      checkAndLogPageRead(after);
      return sql.list({ prefix: "", after, limit: ADMIN_PAGE_SIZE }, { withTtl: true });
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
  return allOperations;
}
