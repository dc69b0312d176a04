/**
 * Finds the run that an operator names. Each account may have a run with the same id.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { readStarterAccount } from "../internal/accounts.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { RunRecord, StoredRunRecord } from "../store/run_record.ts";
import { isAccountScopedId, publicId, storedId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";
import type { RunAccount } from "./messages.ts";
import { findRuns } from "./search.ts";

/** The maximum number of accounts that an error message lists. */
const MAX_LISTED_ACCOUNTS = 10;
/**
 * The maximum number of run records that are scanned to find the accounts that have a run with a given id. Ids may
 * contain `@`, so unrelated runs can lie between the matching records.
 */
const MAX_SCANNED_RUNS = 2_000;

/** Returns the account fields of a run, for lists and details. */
export function accountFieldsOf(
  { id, runRecord: { account } }: { readonly id: string; readonly runRecord: Pick<RunRecord, "account"> },
): RunAccount {
  return { ...account !== undefined && { account }, ...isAccountScopedId(id) && { isOwned: true } };
}

/**
 * Returns the id under which a run is stored. If no account is given, a run that belongs to no account is preferred,
 * because there is no other way to address that run.
 *
 * @throws {MuonError} `not_found` if the account has no such run, or `invalid_argument` if several accounts have a run
 *   with the id.
 */
export async function resolveStoredRunId(
  runs: RunStore,
  id: string,
  account: string | undefined,
): Promise<string> {
  const isMatch = async (stored: StoredRunRecord | undefined): Promise<boolean> =>
    stored !== undefined && !stored.runRecord.deleting &&
    (account === undefined || await readStarterAccount(runs, stored) === account);
  if (account !== undefined && !isAccountScopedId(id)) {
    const idWithAccount = storedId(id, account);
    if (await isMatch(await runs.read(idWithAccount))) return idWithAccount;
  }
  if (await isMatch(await runs.read(id))) return id;
  if (account !== undefined) {
    throw new MuonError("not_found", `The account "${account}" has no run "${publicId(id)}"`, {
      id: WORKFLOW_ERROR_ID,
    });
  }
  const { found, next } = await findRuns(runs, {
    area: "run",
    prefix: `${id}@`,
    limit: MAX_LISTED_ACCOUNTS,
    maxScanned: MAX_SCANNED_RUNS,
    keep: (stored) => publicId(stored.id) === id,
  });
  // Return the id unchanged: the operator's action will report that the run does not exist.
  if (found.length === 0) return id;
  if (found.length === 1 && next === undefined) return found[0]!.id;
  const accountsText = found.map(({ runRecord }) => JSON.stringify(runRecord.account)).sort().join(
    ", ",
  );
  const moreText = next === undefined ? "" : ", and maybe others";
  throw new MuonError(
    "invalid_argument",
    `Name an account. These have a run "${id}": ${accountsText}${moreText}`,
    {
      id: WORKFLOW_ERROR_ID,
    },
  );
}
