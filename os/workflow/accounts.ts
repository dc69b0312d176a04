/**
 * Who has started a run, and which run a caller means if each account has its own runs.
 *
 * @module
 */

import { ACCOUNT, decodeAccount } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { CALLER_NAME, RUN_ACCOUNT } from "./client.ts";
import type { EngineParts } from "./parts.ts";
import { decode, ERROR_ID, type Fact, type StartFact } from "./replay/facts.ts";
import type { StoredHead } from "./store/head.ts";
import { storedId } from "./store/run_id.ts";
import type { Patience, RunStore } from "./store/run_store.ts";

/** What is needed of a call. */
export type RunCall = Patience & Pick<Context, "metadata" | "values">;

/** The run that a call means. */
export interface Located {
  /** Its stored id. */
  readonly id: string;
  /** The account that the call acts for. @default {the caller is anonymous} */
  readonly account: string | undefined;
}

/** With this scope, a caller may name any account. */
const ANY_RUN = "muon:runs";

/**
 * Finds the run that a caller means by an id. The run need not exist.
 *
 * @throws {MuonError} If the caller has no account, or may not act for the account that it names.
 */
export async function locate({ workflow, runs }: EngineParts, id: string, call: RunCall): Promise<Located> {
  const caller = call.values.get(ACCOUNT)?.id ?? call.metadata.get(CALLER_NAME);
  const named = call.metadata.get(RUN_ACCOUNT);
  const refusal = (status: MuonError["status"], text: string): MuonError =>
    new MuonError(status, text, { id: ERROR_ID });
  if (!workflow.settings.perAccount) {
    if (named === undefined) return { id, account: caller };
    throw refusal("invalid_argument", `The call names an account, but ${workflow.member} lacks perAccount`);
  }
  const account = named ?? caller;
  if (!account) {
    throw refusal(
      "unauthenticated",
      `The runs of ${workflow.member} belong to accounts, and the call has none. ` +
        "The workflow needs a guard such as allow, or a gateway that authenticates",
    );
  }
  if (account !== caller && !call.values.get(ACCOUNT)?.scopes.includes(ANY_RUN)) {
    throw refusal("permission_denied", `A caller needs the scope ${ANY_RUN} for the runs of another account`);
  }
  const owned = storedId(id, account);
  const [own, earlier] = await Promise.all([runs.head(owned, call), runs.head(id, call)]);
  // A run from the time before the option stays with the account that has started it.
  const isEarlier = own === undefined && earlier !== undefined && !earlier.head.deleting &&
    await accountIn(runs, earlier, call) === account;
  return { id: isEarlier ? id : owned, account };
}

/** Returns the account that has started a run. Earlier releases have noted it only in the first fact. */
export async function accountIn(
  runs: RunStore,
  { id, head }: StoredHead,
  call?: Patience,
): Promise<string | undefined> {
  if (head.account !== undefined) return head.account;
  const entry = await runs.get(runs.keys.log(id, head.firstEntry ?? 0), call);
  const [start] = decode<readonly Fact[] | undefined>(entry?.value) ?? [];
  return start?.kind === "start" ? accountAt(start) : undefined;
}

/** Returns the id of the verified account in the first fact of a run. */
export function accountAt({ account }: StartFact): string | undefined {
  return account === undefined ? undefined : decodeAccount(account)?.id;
}
