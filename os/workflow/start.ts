/**
 * Starts a run. One commit writes its head, its first fact and its time, and makes this node its owner if it has room.
 *
 * @module
 */

import { ACCOUNT, encodeAccount, isCredential } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import { validate } from "../../runtime/model/schema.ts";
import { TRACEPARENT } from "../../runtime/model/trace.ts";
import type { StoreCall } from "../kv/stores.ts";
import { CONFLICT } from "../kv/turns.ts";
import { digest } from "../responses/digest.ts";
import type { EngineParts } from "./parts.ts";
import { encodeValue, ERROR_ID, type StartFact } from "./replay/facts.ts";
import type { ClaimedRun } from "./run/execution.ts";
import type { Worker } from "./run/worker.ts";
import { deleteRun } from "./store/deletion.ts";
import type { Head } from "./store/head.ts";

/** The input of the operation `start`. */
export interface StartRequest {
  /** Id of the run. */
  readonly id: string;
  /** The input, not checked yet. */
  readonly input?: unknown;
}

interface NewRun {
  readonly id: string;
  readonly fact: Omit<StartFact, "time">;
  /** As {@link Head.input}. */
  readonly digest: string;
  readonly gate: string | undefined;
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
  async start({ id, input: given }: StartRequest, ctx: Context): Promise<void> {
    const { workflow: { member, settings }, gates, runs } = this.#parts;
    const what = `input of ${member}`;
    const input = settings.input === undefined ? given : await validate(settings.input, given, what);
    const account = ctx.values.get(ACCOUNT);
    const run: NewRun = {
      id,
      fact: {
        kind: "start",
        value: encodeValue(input, what),
        metadata: metadataOf(ctx),
        account: account && encodeAccount(account),
      },
      // What the schema returns may differ between two starts, such as a default of the present time.
      digest: digest(given).slice(0, 32),
      gate: gates.nameFor(input),
    };
    const attempt = async (): Promise<void | typeof CONFLICT> => {
      if (await this.#create(run, ctx)) return;
      const stored = await runs.head(id, ctx);
      if (stored?.head.deleting) await deleteRun(runs, stored);
      if (stored === undefined || stored.head.deleting) return CONFLICT;
      if (stored.head.input === run.digest) return;
      throw new MuonError("already_exists", `The run "${id}" was started with another input`, {
        id: ERROR_ID,
      });
    };
    await (run.gate === undefined
      ? runs.store.turns.run(runs.keys.of("run", id), attempt)
      : gates.inTurn(run.gate, attempt));
  }

  /** Returns `false` if the run exists, or its gate has changed. */
  async #create({ id, gate, ...run }: NewRun, ctx: Context): Promise<boolean> {
    const { workflow: { settings: { version } }, gates, runs, system: { clock } } = this.#parts;
    const entering = gate === undefined ? undefined : await gates.entering(gate, id);
    const sentAt = clock.now();
    const time = Math.floor(clock.wall());
    const admission = entering?.admission ?? { state: "running", due: time };
    let head: Head = { ...admission, version, started: time, input: run.digest, inbox: [], unclaimed: true };
    const facts = [{ ...run.fact, time }];
    const entry = runs.appending(id, 0, facts);
    const started = Promise.withResolvers<ClaimedRun | undefined>();
    const slots = this.#worker.slotsForNewRuns();
    if (head.state === "running" && slots?.reserve(id, started.promise)) head = slots.claimed(head);
    try {
      const steps = [...runs.replacing({ id, revision: 0 }, head), entry, ...entering?.steps ?? []];
      const revision = await runs.commit(steps, ctx);
      if (revision === undefined) return false;
      const journal = {
        facts,
        skipped: 0,
        entries: 1,
        bytes: entry.value.length,
        revision,
        last: entry.value,
      };
      started.resolve({ claim: { id, head, revision, sentAt }, journal });
      if (head.owner === undefined) this.#worker.expect(head.due);
      return true;
    } finally {
      started.resolve(undefined);
    }
  }
}

/** Returns what the steps inherit. muon's own keys are proofs and fences, which hold only for this call. */
function metadataOf(ctx: StoreCall): StartFact["metadata"] {
  const traceparent = (ctx.forwarded ?? ctx.metadata).get(TRACEPARENT)!;
  return [...ctx.metadata.with({ [TRACEPARENT]: traceparent })]
    .filter(([key]) => !isCredential(key) && !key.startsWith("muon-") && key !== IDEMPOTENCY_KEY);
}
