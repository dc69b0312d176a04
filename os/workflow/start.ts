/**
 * Starts a run. One commit writes its head, its first fact and its time, and makes this node its owner if it has room.
 *
 * @module
 */

import { ACCOUNT, encodeAccount, isCredential } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { applies } from "../../runtime/model/edition.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import type { Metadata } from "../../runtime/model/metadata.ts";
import { TRACEPARENT } from "../../runtime/model/trace.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import { digest } from "../responses/digest.ts";
import { locate, type Located } from "./accounts.ts";
import { CALLER_NAME, CONTEXT_CAUSE } from "./client.ts";
import { type CheckedInput, creating, inputOf, type NewRun } from "./new_run.ts";
import { remembersCauses } from "./options.ts";
import type { EngineParts } from "./parts.ts";
import { ERROR_ID, type StartFact } from "./replay/facts.ts";
import { resultOf } from "./result.ts";
import type { ClaimedRun } from "./run/execution.ts";
import type { Worker } from "./run/worker.ts";
import { deleteRun } from "./store/deletion.ts";
import type { StoredHead } from "./store/head.ts";
import { isOwned } from "./store/run_id.ts";
import type { RunStore } from "./store/run_store.ts";

/** The input of the operation `start`. */
export interface StartRequest {
  /** Id of the run. */
  readonly id: string;
  /** The input, not checked yet. */
  readonly input?: unknown;
}

/** What a call of `start` asks for. */
interface Start {
  readonly givenId: string;
  readonly located: Located;
  readonly input: Omit<CheckedInput, "value">;
  readonly fact: NewRun["fact"];
  /** The same for all repeats of this start. @default {the workflow remembers no causes} */
  readonly cause: string | undefined;
}

/** How many starts of one id a run remembers, so that a late repeat does not replace a later run. */
const MOST_CAUSES = 16;
const DONE_BEFORE =
  "a start has done nothing, because a run with its id is done: for a new run, put the month, the day or the event into the id";

/** Starts the runs of one workflow. */
export class Starter {
  readonly #parts: EngineParts;
  readonly #worker: Worker;

  constructor(parts: EngineParts, worker: Worker) {
    this.#parts = parts;
    this.#worker = worker;
  }

  /** Resolves once the run is stored. */
  async start(request: StartRequest, ctx: Context): Promise<void> {
    const start = await this.#read(request, ctx);
    let undoing = await this.#inTurn(start, ctx);
    if (undoing === undefined) return;
    // A start often follows a cancel at once. How the old run ends does not matter here.
    await resultOf(this.#parts, { id: undoing, isHere: () => false }, ctx).catch(() => {});
    undoing = await this.#inTurn(start, ctx);
    if (undoing !== undefined) {
      throw refusal(request.id, "is still undoing its steps. Start it when it has ended");
    }
  }

  async #read({ id: givenId, input: given }: StartRequest, ctx: Context): Promise<Start> {
    const parts = this.#parts;
    const located = await locate(parts, givenId, ctx);
    const { value, ...input } = await inputOf(parts, given);
    const verified = ctx.values.get(ACCOUNT);
    // If a service starts the run of a user, the steps must not take that service for the user.
    const account = verified === undefined || verified.id === located.account
      ? verified
      : { id: located.account!, scopes: [], claims: {} };
    const cause = remembersCauses(parts, parts.workflow.settings)
      ? digest(causeIn(ctx.metadata) ?? uuid(parts.system.entropy), located.account).slice(0, 32)
      : undefined;
    const fact: NewRun["fact"] = {
      kind: "start",
      value,
      metadata: metadataOf(ctx),
      account: account && encodeAccount(account),
      ...cause !== undefined && { seed: digest(cause, input.digest) },
      ...applies("keysFromCause", parts) && { isCaused: true },
    };
    return { givenId, located, input, fact, cause };
  }

  /** Returns the stored id of a run that the start must wait for. */
  #inTurn({ givenId, located, input, fact, cause }: Start, ctx: Context): Promise<string | undefined> {
    const { workflow: { settings: { perAccount, reuseId } }, gates, runs, log } = this.#parts;
    let causes = cause === undefined ? undefined : [cause];
    const attempt = async (): Promise<string | undefined | typeof CONFLICT> => {
      const { id } = located;
      const isFromBeforeOption = perAccount && !isOwned(id);
      if (!isFromBeforeOption && await this.#create({ ...input, ...located, fact, causes }, ctx)) return;
      const stored = await runs.head(id, ctx);
      if (stored !== undefined && !stored.head.deleting) {
        const { head } = stored;
        const earlier = head.causes ?? [];
        if (cause !== undefined && earlier.includes(cause, 1)) return;
        if (cause === undefined || cause === earlier[0] || !await hasGivenUp(runs, stored)) {
          if (head.input !== input.digest) {
            const text = `The run "${givenId}" was started with another input`;
            throw new MuonError("already_exists", text, { id: ERROR_ID });
          }
          const hasOtherCause = cause !== undefined && earlier.length > 0 && cause !== earlier[0];
          if (hasOtherCause && head.state === "done") log.warn(DONE_BEFORE, { run: givenId });
          return;
        }
        const state = head.canceled ? "is canceled" : "has failed";
        if (head.parent !== undefined) throw refusal(givenId, `is a child, and ${state}. Use another id`);
        if (!reuseId) {
          throw refusal(givenId, `${state}. Use another id, or give the workflow the option reuseId`);
        }
        if (head.causes === undefined) {
          throw refusal(
            givenId,
            `${state}, and has not noted its cause, so this may be a repeat of its start. Use another id, or delete the run`,
          );
        }
        if (head.ended === undefined) return id;
        causes = [cause, ...earlier].slice(0, MOST_CAUSES);
      }
      if (stored !== undefined) await deleteRun(runs, stored);
      if (isFromBeforeOption) located = await locate(this.#parts, givenId, ctx);
      return CONFLICT;
    };
    return input.gate === undefined
      ? runs.store.turns.run(runs.keys.of("run", located.id), attempt)
      : gates.inTurn(input.gate, attempt);
  }

  /** Returns `false` if the run exists, or its gate has changed. */
  async #create(run: NewRun, ctx: Context): Promise<boolean> {
    const { runs, system: { clock } } = this.#parts;
    const { id } = run;
    const { facts, entry, ...created } = await creating(this.#parts, run);
    const sentAt = clock.now();
    let { head } = created;
    const started = Promise.withResolvers<ClaimedRun | undefined>();
    const slots = this.#worker.slotsForNewRuns();
    if (head.state === "running" && slots?.reserve(id, started.promise)) head = slots.claimed(head);
    try {
      const steps = [...runs.replacing({ id, revision: 0 }, head), ...created.steps];
      const revision = await runs.commit(steps, ctx);
      if (revision === undefined) return false;
      const journal = {
        facts,
        lengths: [1],
        skipped: 0,
        entries: 1,
        bytes: entry.length,
        revision,
        last: entry,
      };
      started.resolve({ claim: { id, head, revision, sentAt }, journal });
      if (head.owner === undefined) this.#worker.expect(head.due);
      return true;
    } finally {
      started.resolve(undefined);
    }
  }
}

/** Returns the cause that a call of `start` has. The quotes of the header `Idempotency-Key` are optional. */
function causeIn(metadata: Metadata): string | undefined {
  return (metadata.get(CONTEXT_CAUSE) ?? metadata.get(IDEMPOTENCY_KEY))?.replace(/^"(.*)"$/, "$1") ||
    undefined;
}

/** Whether a run is canceled or has failed, also while it undoes its steps. */
async function hasGivenUp(runs: RunStore, { id, head }: StoredHead): Promise<boolean> {
  if (head.canceled || head.state === "failed" || head.state === "undoing") return true;
  // An undo may have blocked it.
  return head.state === "blocked" && (await runs.journal(id, head)).facts.some(({ kind }) => kind === "undo");
}

function refusal(id: string, why: string): MuonError {
  return ownError("failed_precondition", `The run "${id}" ${why}`);
}

/** Returns what the steps inherit. muon's other keys are proofs and fences, which hold only for this call. */
function metadataOf(ctx: StoreCall): StartFact["metadata"] {
  const traceparent = (ctx.forwarded ?? ctx.metadata).get(TRACEPARENT)!;
  return [...ctx.metadata.with({ [TRACEPARENT]: traceparent })].filter(([key]) =>
    key === CALLER_NAME || (!isCredential(key) && !key.startsWith("muon-") && key !== IDEMPOTENCY_KEY)
  );
}
