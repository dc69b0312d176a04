/**
 * The class of muon's Durable Objects. By its name, an object is a store, keeps the events of a Worker, or runs one job or workflow.
 * Each has an alarm of its own, so a slow job delays nothing else.
 *
 * @module
 */

import type { EdgeCore } from "../../runtime/edge/core.ts";
import type { EdgeEnvironment } from "../../runtime/edge/options.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import type { KvStep } from "../store/kv.ts";
import { rowsReadFor } from "../store/rows_read.ts";
import { SqlUnique } from "../store/sql_unique.ts";
import type { JobTimes } from "../sync/every.ts";
import { OBJECTS, queuesOf } from "./bindings.ts";
import { DUE, releaseDue } from "./kept_events.ts";
import { FOR_ADMIN, type Link, type Operations, respond } from "./link.ts";
import { ObjectSql, type ObjectStorage } from "./object_sql.ts";
import { ObjectOutbox, outboxTimeOf } from "./outbox.ts";
import { pauseAfter } from "./pauses.ts";
import { ObjectStore } from "./store.ts";
import { logRefusal, sendEach, UnsentMessages } from "./unsent.ts";
import { WorkflowAlarms } from "./workflow_alarms.ts";

/** An alarm that is overdue by this many ms may have been given up. Cloudflare's own retries end after the sixth. */
const OVERDUE = 5_000;

/** The class to export for the binding `MUON`. */
export type MuonObjectClass = new (state: unknown, environment: unknown) => {
  /** Responds to muon's drivers. */
  fetch(request: Request): Promise<Response>;
  /** Publishes the events that are due, or runs a job. */
  alarm(): Promise<void>;
};

/** What a Worker has even if its services cannot start. */
export interface Basics {
  /** The clock of alarms, and the source of ids. */
  readonly system: System;
  /** Gets the failures of alarms and starts. */
  readonly log: Logger;
}

/** What objects need of the Worker that exports their class. */
export interface ObjectHost {
  /** Names of its jobs. */
  readonly jobs: readonly string[];
  /** Returns the times of a job; `undefined` for a workflow. */
  readonly timesOf: (job: string) => JobTimes | undefined;
  /** Creates clock and log. */
  readonly basics: (environment: EdgeEnvironment) => Basics;
  /** Starts its services. They use stores meanwhile, so no operation may wait for this. */
  readonly start: (environment: EdgeEnvironment, waitUntil: WaitUntil) => Promise<EdgeCore>;
  /** Wakes the object of one of its jobs. */
  readonly wake: (job: string, core: EdgeCore, environment: EdgeEnvironment) => Promise<void>;
  /** Returns the operations of `withAdmin`, by name. @default {the Worker has none} */
  readonly adminOperations?: (parts: ObjectParts) => object;
}

/** The inside of an object. */
export interface ObjectParts {
  /** What it does for Workers. */
  readonly operations: Operations;
  /** Its entries. */
  readonly sql: ObjectSql;
  /** Makes its alarm look for due work now. */
  readonly wake: () => void;
  /** The log of its Worker. */
  readonly log: Logger;
}

interface ObjectState {
  readonly storage: ObjectStorage;
  waitUntil(promise: Promise<unknown>): void;
  blockConcurrencyWhile(work: () => Promise<void>): Promise<void>;
}

/** Creates the class for a Worker. */
export function objectClass(host: ObjectHost): MuonObjectClass {
  return class extends MuonObject {
    constructor(state: unknown, environment: unknown) {
      super(host, state as ObjectState, environment as EdgeEnvironment);
    }
  };
}

class MuonObject {
  readonly #host: ObjectHost;
  readonly #state: ObjectState;
  readonly #environment: EdgeEnvironment;
  readonly #system: System;
  readonly #log: Logger;
  #opened: ObjectSql | undefined;
  #uniqueFields: SqlUnique | undefined;
  #workflowAlarms: WorkflowAlarms | undefined;
  #objectOutbox: ObjectOutbox | undefined;
  #unsentMessages: UnsentMessages | undefined;
  /** The time of the alarm. It is kept here, so that a commit and its alarm are stored together. */
  #alarm = Infinity;

  constructor(host: ObjectHost, state: ObjectState, environment: EdgeEnvironment) {
    this.#host = host;
    this.#state = state;
    this.#environment = environment;
    const { system, log } = host.basics(environment);
    this.#system = system;
    this.#log = log;
    void state.blockConcurrencyWhile(async () => {
      this.#alarm = await state.storage.getAlarm() ?? Infinity;
    });
  }

  fetch(request: Request): Promise<Response> {
    return respond(request, this.#perform);
  }

  async alarm(): Promise<void> {
    const { clock } = this.#system;
    this.#alarm = Infinity;
    let failingSince: string | undefined;
    try {
      // The end of the restore sets the alarm again.
      if (this.#sql.restoring !== undefined) return;
      failingSince = this.#sql.note("failing");
      if (this.#sql.needsCleanUp) this.#sql.cleanUp();
      this.#wakeAt(await this.#work());
      if (this.#sql.needsCleanUp) this.#wakeAt(clock.wall());
      if (failingSince !== undefined) this.#sql.setNote("failing", undefined);
    } catch (error) {
      const pause = pauseAfter(clock.wall() - Number(failingSince ?? clock.wall()));
      this.#log.error("an alarm has failed, and is tried again", { pause, error });
      this.#wakeAt(clock.wall() + pause);
      // The object leaves memory during a long pause.
      if (failingSince === undefined) this.#opened?.setNote("failing", String(clock.wall()));
    }
  }

  get #sql(): ObjectSql {
    try {
      // Without SQLite, the property is missing or throws.
      void this.#state.storage.sql.exec;
    } catch (cause) {
      const text = 'The class MuonObject has no SQLite: list it under "new_sqlite_classes" in wrangler.jsonc';
      throw new MuonError("failed_precondition", text, { id: "muon.cloudflare", cause });
    }
    return this.#opened ??= new ObjectSql(this.#state.storage, this.#system.clock);
  }

  get #unique(): SqlUnique {
    return this.#uniqueFields ??= new SqlUnique(this.#sql.constraints, {
      get: async (key) => await this.#sql.get(key),
      find: async (query) => await this.#sql.find(query),
      commit: async (steps) => await this.#commit(steps),
    });
  }

  get #workflows(): WorkflowAlarms {
    return this.#workflowAlarms ??= new WorkflowAlarms(this.#sql, this.#host.jobs);
  }

  get #outbox(): ObjectOutbox {
    return this.#objectOutbox ??= new ObjectOutbox(this.#sql, this.#system.clock);
  }

  get #unsent(): UnsentMessages {
    return this.#unsentMessages ??= new UnsentMessages(this.#sql, this.#system, this.#log);
  }

  readonly #operations: Operations = {
    get: (key) => this.#sql.get(key),
    list: (range) => this.#sql.list(range),
    changes: (watch) => this.#sql.changes(watch),
    report: (queries) => this.#sql.report(queries),
    resend: (messages) => this.#wakeAt(this.#unsent.keep(messages)),
    find: ({ withRowsRead, ...query }) => {
      const entries = this.#sql.find(query);
      return withRowsRead ? { entries, rowsRead: rowsReadFor(entries) } : entries;
    },
    count: (filter) => this.#sql.count(filter),
    index: (field) => this.#sql.index(field),
    findWithOptions: (query) => this.#operations.find(query),
    countWithOptions: (filter) => this.#sql.count(filter),
    indexList: (field) => this.#sql.index(field),
    indexCompound: (fields) => this.#sql.index(fields),
    commit: (steps) => this.#unique.commit(steps),
    addUnique: (field) => this.#unique.add(field),
    listUnique: () => this.#unique.list(),
    dropUnique: (field) => this.#unique.drop(field),
    wake: (job) => {
      if (!this.#host.jobs.includes(job)) {
        const text =
          `The objects of ${OBJECTS} do not have the job ${job}: bind this Worker's own class, without script_name`;
        throw new MuonError("failed_precondition", text, { id: "muon.cloudflare" });
      }
      if (this.#sql.note("job") !== job) this.#sql.setNote("job", job);
      const now = this.#system.clock.wall();
      // Each new isolate asks, but only a new deployment can have another schedule.
      const plan = this.#planOf(job, this.#alarm);
      if (plan === undefined || plan !== this.#sql.note("plan") || this.#alarm < now) this.#wakeAt(now);
    },
  };

  #commit(steps: readonly KvStep[]): number | undefined {
    this.#wakeAt(this.#workflows.note(steps, { isRestore: this.#sql.restoring !== undefined }));
    const revision = this.#sql.commit(steps);
    const now = this.#system.clock.wall();
    if (this.#sql.needsCleanUp) this.#wakeAt(now);
    if (revision === undefined) return undefined;
    this.#outbox.committed(steps);
    this.#wakeAt(Math.min(...steps.map((step) => timeOf(step, now))));
    return revision;
  }

  readonly #perform: Link = async (operation, input): Promise<never> => {
    const isForAdmin = operation.startsWith(FOR_ADMIN);
    if (!isForAdmin) this.#refuseDuringRestore();
    const operations = isForAdmin ? this.#adminOperations() : this.#operations;
    const name = isForAdmin ? operation.slice(FOR_ADMIN.length) : operation;
    if (Object.hasOwn(operations, name)) return await Reflect.get(operations, name)(input) as never;
    throw ownError(
      "unimplemented",
      `The Durable Object has no operation "${operation}": update its Worker`,
    );
  };

  #adminOperations(): object {
    const wake = (): void => this.#wakeAt(this.#system.clock.wall());
    const operations = this.#host.adminOperations?.({
      operations: this.#operations,
      sql: this.#sql,
      wake,
      log: this.#log,
    });
    if (operations !== undefined) return operations;
    throw ownError(
      "failed_precondition",
      "The Worker of this store must export the MuonObject of withAdmin(app)",
    );
  }

  /** Jobs and workflows have alarms in other objects, so only this keeps them away from half of the entries. */
  #refuseDuringRestore(): void {
    if (this.#sql.restoring === undefined) return;
    const text = "The store is being restored. If muon store restore was interrupted, repeat it";
    throw new MuonError("unavailable", text, { id: "muon.cloudflare" });
  }

  /** The alarm's own commits leave no events to a request, and the alarm finds its next time by itself. */
  readonly #performInAlarm: Link = async (operation, input): Promise<never> =>
    (operation === "commit" && this.#sql.restoring === undefined
      ? this.#sql.commit(input as KvStep[])
      : await this.#perform(operation, input)) as never;

  /** Returns the time of the next alarm. */
  async #work(): Promise<number> {
    const { clock } = this.#system;
    const waitUntil: WaitUntil = (promise) => this.#state.waitUntil(promise);
    const start = (): Promise<EdgeCore> => this.#host.start(this.#environment, waitUntil);
    const job = this.#sql.note("job");
    if (job !== undefined) {
      const next = await (await start()).runJobs(waitUntil, job);
      this.#sql.setNote("plan", this.#planOf(job, next));
      return next;
    }
    const wake = async (workflow: string): Promise<void> =>
      await this.#host.wake(workflow, await start(), this.#environment);
    await using kv = new ObjectStore(this.#performInAlarm, clock);
    return Math.min(
      await this.#workflows.wakeDue(clock.wall(), wake),
      await releaseDue(this.#sql, (body) => this.#sendToAll(body), clock.wall()),
      await this.#unsent.resend(queuesOf(this.#environment)),
      await this.#outbox.relay({ kv, start, waitUntil }),
    );
  }

  /** Describes an alarm, and the schedule that it was computed from. */
  #planOf(job: string, alarm: number): string | undefined {
    const times = this.#host.timesOf(job);
    return times && JSON.stringify({ ...times, alarm });
  }

  /** Sends an event for later to all queues. Those that refuse it get it later. */
  async #sendToAll(body: Uint8Array): Promise<void> {
    const queues = queuesOf(this.#environment);
    if (queues.size === 0) throw new Error("the Worker has no binding of a queue any more");
    const refusals = await sendEach([...queues.keys()].map((binding) => ({ binding, body })), queues);
    if (refusals.length === 0) return;
    if (refusals.length === queues.size) throw refusals[0]!.error;
    this.#unsent.keep(refusals.map(({ message }) => message));
    for (const refusal of refusals) logRefusal(this.#log, refusal);
  }

  #wakeAt(time: number): void {
    if (this.#opened?.restoring !== undefined) return;
    const now = this.#system.clock.wall();
    if (time === Infinity || (time >= this.#alarm && this.#alarm > now - OVERDUE)) return;
    this.#alarm = Math.max(now, Math.min(time, this.#alarm));
    // If this fails, the object is reset, and the responses that wait for it are not sent.
    void this.#state.storage.setAlarm(this.#alarm);
  }
}

function timeOf(step: KvStep, now: number): number {
  return step.value && step.key.startsWith(DUE) ? Number(step.key.split("/", 2)[1]) : outboxTimeOf(step, now);
}
