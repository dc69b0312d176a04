/**
 * Starts a run. One commit writes its head, its first fact and its time, and makes this node its owner if it has room.
 *
 * @module
 */

import { ACCOUNT, encodeAccount, isCredential } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import { TRACEPARENT } from "../../runtime/model/trace.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import { locate } from "./accounts.ts";
import { CALLER_NAME } from "./client.ts";
import { creating, inputOf, type NewRun } from "./new_run.ts";
import type { EngineParts } from "./parts.ts";
import { ERROR_ID, type StartFact } from "./replay/facts.ts";
import type { ClaimedRun } from "./run/execution.ts";
import type { Worker } from "./run/worker.ts";
import { deleteRun } from "./store/deletion.ts";
import { isOwned } from "./store/run_id.ts";

/** The input of the operation `start`. */
export interface StartRequest {
  /** Id of the run. */
  readonly id: string;
  /** The input, not checked yet. */
  readonly input?: unknown;
}

/** Starts the runs of one workflow. */
export class Starter {
  readonly #parts: EngineParts;
  readonly #worker: Worker;

  constructor(parts: EngineParts, worker: Worker) {
    this.#parts = parts;
    this.#worker = worker;
  }

  /** Resolves once the run is stored. */
  async start({ id: givenId, input: given }: StartRequest, ctx: Context): Promise<void> {
    const { workflow: { settings: { perAccount } }, gates, runs } = this.#parts;
    let located = await locate(this.#parts, givenId, ctx);
    const { value, ...input } = await inputOf(this.#parts, given);
    const verified = ctx.values.get(ACCOUNT);
    // If a service starts the run of a user, the steps must not take that service for the user.
    const account = verified === undefined || verified.id === located.account
      ? verified
      : { id: located.account!, scopes: [], claims: {} };
    const fact: NewRun["fact"] = {
      kind: "start",
      value,
      metadata: metadataOf(ctx),
      account: account && encodeAccount(account),
    };
    const attempt = async (): Promise<void | typeof CONFLICT> => {
      const { id } = located;
      const isFromBeforeOption = perAccount && !isOwned(id);
      if (!isFromBeforeOption && await this.#create({ ...input, ...located, fact }, ctx)) return;
      const stored = await runs.head(id, ctx);
      if (stored?.head.deleting) await deleteRun(runs, stored);
      if (stored === undefined || stored.head.deleting) {
        if (isFromBeforeOption) located = await locate(this.#parts, givenId, ctx);
        return CONFLICT;
      }
      if (stored.head.input === input.digest) return;
      throw new MuonError("already_exists", `The run "${givenId}" was started with another input`, {
        id: ERROR_ID,
      });
    };
    await (input.gate === undefined
      ? runs.store.turns.run(runs.keys.of("run", located.id), attempt)
      : gates.inTurn(input.gate, attempt));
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

/** Returns what the steps inherit. muon's other keys are proofs and fences, which hold only for this call. */
function metadataOf(ctx: StoreCall): StartFact["metadata"] {
  const traceparent = (ctx.forwarded ?? ctx.metadata).get(TRACEPARENT)!;
  return [...ctx.metadata.with({ [TRACEPARENT]: traceparent })].filter(([key]) =>
    key === CALLER_NAME || (!isCredential(key) && !key.startsWith("muon-") && key !== IDEMPOTENCY_KEY)
  );
}
