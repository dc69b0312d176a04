/**
 * Finds the account that started a run, and the run that a caller's id refers to if each account has its own runs.
 *
 * @module
 */

import { ACCOUNT, decodeAccount } from "../../../runtime/events/credentials.ts";
import { ACCOUNT_ISSUER, issuerOf } from "../../auth/account_issuer.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { CALLER_ACCOUNT_HEADER, RUN_ACCOUNT_HEADER } from "../client.ts";
import type { EngineDependencies } from "./dependencies.ts";
import {
  decode,
  type JournalEntry,
  type JournalStartEntry,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import type { StoredRunRecord } from "../store/run_record.ts";
import { storedId } from "../store/run_id.ts";
import type { RunStore, WorkflowStoreCall } from "../store/run_store.ts";

/** The parts of a call's context that are needed to find its run. */
export type RunCall = WorkflowStoreCall & Pick<Context, "metadata" | "values">;

/** The run that a call refers to. */
export interface LocatedRun {
  /** The id under which the run is stored. */
  readonly id: string;
  /** The account that the call acts for. @default {the caller is anonymous} */
  readonly account: string | undefined;
  /** The caller's plain id, if `account` also names the issuer. @default {`account` is the plain id} */
  readonly subject?: string;
}

/** The scope that allows a caller to act on the runs of any account. */
const ALL_RUNS_SCOPE = "muon:runs";

/**
 * Finds the run that a caller's id refers to. The run need not exist.
 *
 * @throws {MuonError} If the caller has no account, or may not act for the account that it names.
 */
export async function locateRun(
  { workflow, runs }: EngineDependencies,
  id: string,
  call: RunCall,
): Promise<LocatedRun> {
  const callerAccountId = call.values.get(ACCOUNT)?.id ?? call.metadata.get(CALLER_ACCOUNT_HEADER);
  const requestedAccount = call.metadata.get(RUN_ACCOUNT_HEADER);
  const createRefusal = (status: MuonError["status"], text: string): MuonError =>
    new MuonError(status, text, { id: WORKFLOW_ERROR_ID });
  if (!workflow.settings.perAccount) {
    if (requestedAccount === undefined) return { id, account: callerAccountId };
    throw createRefusal(
      "invalid_argument",
      `The call names an account, but ${workflow.member} lacks perAccount`,
    );
  }
  const account = requestedAccount ?? callerAccountId;
  if (!account) {
    throw createRefusal(
      "unauthenticated",
      `The runs of ${workflow.member} belong to accounts, and the call has none. ` +
        "The workflow needs a guard such as allow, or a gateway that authenticates. Your own code can pass the option account",
    );
  }
  if (account !== callerAccountId && !call.values.get(ACCOUNT)?.scopes.includes(ALL_RUNS_SCOPE)) {
    throw createRefusal(
      "permission_denied",
      `A caller needs the scope ${ALL_RUNS_SCOPE} for the runs of another account`,
    );
  }
  const located = await locateRunOfAccount(runs, { id, account }, call);
  const issuer = issuerOf(call);
  if (issuer === undefined || account !== callerAccountId) return located;
  // Of two issuers' users with the same id, the first gets the run that every release finds. The other gets a run whose
  // account names the issuer, and keeps it after the first run has been deleted.
  const accountWithIssuer = `${issuer}#${account}`;
  const own = { id: storedId(id, accountWithIssuer), account: accountWithIssuer, subject: account };
  const [firstIssuer, ownIssuer] = await Promise.all(
    [located, own].map((run) => readStarterIssuer(runs, run.id, call)),
  );
  if (ownIssuer !== issuer && (firstIssuer ?? issuer) === issuer) return located;
  if ((ownIssuer ?? issuer) === issuer) return own;
  throw createRefusal("permission_denied", `The run "${id}" belongs to an account of another issuer`);
}

async function locateRunOfAccount(
  runs: RunStore,
  { id, account }: { readonly id: string; readonly account: string },
  call: RunCall,
): Promise<LocatedRun> {
  const idWithAccount = storedId(id, account);
  const [runWithAccount, runWithPlainId] = await Promise.all([
    runs.read(idWithAccount, call),
    runs.read(id, call),
  ]);
  // A run that was started before `perAccount` was set is stored under its plain id, and still belongs to the account
  // that started it.
  const usesPlainId = runWithAccount === undefined && runWithPlainId !== undefined &&
    !runWithPlainId.runRecord.deleting &&
    await readStarterAccount(runs, runWithPlainId, call) === account;
  return { id: usesPlainId ? id : idWithAccount, account };
}

/** Returns the account that started a run. A run of eefecb9 has its account only in the first journal entry. */
export async function readStarterAccount(
  runs: RunStore,
  run: StoredRunRecord,
  call?: WorkflowStoreCall,
): Promise<string | undefined> {
  if (run.runRecord.account !== undefined) return run.runRecord.account;
  const start = await readStartEntry(runs, run, call);
  return start && accountOfStartEntry(start);
}

/** Returns the issuer of the account that started a run; `undefined` if there is no such run, or it has not recorded one. */
async function readStarterIssuer(runs: RunStore, id: string, call: RunCall): Promise<unknown> {
  const run = await runs.read(id, call);
  const start = run && await readStartEntry(runs, run, call);
  return start?.account === undefined
    ? new Map(start?.metadata).get(ACCOUNT_ISSUER)
    : decodeAccount(start.account)?.claims.iss;
}

async function readStartEntry(
  runs: RunStore,
  { id, runRecord }: StoredRunRecord,
  call: WorkflowStoreCall | undefined,
): Promise<JournalStartEntry | undefined> {
  const entry = await runs.get(runs.keys.log(id, runRecord.firstEntry ?? 0), call);
  const [start] = decode<readonly JournalEntry[] | undefined>(entry?.value) ?? [];
  return start?.kind === "start" ? start : undefined;
}

/** Returns the id of the verified account in the first journal entry of a run. */
export function accountOfStartEntry({ account }: JournalStartEntry): string | undefined {
  return account === undefined ? undefined : decodeAccount(account)?.id;
}
