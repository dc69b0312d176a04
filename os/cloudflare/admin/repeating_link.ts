/**
 * Repeats the failed requests of `muon store`. A request may have taken effect although its response was lost. Most
 * operations then have the same result again, and this module finds the result of the others.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import type { WorkerConnection } from "../../../runtime/service/worker/connection.ts";
import { hasAt } from "../../../runtime/util/bytes.ts";
import type { KvStep } from "../../store/kv.ts";
import type { AdminLink, CommitOutcome } from "./operations.ts";

/** Returns a link that repeats the requests of another. `closed` ends the requests that have no signal. */
export function repeatingLink(link: AdminLink, worker: WorkerConnection, closed: AbortSignal): AdminLink {
  return (operation, input, signal = closed) =>
    worker.repeating(async (isRepeat): Promise<never> => {
      const sending = link(operation, input, signal);
      if (!isRepeat) return await sending as never;
      switch (operation) {
        case "commitEach": {
          const outcomes = await sending as readonly CommitOutcome[];
          const checked: CommitOutcome[] = [];
          for (const [at, steps] of (input as readonly KvStep[][]).entries()) {
            const { revision, failure } = outcomes[at]!;
            checked.push(
              failure ? { failure } : { revision: revision ?? await revisionOf(steps, link, signal) },
            );
          }
          return checked as never;
        }
        case "endRestore":
          return await sending.catch(async (error) => {
            const isOther = !(error instanceof MuonError && error.status === "aborted");
            if (isOther || await link("restoring", undefined, signal) !== undefined) throw error;
          }) as never;
        case "dropUnique":
          await sending;
          return true as never;
        default:
          return await sending as never;
      }
    }, signal);
}

/**
 * The conditions of a commit fail if it has been performed before. Returns a revision if the store has all that the commit
 * writes. That is 0 if the commit only deletes.
 */
async function revisionOf(
  steps: readonly KvStep[],
  link: AdminLink,
  signal: AbortSignal,
): Promise<number | undefined> {
  let revision = 0;
  for (
    const [key, value] of new Map(
      steps.flatMap(({ key, value }) => value === undefined ? [] : [[key, value]]),
    )
  ) {
    const entry = await link("get", key, signal);
    const isWritten = value === null
      ? entry === undefined
      : entry?.value.length === value.length && hasAt(entry.value, 0, value, value.length);
    if (!isWritten) return undefined;
    revision = entry?.revision ?? revision;
  }
  return revision;
}
