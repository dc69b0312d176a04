/**
 * Retries the failed requests of `muon store`. A request may have taken effect although its response was lost. Most
 * operations return the same result when they are repeated. For the others, this module works out what the first
 * attempt returned.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { WorkerConnection } from "../remote/connection.ts";
import { hasAt } from "../../../runtime/base/util/bytes.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import type { CommitOutcome, ObjectAdminClient } from "./operations.ts";

/**
 * Wraps a client so that it retries failed requests. The signal `closed` aborts the requests that have no signal of
 * their own.
 */
export function withRetriedRequests(
  client: ObjectAdminClient,
  worker: WorkerConnection,
  closed: AbortSignal,
): ObjectAdminClient {
  return (operation, input, signal = closed) =>
    worker.repeating(async (isRepeat): Promise<never> => {
      const pendingResult = client(operation, input, signal);
      if (!isRepeat) return await pendingResult as never;
      switch (operation) {
        case "commitEach": {
          const outcomes = await pendingResult as readonly CommitOutcome[];
          const verifiedOutcomes: CommitOutcome[] = [];
          for (const [index, steps] of (input as readonly KvStep[][]).entries()) {
            const { revision, failure } = outcomes[index]!;
            verifiedOutcomes.push(
              failure
                ? { failure }
                : { revision: revision ?? await revisionIfApplied(steps, client, signal) },
            );
          }
          return verifiedOutcomes as never;
        }
        case "endRestore":
          return await pendingResult.catch(async (error) => {
            const isOtherError = !(error instanceof MuonError && error.status === "aborted");
            if (isOtherError || await client("restoring", undefined, signal) !== undefined) throw error;
          }) as never;
        case "dropUnique":
          await pendingResult;
          return true as never;
        default:
          return await pendingResult as never;
      }
    }, signal);
}

/**
 * Checks whether an earlier attempt has already applied a commit, which would explain why the conditions of the retry
 * failed. Returns a revision if the store contains everything that the commit writes, and otherwise `undefined`. The
 * revision is 0 if the commit only deletes.
 */
async function revisionIfApplied(
  steps: readonly KvStep[],
  client: ObjectAdminClient,
  signal: AbortSignal,
): Promise<number | undefined> {
  let revision = 0;
  for (
    const [key, value] of new Map(
      steps.flatMap(({ key, value }) => value === undefined ? [] : [[key, value]]),
    )
  ) {
    const entry = await client("get", key, signal);
    const isWritten = value === null
      ? entry === undefined
      : entry?.value.length === value.length && hasAt(entry.value, 0, value, value.length);
    if (!isWritten) return undefined;
    revision = entry?.revision ?? revision;
  }
  return revision;
}
