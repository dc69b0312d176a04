/**
 * What callers do with a run. Any node can serve these operations: each changes the head on the condition of its revision.
 *
 * @module
 */

import { ACCOUNT } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { IDEMPOTENCY_KEY, IDEMPOTENCY_KEY_RULE, isIdempotencyKey } from "../../runtime/model/idempotency.ts";
import { validate } from "../../runtime/model/schema/schema.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { CONFLICT } from "../kv/turns.ts";
import { digest } from "../responses/digest.ts";
import type { KvStep } from "../store/kv.ts";
import { accountIn, locate } from "./accounts.ts";
import type { RunResult } from "./client.ts";
import type { RunStatus } from "./flow.ts";
import type { WorkflowOperation } from "./options.ts";
import { type EngineParts, wakeParent } from "./parts.ts";
import { decode, encode, encodeValue } from "./replay/facts.ts";
import { resultOf } from "./result.ts";
import { withNewKey } from "./retry/new_key.ts";
import { retryRun } from "./retry/retry.ts";
import type { Worker } from "./run/worker.ts";
import { Starter, type StartRequest } from "./start.ts";
import { deleteRun } from "./store/deletion.ts";
import {
  endedHead,
  type Head,
  isAtGate,
  statusOf,
  type StoredHead,
  type StoredSignal,
  woken,
} from "./store/head.ts";
import { notifying } from "./store/notices.ts";
import { publicId } from "./store/run_id.ts";
import type { Patience } from "./store/run_store.ts";

/** Names a run. */
export interface RunRequest {
  /** The id under which the run is stored. */
  readonly id: string;
}

/** The input of the operation `send`. */
export interface SendRequest extends RunRequest {
  /** One of the workflow's signals. */
  readonly signal: string;
  /** Its data, not checked yet. */
  readonly data?: unknown;
}

/** A new head, and further steps of its commit. */
interface Update {
  readonly head: Head;
  readonly steps?: readonly KvStep[];
}

/** The most signals that no wait has taken. The first of each name still fits, as the run may wait for just that signal. */
const MAX_INBOX = 1_000;

/** The operations of one workflow. Their errors have the service's `id`, so that callers outside of the mesh see their texts. */
export class Operations {
  readonly #parts: EngineParts;
  readonly #worker: Worker;
  readonly #starter: Starter;

  constructor(parts: EngineParts, worker: Worker) {
    this.#parts = parts;
    this.#worker = worker;
    this.#starter = new Starter(parts, worker);
  }

  /** Serves the call of an endpoint. Its request has the id as the caller knows it. */
  async serve(operation: WorkflowOperation, request: SendRequest, ctx: Context): Promise<unknown> {
    if (operation === "start") return await this.start(request, ctx);
    const { id } = await locate(this.#parts, request.id, ctx);
    return await this[operation]({ ...request, id }, ctx);
  }

  /** Stores a new run. */
  start(request: StartRequest, ctx: Context): Promise<void> {
    return this.#starter.start(request, ctx);
  }

  /** For guards: returns the account that has started the run which a caller means. */
  async starterOf(request: RunRequest, ctx: Context): Promise<string | undefined> {
    const { runs } = this.#parts;
    const stored = await runs.head((await locate(this.#parts, request.id, ctx)).id, ctx);
    return stored === undefined || stored.head.deleting ? undefined : await accountIn(runs, stored, ctx);
  }

  /** Stores a signal, and wakes the run if it waits. */
  async send({ id, signal, data }: SendRequest, ctx: Context): Promise<void> {
    const { workflow: { settings }, runs, system: { entropy } } = this.#parts;
    const what = `data of the signal ${signal}`;
    const value = encodeValue(await validate(settings.signals[signal]!, data, what), what);
    const sent: StoredSignal = { value, digest: digest(data).slice(0, 32) };
    const idempotencyKey = ctx.metadata.get(IDEMPOTENCY_KEY) ?? uuid(entropy);
    if (!isIdempotencyKey(idempotencyKey)) {
      throw ownError("invalid_argument", `An idempotency key must have ${IDEMPOTENCY_KEY_RULE}`);
    }
    const name = digest(ctx.values.get(ACCOUNT)?.id, signal, idempotencyKey).slice(0, 32);
    const key = runs.keys.under("in", id) + name;
    await this.#update(id, ctx, async (head, now) => {
      const earlier = await runs.get(key, ctx);
      if (earlier !== undefined) {
        if (decode<StoredSignal>(earlier.value).digest === sent.digest) return undefined;
        throw ownError(
          "invalid_argument",
          `The signal ${signal} was sent with this idempotency key and other data`,
        );
      }
      if (head.ended !== undefined || head.canceled || head.state === "undoing") {
        throw tooLate(id, head, "takes no signal");
      }
      if (head.inbox.length >= MAX_INBOX && head.inbox.some((unread) => unread.signal === signal)) {
        throw new MuonError(
          "resource_exhausted",
          `The run "${publicId(id)}" has ${MAX_INBOX} signals that it has not read`,
        );
      }
      const inbox = [...head.inbox, { signal, digest: name, time: now }];
      // A run that waits for its limit must not be woken.
      const wakes = head.state === "waiting" && !isAtGate(head);
      return {
        head: { ...wakes ? woken(head, now) : head, inbox },
        steps: [{
          key,
          value: encode({ ...sent, restarts: head.restarts ?? 0 }),
          revision: 0,
        }],
      };
    });
  }

  /** Marks a run as canceled. A run that has not begun has nothing to undo, and ends at once. */
  async cancel({ id, byParent }: RunRequest & Pick<Head, "byParent">, call: Patience): Promise<void> {
    const { workflow: { settings: { retention } }, runs, gates, endings, owners } = this.#parts;
    const updated = await this.#update(id, call, async (head, now) => {
      if (head.canceled) return undefined;
      if (head.ended !== undefined) throw tooLate(id, head, "cannot be canceled");
      // The undos of a run that was retried need its place, too.
      if (!head.unclaimed) {
        return { head: { ...head.requeued ? head : woken(head, now), canceled: true, byParent } };
      }
      const ended = endedHead(head, { state: "canceled", ended: now, lastEntry: 1, retention });
      return {
        head: { ...ended, canceled: true, byParent },
        steps: [
          runs.appending(id, 1, [{ kind: "end", time: now }]),
          ...await gates.leaving(head),
          ...await notifying(runs, ended, call),
        ],
      };
    });
    if (updated?.head.ended !== undefined) endings.ended(id, { state: "canceled" });
    else if (updated !== undefined) void owners.notify(updated);
  }

  /** Makes a blocked run due now. */
  async resume({ id }: RunRequest, call: Patience): Promise<void> {
    await this.#update(id, call, (head, now) => {
      if (head.ended !== undefined) throw tooLate(id, head, "cannot be resumed");
      return head.state === "blocked" ? { head: { ...woken(head, now), blocks: undefined } } : undefined;
    });
  }

  /** For operators: resumes a run whose step has not taken effect, and gives that step a new key. */
  async resumeWithNewKey({ id }: RunRequest, call: Patience): Promise<void> {
    await this.#update(id, call, async (head, now) => ({
      head: { ...woken(await withNewKey(this.#parts.runs, { id, head }), now), blocks: undefined },
    }));
  }

  /** For operators: lets a failed run go on, if it has undone nothing. */
  async retry({ id }: RunRequest, call: Patience): Promise<void> {
    await retryRun({ parts: this.#parts, worker: this.#worker }, id, call);
  }

  /** Describes a run. A reason may quote any error of a step, which is not for callers outside of the mesh. */
  async status({ id }: RunRequest, call: Patience): Promise<RunStatus> {
    const stored = await this.#parts.runs.existing(id, call);
    const open = this.#worker.slots?.executionOf(stored)?.openTasks() ?? stored.head.open;
    const reason = this.#parts.workflow.settings.expose.includes("status") ? undefined : stored.head.reason;
    return statusOf({ ...stored, head: { ...stored.head, open, reason } });
  }

  /** Waits a while for the end of a run. */
  result({ id }: RunRequest, ctx: Context): Promise<RunResult> {
    return resultOf(this.#parts, {
      id,
      isHere: (stored) => this.#worker.slots?.executionOf(stored) !== undefined,
    }, ctx);
  }

  /** For operators: deletes a run that has ended, or a blocked run without undoing its steps. */
  async delete({ id }: RunRequest, call: Patience): Promise<void> {
    const { runs, gates } = this.#parts;
    const deleting = await this.#update(id, call, async (head, now) => {
      if (head.ended === undefined && (head.state !== "blocked" || head.owner !== undefined)) {
        throw ownError(
          "failed_precondition",
          `The run "${publicId(id)}" has not ended and is not blocked: cancel it first`,
        );
      }
      const ended = endedHead(head, { state: "canceled", ended: now, lastEntry: 0, retention: 0 });
      const steps = [...await gates.leaving(head), ...await notifying(runs, ended, call)];
      return { head: { ...ended, deleting: true }, steps };
    });
    await deleteRun(runs, deleting!);
  }

  /** Changes the head of a run. `decide` returns `undefined` if there is nothing to do. */
  #update(
    id: string,
    call: Patience,
    decide: (head: Head, now: number) => Update | undefined | Promise<Update | undefined>,
  ): Promise<StoredHead | undefined> {
    const { runs, system: { clock } } = this.#parts;
    return runs.store.turns.run(runs.keys.of("run", id), async () => {
      const stored = await runs.existing(id, call);
      const update = await decide(stored.head, Math.floor(clock.wall()));
      if (update === undefined) return undefined;
      const revision = await runs.commit(
        [...runs.replacing(stored, update.head), ...update.steps ?? []],
        call,
      );
      if (revision === undefined) return CONFLICT;
      const updated = { id, head: update.head, revision };
      if (update.head.ended !== undefined) wakeParent(this.#parts, update.head);
      else if (!this.#worker.slots?.wake(updated)) this.#worker.expect(update.head.due);
      return updated;
    });
  }
}

function tooLate(id: string, { canceled, state }: Head, consequence: string): MuonError {
  const why = canceled ? "is canceled" : state === "done" ? "is done" : "has failed";
  return ownError("failed_precondition", `The run "${publicId(id)}" ${why}, so it ${consequence}`);
}
