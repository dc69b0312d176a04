/**
 * Lets the Durable Object of a store wake the Durable Objects that execute workflows. A run's due time is recorded
 * together with the commit that sets it, so no run is forgotten if the writing request ends early. A request only
 * stores the start of a run, or a signal, and executes no step.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import { DUE_INDEX_PREFIX, timeOfDueKey, workflowOfDueKey } from "../../../os/workflow/store/keys.ts";
import type { ObjectSql } from "./object_sql.ts";

/** Times in ms since the epoch, by `service/method`. */
type DueTimes = Map<string, number>;

/**
 * Records when the Durable Object of each workflow must scan for due runs. Only the earliest time is recorded: after a
 * scan, that object knows all later times, and sets its own alarm.
 */
export class WorkflowAlarms {
  readonly #sql: Pick<ObjectSql, "note" | "setNote" | "list">;
  readonly #jobNames: readonly string[];
  /**
   * The earliest due time that commits have added to each workflow since it was last woken. The woken object may have
   * scanned too early to see those commits.
   */
  readonly #dueSinceWake: DueTimes = new Map();

  /** @param jobs The jobs and workflows of the Worker that exports the object's class. */
  constructor(sql: Pick<ObjectSql, "note" | "setNote" | "list">, jobs: readonly string[]) {
    this.#sql = sql;
    this.#jobNames = jobs;
  }

  /**
   * Records the due times in a commit, and returns the earliest. The commit must follow in the same tick of the event
   * loop.
   *
   * @throws {MuonError} `failed_precondition`, if this object cannot wake the workflow of a run. A restore is exempt,
   *   because it may contain runs of a workflow that was removed.
   */
  note(steps: readonly KvStep[], { isRestore = false }: { readonly isRestore?: boolean } = {}): number {
    let earliestDueAt = Infinity;
    for (const { key, value } of steps) {
      const job = value ? workflowOfDueKey(key) : undefined;
      if (job === undefined) continue;
      if (!isRestore && !this.#jobNames.includes(job)) {
        const text =
          `The Worker of this store does not have the workflow ${job}. Add muon.flow=cloudflare: to MUON_KV`;
        throw new MuonError("failed_precondition", text, { id: "muon.cloudflare" });
      }
      const dueAt = timeOfDueKey(key);
      earliestDueAt = Math.min(earliestDueAt, dueAt);
      this.#dueSinceWake.set(job, Math.min(dueAt, this.#dueSinceWake.get(job) ?? Infinity));
      if (dueAt < (this.#readDueTimes().get(job) ?? Infinity)) this.#writeDueTime(job, dueAt);
    }
    return earliestDueAt;
  }

  /** Wakes the workflows that have due runs. Returns the next time at which a workflow is due. */
  async wakeDue(now: number, wake: (job: string) => Promise<void>): Promise<number> {
    for (const [job, time] of this.#readDueTimes()) {
      if (time > now) continue;
      this.#dueSinceWake.delete(job);
      // Forget the due time of a workflow that was removed. If a deployment brings the workflow back, its first request
      // wakes it.
      const dueAt = this.#jobNames.includes(job) ? this.#earliestDueTimeOf(job) : undefined;
      // Wake the workflow only if a run is really due. Most recorded times are lease expiries of runs that have made
      // progress since.
      const isDue = dueAt !== undefined && dueAt <= now;
      if (isDue) await wake(job);
      this.#writeDueTime(job, isDue ? this.#dueSinceWake.get(job) : dueAt);
    }
    return Math.min(...this.#readDueTimes().values());
  }

  #earliestDueTimeOf(job: string): number | undefined {
    const [firstEntry] = this.#sql.list({ prefix: `${DUE_INDEX_PREFIX}${job}/`, limit: 1 }).entries;
    return firstEntry && timeOfDueKey(firstEntry.key);
  }

  #readDueTimes(): DueTimes {
    return new Map(Object.entries<number>(JSON.parse(this.#sql.note("workflows") ?? "{}")));
  }

  #writeDueTime(job: string, time: number | undefined): void {
    this.#sql.setNote(
      "workflows",
      JSON.stringify({ ...Object.fromEntries(this.#readDueTimes()), [job]: time }),
    );
  }
}
