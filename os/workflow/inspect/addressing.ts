/**
 * Finds the run that an operator names. Each account may have a run with the same id.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { accountIn } from "../accounts.ts";
import { ERROR_ID } from "../replay/facts.ts";
import type { Head, StoredHead } from "../store/head.ts";
import { isOwned, publicId, storedId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";
import type { RunAccount } from "./messages.ts";
import { findRuns } from "./search.ts";

/** The most accounts that an error names. */
const MOST_NAMED = 10;
/** The most heads that are searched for the owners of an id. Ids may contain `@`, so other runs can lie between them. */
const MOST_SEARCHED = 2_000;

/** Returns the account of a run, for lists and details. */
export function accountOf(
  { id, head: { account } }: { readonly id: string; readonly head: Pick<Head, "account"> },
): RunAccount {
  return { ...account !== undefined && { account }, ...isOwned(id) && { isOwned: true } };
}

/**
 * Returns the stored id of a run. Without an account, a run that nobody owns comes first: it has no other name.
 *
 * @throws {MuonError} `not_found`, or `invalid_argument` if several accounts have such a run.
 */
export async function storedIdOf(runs: RunStore, id: string, account: string | undefined): Promise<string> {
  const isWanted = async (stored: StoredHead | undefined): Promise<boolean> =>
    stored !== undefined && !stored.head.deleting &&
    (account === undefined || await accountIn(runs, stored) === account);
  if (account !== undefined && !isOwned(id)) {
    const owned = storedId(id, account);
    if (await isWanted(await runs.head(owned))) return owned;
  }
  if (await isWanted(await runs.head(id))) return id;
  if (account !== undefined) {
    throw new MuonError("not_found", `The account "${account}" has no run "${publicId(id)}"`, {
      id: ERROR_ID,
    });
  }
  const { found, next } = await findRuns(runs, {
    area: "run",
    prefix: `${id}@`,
    limit: MOST_NAMED,
    most: MOST_SEARCHED,
    keep: (stored) => publicId(stored.id) === id,
  });
  // The action itself says that there is no such run.
  if (found.length === 0) return id;
  if (found.length === 1 && next === undefined) return found[0]!.id;
  const accounts = found.map(({ head }) => JSON.stringify(head.account)).sort().join(", ");
  const more = next === undefined ? "" : ", and maybe others";
  throw new MuonError("invalid_argument", `Name an account. These have a run "${id}": ${accounts}${more}`, {
    id: ERROR_ID,
  });
}
