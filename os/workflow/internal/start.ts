/**
 * Starts a run. One commit writes the run record, the first journal entry and the due time. It also makes this node the
 * run's owner if a slot is free.
 *
 * @module
 */

import { ACCOUNT_ISSUER, issuerOf } from "../../auth/account_issuer.ts";
import { ACCOUNT, encodeAccount, isCredential } from "../../../runtime/events/credentials.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { hasChosenKey, IDEMPOTENCY_KEY } from "../../../runtime/base/model/idempotency.ts";
import type { Metadata } from "../../../runtime/base/model/metadata.ts";
import { TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { StoreCall } from "../../kv/stores.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import { digest } from "../../responses/digest.ts";
import type { KvStep } from "../../store/kv.ts";
import { type LocatedRun, locateRun } from "./accounts.ts";
import { CALLER_ACCOUNT_HEADER, START_CAUSE_HEADER } from "../client.ts";
import { type CheckedInput, checkRunInput, type NewRun, prepareNewRun } from "./new_run.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { type JournalStartEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { waitForRunResult } from "./result.ts";
import type { ClaimedRun } from "../run/execution.ts";
import type { WorkflowWorker } from "../run/worker.ts";
import { deleteRun } from "../store/deletion.ts";
import { undoneWorkOf } from "../store/undone_runs.ts";
import type { RemoteParentRef, StoredRunRecord } from "../store/run_record.ts";
import { isAccountScopedId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";

/** The input of the operation `start`. */
export interface StartRequest {
  /** Id of the run. */
  readonly id: string;
  /** The input, not validated yet. */
  readonly input?: unknown;
}

/** A validated request to start a run. */
interface PreparedStart {
  readonly givenId: string;
  readonly located: LocatedRun;
  readonly input: Omit<CheckedInput, "value">;
  readonly startEntry: NewRun["startEntry"];
  /** A digest of what triggered the start. It is the same for all repeats of this start. */
  readonly cause: string;
  readonly hasNoCause: NewRun["hasNoCause"];
}

/**
 * How many causes of starts with the same id a run stores, so that a late repeat of an old start does not replace a
 * later run.
 */
const MAX_STORED_CAUSES = 16;
const ALREADY_DONE_REASON = "is done, and another event, job, step or key has started it. " +
  "For a new run, put the month or the event into the id. If both starts mean one run, give them the same idempotencyKey";

/** Starts the runs of one workflow. */
export class RunStarter {
  readonly #dependencies: EngineDependencies;
  readonly #worker: WorkflowWorker;

  constructor(dependencies: EngineDependencies, worker: WorkflowWorker) {
    this.#dependencies = dependencies;
    this.#worker = worker;
  }

  /** Resolves once the run is stored. */
  async start(request: StartRequest, ctx: Context): Promise<void> {
    const start = await this.#prepareStart(request, ctx);
    // Read the flag first, because this node may claim the run in the commit of its start.
    await this.#dependencies.pause.check();
    let undoingRunId = await this.#tryStart(start, ctx);
    if (undoingRunId === undefined) return;
    // Wait until the old run has finished its undos, because a start often follows a cancel immediately. How the old
    // run ends does not matter here.
    await waitForRunResult(this.#dependencies, { id: undoingRunId, isOnThisNode: () => false }, ctx).catch(
      () => {},
    );
    undoingRunId = await this.#tryStart(start, ctx);
    if (undoingRunId !== undefined) {
      throw cannotStartError(request.id, "is still undoing its steps. Start it when it has ended");
    }
  }

  /**
   * Tries once to store the child of a parent in another service. Returns `false` after a conflict.
   *
   * @param child `steps` are further conditions of the commit.
   */
  async createChild(
    request: StartRequest,
    { parent, steps }: { readonly parent: RemoteParentRef; readonly steps: readonly KvStep[] },
    ctx: Context,
  ): Promise<boolean> {
    const { limiters, pause } = this.#dependencies;
    const { located, input, startEntry, cause } = await this.#prepareStart(request, ctx);
    await pause.check();
    const run = { ...input, ...located, startEntry, causes: [cause], remoteParent: parent };
    const create = (): Promise<boolean> => this.#createRun(run, ctx, steps);
    return await (input.limit === undefined
      ? create()
      : limiters.commitExclusively(input.limit.name, create));
  }

  async #prepareStart({ id: givenId, input: rawInput }: StartRequest, ctx: Context): Promise<PreparedStart> {
    const dependencies = this.#dependencies;
    const locatedRun = await locateRun(dependencies, givenId, ctx);
    const { value, ...input } = await checkRunInput(dependencies, rawInput);
    const verifiedAccount = ctx.values.get(ACCOUNT);
    // If a service starts a run for a user, give the steps the user's account without scopes or claims, so that they do
    // not mistake the service for the user.
    const account =
      verifiedAccount === undefined || verifiedAccount.id === (locatedRun.subject ?? locatedRun.account)
        ? verifiedAccount
        : { id: locatedRun.account!, scopes: [], claims: {} };
    const trigger = startCauseOf(ctx.metadata) ?? uuid(dependencies.system.entropy);
    const cause = digest(trigger, locatedRun.subject ?? locatedRun.account).slice(0, 32);
    const startEntry: NewRun["startEntry"] = {
      kind: "start",
      value,
      metadata: inheritedMetadataOf(ctx),
      account: account && encodeAccount(account),
      seed: digest(cause, input.digest),
      isCaused: true,
    };
    const hasNoCause = ctx.metadata.has(START_CAUSE_HEADER) || hasChosenKey(ctx.metadata) ? undefined : true;
    return { givenId, located: locatedRun, input, startEntry, cause, hasNoCause };
  }

  /**
   * Creates the run unless this start is a repeat, and retries after conflicts. Returns the stored id of an old run
   * that is still undoing, if the start must wait for it.
   */
  #tryStart(
    { givenId, located, input, startEntry, cause, hasNoCause }: PreparedStart,
    ctx: Context,
  ): Promise<string | undefined> {
    const { workflow: { settings: { perAccount, reuseId } }, limiters, runs } = this.#dependencies;
    let causes = [cause];
    let replacesUndone: NewRun["replacesUndone"];
    const attemptStart = async (): Promise<string | undefined | typeof CONFLICT> => {
      const { id } = located;
      const predatesPerAccount = perAccount && !isAccountScopedId(id);
      if (
        !predatesPerAccount &&
        await this.#createRun({ ...input, ...located, startEntry, causes, hasNoCause, replacesUndone }, ctx)
      ) return;
      const storedRun = await runs.read(id, ctx);
      if (issuerOf(ctx) !== undefined) {
        // Look again, because a user of another issuer may just have started this run.
        located = await locateRun(this.#dependencies, givenId, ctx);
        if (located.id !== id) return CONFLICT;
      }
      if (storedRun !== undefined && !storedRun.runRecord.deleting) {
        const { runRecord } = storedRun;
        const earlierCauses = runRecord.causes ?? [];
        if (earlierCauses.includes(cause, 1)) return;
        if (cause === earlierCauses[0] || !await isCanceledOrFailed(runs, storedRun)) {
          if (runRecord.input !== input.digest) {
            const text = `The run "${givenId}" was started with another input`;
            throw new MuonError("already_exists", text, { id: WORKFLOW_ERROR_ID });
          }
          const hasOtherCause = !hasNoCause && !runRecord.hasNoCause && cause !== (earlierCauses[0] ?? cause);
          if (hasOtherCause && runRecord.state === "done") {
            throw cannotStartError(givenId, ALREADY_DONE_REASON);
          }
          return;
        }
        const stateText = runRecord.canceled ? "is canceled" : "has failed";
        if ((runRecord.parent ?? runRecord.remoteParent) !== undefined) {
          throw cannotStartError(givenId, `is a child, and ${stateText}. Use another id`);
        }
        if (!reuseId) {
          throw cannotStartError(
            givenId,
            `${stateText}. Use another id, or give the workflow the option reuseId`,
          );
        }
        if (runRecord.causes === undefined) {
          throw cannotStartError(
            givenId,
            `${stateText}, and has not noted its cause, so this may be a repeat of its start. Use another id, or delete the run`,
          );
        }
        if (runRecord.ended === undefined) return id;
        causes = [cause, ...earlierCauses].slice(0, MAX_STORED_CAUSES);
        replacesUndone = await undoneWorkOf(runs, storedRun) === undefined ? undefined : true;
      }
      if (storedRun !== undefined) await deleteRun(runs, storedRun);
      if (predatesPerAccount) located = await locateRun(this.#dependencies, givenId, ctx);
      return CONFLICT;
    };
    return input.limit === undefined
      ? runs.store.keyMutexes.run(runs.keys.of("run", located.id), attemptStart)
      : limiters.commitExclusively(input.limit.name, attemptStart);
  }

  /** Commits a new run. Returns `false` if the run already exists, or its limiter state has changed. */
  async #createRun(run: NewRun, ctx: Context, extraSteps: readonly KvStep[] = []): Promise<boolean> {
    const { runs, system: { clock } } = this.#dependencies;
    const { id } = run;
    const { journalEntries, entry, ...created } = await prepareNewRun(this.#dependencies, run);
    const sentAt = clock.now();
    let { runRecord } = created;
    const startResult = Promise.withResolvers<ClaimedRun | undefined>();
    const slots = this.#worker.slotsForNewRuns();
    if (runRecord.state === "running" && slots?.reserve(id, startResult.promise)) {
      runRecord = slots.withNewClaim(runRecord);
    }
    try {
      const steps = [...runs.replacing({ id, revision: 0 }, runRecord), ...created.steps, ...extraSteps];
      const revision = await runs.commit(steps, ctx);
      if (revision === undefined) return false;
      const journal = {
        journalEntries,
        lengths: [1],
        skippedEntryCount: 0,
        batchCount: 1,
        bytes: entry.length,
        revision,
        last: entry,
      };
      startResult.resolve({ claim: { id, runRecord, revision, sentAt }, journal });
      if (runRecord.owner === undefined) this.#worker.expectDueRun(runRecord.due);
      return true;
    } finally {
      startResult.resolve(undefined);
    }
  }
}

/** Returns the cause of a start from the call's metadata. The quotes around the header `Idempotency-Key` are optional. */
function startCauseOf(metadata: Metadata): string | undefined {
  return (metadata.get(START_CAUSE_HEADER) ?? metadata.get(IDEMPOTENCY_KEY))?.replace(/^"(.*)"$/, "$1") ||
    undefined;
}

/** Whether a run is canceled or has failed, even if it is still undoing its steps. */
async function isCanceledOrFailed(
  runs: RunStore,
  { id, runRecord }: StoredRunRecord,
): Promise<boolean> {
  if (runRecord.canceled || runRecord.state === "failed" || runRecord.state === "undoing") return true;
  // A blocked run also counts if its undos have begun, because a failed undo may have blocked it.
  return runRecord.state === "blocked" &&
    (await runs.journal(id, runRecord)).journalEntries.some(({ kind }) => kind === "undo");
}

function cannotStartError(id: string, reason: string): MuonError {
  return ownError("failed_precondition", `The run "${id}" ${reason}`);
}

/**
 * Returns the metadata that the steps inherit. muon's own keys, except the caller's name and issuer, are left out: they are proofs
 * and fences, which are valid only for this call.
 */
function inheritedMetadataOf(ctx: StoreCall): JournalStartEntry["metadata"] {
  const traceparent = (ctx.forwarded ?? ctx.metadata).get(TRACEPARENT)!;
  return [...ctx.metadata.with({ [TRACEPARENT]: traceparent })].filter(([key]) =>
    key === CALLER_ACCOUNT_HEADER || key === ACCOUNT_ISSUER ||
    (!isCredential(key) && !key.startsWith("muon-") && key !== IDEMPOTENCY_KEY)
  );
}
