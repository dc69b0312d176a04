/**
 * Decides whose runs a service's own code finds.
 *
 * @module
 */

import { Values } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { ACCOUNT } from "../../../runtime/events/credentials.ts";
import { issuerOf } from "../../auth/account_issuer.ts";
import { CALLER_ACCOUNT_HEADER } from "../client.ts";
import { locateRun, readStarterAccount, type RunCall } from "../internal/accounts.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { isAccountScopedId, publicId, storedId } from "../store/run_id.ts";
import type { StoredRunRecord } from "../store/run_record.ts";
import type { FindingCaller, RunQuery } from "./run_query.ts";
import { invalidRequestError } from "./request.ts";

/** The tests that a run must pass to belong to an owner, the cheapest first. */
export interface RunOwner {
  /** Whether a run with this stored id can belong to the owner. */
  mayOwnId(id: string): boolean;
  /** Whether a run with this record can belong to the owner. */
  mayOwn(stored: StoredRunRecord): boolean;
  /** Whether a run that has passed both tests belongs to the owner. This may read the store. */
  owns(stored: StoredRunRecord): boolean | Promise<boolean>;
}

const EVERYBODY: RunOwner = { mayOwnId: () => true, mayOwn: () => true, owns: () => true };

/**
 * Returns the owner whose runs a query finds.
 *
 * @throws {MuonError} If the query needs an account and has none.
 */
export function runOwnerOf(
  dependencies: EngineDependencies,
  { account: namedAccount, allAccounts }: RunQuery,
  { metadata = Metadata.from({}), values = new Values() }: FindingCaller,
): RunOwner {
  const { member, settings: { perAccount } } = dependencies.workflow;
  if (namedAccount !== undefined && allAccounts) {
    throw invalidRequestError("Pass either account or allAccounts, and not both");
  }
  if (allAccounts) return EVERYBODY;
  if (!perAccount) {
    // Hide the runs that belong to accounts, such as those from a time with `perAccount`. `status` does not find them either.
    return {
      mayOwnId: (id) => !isAccountScopedId(id),
      mayOwn: ({ runRecord }) =>
        namedAccount === undefined || (runRecord.account ?? namedAccount) === namedAccount,
      owns: async (stored) =>
        namedAccount === undefined || await readStarterAccount(dependencies.runs, stored) === namedAccount,
    };
  }
  const callerAccount = values.get(ACCOUNT)?.id ?? metadata.get(CALLER_ACCOUNT_HEADER);
  const account = namedAccount ?? callerAccount;
  if (!account) {
    throw new MuonError(
      "unauthenticated",
      `The runs of ${member} belong to accounts, and the context has none. ` +
        "Give the handler a guard such as allow, or pass the option account or allAccounts",
      { id: WORKFLOW_ERROR_ID },
    );
  }
  return accountAsOwner(
    dependencies,
    account,
    account === callerAccount ? issuerOf({ metadata, values }) : undefined,
  );
}

function accountAsOwner(
  dependencies: EngineDependencies,
  account: string,
  issuer: string | undefined,
): RunOwner {
  const storedAccounts = issuer === undefined ? [account] : [account, `${issuer}#${account}`];
  // The stored ids of an account differ only in the public id and in the length of their padding.
  const idEndings = storedAccounts.map((name) => storedId("", name).replace(/\.+$/, ""));
  const { service } = dependencies.workflow;
  const call: RunCall = {
    service,
    remaining: () => Infinity,
    values: new Values(),
    metadata: Metadata.from({}),
  };
  call.values.set(ACCOUNT, { id: account, scopes: [], claims: {}, ...issuer !== undefined && { issuer } });
  const isLocated = async (id: string): Promise<boolean> => {
    try {
      return (await locateRun(dependencies, publicId(id), call)).id === id;
    } catch (error) {
      if (
        error instanceof MuonError && error.id === WORKFLOW_ERROR_ID && error.status === "permission_denied"
      ) {
        return false;
      }
      throw error;
    }
  };
  return {
    mayOwnId: (id) =>
      !isAccountScopedId(id) || idEndings.some((ending) => id.startsWith(ending, id.lastIndexOf("@"))),
    mayOwn: ({ id, runRecord }) => isAccountScopedId(id) || (runRecord.account ?? account) === account,
    // Ask `locateRun` about a run with an issuer or from before `perAccount`, because only its journal may name its owner.
    owns: ({ id }) => (issuer === undefined && isAccountScopedId(id)) || isLocated(id),
  };
}
