/**
 * Lets a store's object wake the objects that work on workflows. The time of a due run is noted with its commit, so no run is
 * forgotten if the request that has written it ends early. A request only stores the start of a run, or a signal, and
 * runs no step.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { KvStep } from "../store/kv.ts";
import { DUE, timeOf, workflowOf } from "../workflow/store/keys.ts";
import type { ObjectSql } from "./object_sql.ts";

/** Times in ms since the epoch, by `service/method`. */
type Times = Map<string, number>;

/**
 * When the object of each workflow must look for due runs. Only the earliest time is noted: after its look, that object
 * knows all later times, and sets its own alarm.
 */
export class WorkflowAlarms {
  readonly #sql: Pick<ObjectSql, "note" | "setNote" | "list">;
  readonly #jobs: readonly string[];
  /** What commits have added since the last wake was sent. The look of the woken object may have come too early for that. */
  readonly #sinceWake: Times = new Map();

  /** @param jobs The jobs and workflows of the Worker that exports the object's class. */
  constructor(sql: Pick<ObjectSql, "note" | "setNote" | "list">, jobs: readonly string[]) {
    this.#sql = sql;
    this.#jobs = jobs;
  }

  /**
   * Notes the due runs of a commit that follows in the same turn. Returns the earliest of their times.
   *
   * @throws {MuonError} `failed_precondition`, if this object cannot wake their workflow. A restore may bring the runs of a
   * workflow that was removed.
   */
  note(steps: readonly KvStep[], { isRestore = false }: { readonly isRestore?: boolean } = {}): number {
    let earliest = Infinity;
    for (const { key, value } of steps) {
      const job = value ? workflowOf(key) : undefined;
      if (job === undefined) continue;
      if (!isRestore && !this.#jobs.includes(job)) {
        const text =
          `The Worker of this store does not have the workflow ${job}. Add muon.flow=cloudflare: to MUON_KV`;
        throw new MuonError("failed_precondition", text, { id: "muon.cloudflare" });
      }
      const time = timeOf(key);
      earliest = Math.min(earliest, time);
      this.#sinceWake.set(job, Math.min(time, this.#sinceWake.get(job) ?? Infinity));
      if (time < (this.#read().get(job) ?? Infinity)) this.#write(job, time);
    }
    return earliest;
  }

  /** Wakes the workflows whose time has come. Returns the next time. */
  async wakeDue(now: number, wake: (job: string) => Promise<void>): Promise<number> {
    for (const [job, time] of this.#read()) {
      if (time > now) continue;
      this.#sinceWake.delete(job);
      // A deployment that brings a removed workflow back wakes it with its first request.
      const due = this.#jobs.includes(job) ? this.#earliestOf(job) : undefined;
      // Most noted times are the ends of leases, whose runs have moved on since.
      const isDue = due !== undefined && due <= now;
      if (isDue) await wake(job);
      this.#write(job, isDue ? this.#sinceWake.get(job) : due);
    }
    return Math.min(...this.#read().values());
  }

  #earliestOf(job: string): number | undefined {
    const [first] = this.#sql.list({ prefix: `${DUE}${job}/`, limit: 1 }).entries;
    return first && timeOf(first.key);
  }

  #read(): Times {
    return new Map(Object.entries<number>(JSON.parse(this.#sql.note("workflows") ?? "{}")));
  }

  #write(job: string, time: number | undefined): void {
    this.#sql.setNote("workflows", JSON.stringify({ ...Object.fromEntries(this.#read()), [job]: time }));
  }
}
