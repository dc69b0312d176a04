/**
 * The class of muon's Durable Objects. Depending on its name, an object is a store, holds the events of a Worker, or
 * runs one job or workflow. Each object has its own alarm, so a slow job delays nothing else.
 *
 * @module
 */

import type { EdgeCore } from "../../core/core.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import type { WaitUntil } from "../../core/invocation.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import { SqlUniqueFields } from "../../../os/store/sql.ts";
import type { JobScheduleSpec } from "../../../os/sync/every.ts";
import { OBJECTS_BINDING, queuesOf } from "./bindings.ts";
import { DELAYED_EVENT_PREFIX, publishDueEvents } from "./stored_events.ts";
import {
  ADMIN_OPERATION_PREFIX,
  type DurableObjectClient,
  type DurableObjectOperations,
  handleObjectRequest,
} from "./object_client.ts";
import { ObjectSql, type ObjectStorage } from "./object_sql.ts";
import { ObjectOutbox, outboxAlarmTimeOf } from "./outbox.ts";
import { retryDelayAfter } from "./retry_delays.ts";
import { ObjectStore } from "./store.ts";
import { logRefusal, sendToQueues, UnsentMessages } from "./unsent.ts";
import { WorkflowAlarms } from "./workflow_alarms.ts";

/**
 * An alarm that is overdue by this many ms is set again, because Cloudflare may have abandoned it. Cloudflare retries
 * an alarm only six times.
 */
const ALARM_OVERDUE_MARGIN = 5_000;

/** The Durable Object class that a Worker exports for the binding `MUON`. */
export type MuonObjectClass = new (state: unknown, environment: unknown) => {
  /** Handles the requests of muon's drivers. */
  fetch(request: Request): Promise<Response>;
  /** Publishes the events that are due, or runs a job. */
  alarm(): Promise<void>;
};

/** The system and the logger, which a Worker has even if its services cannot start. */
export interface SystemAndLogger {
  /** Provides the clock for alarms, and random ids. */
  readonly system: System;
  /** The logger for failed alarms and failed starts. */
  readonly log: Logger;
}

/** What a Durable Object needs from the Worker that exports its class. */
export interface DurableObjectHost {
  /** The names of the Worker's jobs and workflows. */
  readonly jobs: readonly string[];
  /** Returns the schedule of a job, or `undefined` for a workflow. */
  readonly timesOf: (job: string) => JobScheduleSpec | undefined;
  /** Creates the system and the logger, without starting the services. */
  readonly systemAndLogOf: (environment: EdgeEnvironment) => SystemAndLogger;
  /**
   * Starts the Worker's services. No store operation may wait for this function, because the services use stores while
   * they start.
   */
  readonly start: (environment: EdgeEnvironment, waitUntil: WaitUntil) => Promise<EdgeCore>;
  /** Wakes the Durable Object of one of the Worker's jobs. */
  readonly wake: (job: string, core: EdgeCore, environment: EdgeEnvironment) => Promise<void>;
  /** Creates the operations that `withAdmin` adds, by name. @default {the Worker has no admin operations} */
  readonly adminOperations?: (parts: DurableObjectInternals) => object;
}

/** The internals of a Durable Object that the admin operations use. */
export interface DurableObjectInternals {
  /** The operations that the object offers to Workers. */
  readonly operations: DurableObjectOperations;
  /** The object's stored entries. */
  readonly sql: ObjectSql;
  /** Sets the object's alarm to now, so that it checks for due work. */
  readonly wake: () => void;
  /** The logger of the object's Worker. */
  readonly log: Logger;
}

interface ObjectState {
  readonly storage: ObjectStorage;
  waitUntil(promise: Promise<unknown>): void;
  blockConcurrencyWhile(work: () => Promise<void>): Promise<void>;
}

/** Creates the Durable Object class for a Worker. */
export function createDurableObjectClass(host: DurableObjectHost): MuonObjectClass {
  return class extends MuonObject {
    constructor(state: unknown, environment: unknown) {
      super(host, state as ObjectState, environment as EdgeEnvironment);
    }
  };
}

class MuonObject {
  readonly #host: DurableObjectHost;
  readonly #state: ObjectState;
  readonly #environment: EdgeEnvironment;
  readonly #system: System;
  readonly #log: Logger;
  #openedSql: ObjectSql | undefined;
  #uniqueFields: SqlUniqueFields | undefined;
  #workflowAlarms: WorkflowAlarms | undefined;
  #objectOutbox: ObjectOutbox | undefined;
  #unsentMessages: UnsentMessages | undefined;
  /**
   * The time of the alarm. It is cached in memory, so that a commit can set the alarm without an `await`, and both are
   * stored together.
   */
  #alarmTime = Infinity;

  constructor(host: DurableObjectHost, state: ObjectState, environment: EdgeEnvironment) {
    this.#host = host;
    this.#state = state;
    this.#environment = environment;
    const { system, log } = host.systemAndLogOf(environment);
    this.#system = system;
    this.#log = log;
    void state.blockConcurrencyWhile(async () => {
      this.#alarmTime = await state.storage.getAlarm() ?? Infinity;
    });
  }

  fetch(request: Request): Promise<Response> {
    return handleObjectRequest(request, this.#performOperation);
  }

  async alarm(): Promise<void> {
    const { clock } = this.#system;
    this.#alarmTime = Infinity;
    let failingSince: string | undefined;
    try {
      // Do nothing during a restore. The end of the restore sets the alarm again.
      if (this.#sql.restoring !== undefined) return;
      failingSince = this.#sql.note("failing");
      if (this.#sql.needsCleanUp) this.#sql.cleanUp();
      this.#wakeAt(await this.#runDueWork());
      if (this.#sql.needsCleanUp) this.#wakeAt(clock.wall());
      if (failingSince !== undefined) this.#sql.setNote("failing", undefined);
    } catch (error) {
      const retryDelay = retryDelayAfter(clock.wall() - Number(failingSince ?? clock.wall()));
      this.#log.error("an alarm has failed, and is tried again", { pause: retryDelay, error });
      this.#wakeAt(clock.wall() + retryDelay);
      // Store when the failures began, because Cloudflare evicts the object from memory during a long pause.
      if (failingSince === undefined) this.#openedSql?.setNote("failing", String(clock.wall()));
    }
  }

  get #sql(): ObjectSql {
    try {
      // Check that the class has SQLite storage. Without it, this property is missing or throws.
      void this.#state.storage.sql.exec;
    } catch (cause) {
      const text = 'The class MuonObject has no SQLite: list it under "new_sqlite_classes" in wrangler.jsonc';
      throw new MuonError("failed_precondition", text, { id: "muon.cloudflare", cause });
    }
    return this.#openedSql ??= new ObjectSql(this.#state.storage, this.#system.clock);
  }

  get #unique(): SqlUniqueFields {
    return this.#uniqueFields ??= new SqlUniqueFields(this.#sql.constraints, {
      get: async (key) => await this.#sql.get(key),
      find: async (query) => await this.#sql.find(query),
      commit: async (steps) => await this.#commitSteps(steps),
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

  readonly #operations: DurableObjectOperations = {
    get: (key) => this.#sql.get(key, { withExpiry: true }),
    list: (range) => this.#sql.list(range),
    changes: (watch) => this.#sql.changes(watch),
    report: (queries) => this.#sql.report(queries),
    resend: (messages) => this.#wakeAt(this.#unsent.store(messages)),
    find: ({ withRowsRead, ...query }) => {
      let rowsRead = 0;
      const entries = this.#sql.find(query, (rows) => rowsRead = rows);
      return withRowsRead ? { entries, rowsRead } : entries;
    },
    count: (filter) => this.#sql.count(filter),
    index: (field) => this.#sql.index(field),
    commit: (steps) => this.#unique.commit(steps),
    addUnique: (field) => this.#unique.add(field),
    listUnique: () => this.#unique.list(),
    dropUnique: (field) => this.#unique.drop(field),
    wake: (job) => {
      if (!this.#host.jobs.includes(job)) {
        const text =
          `The objects of ${OBJECTS_BINDING} do not have the job ${job}: bind this Worker's own class, without script_name`;
        throw new MuonError("failed_precondition", text, { id: "muon.cloudflare" });
      }
      if (this.#sql.note("job") !== job) this.#sql.setNote("job", job);
      const now = this.#system.clock.wall();
      // Leave the alarm as it is if it was computed from the same schedule and is not overdue. Every new isolate sends
      // this request, but only a new deployment can change the schedule.
      const fingerprint = this.#scheduleFingerprintOf(job, this.#alarmTime);
      if (fingerprint === undefined || fingerprint !== this.#sql.note("plan") || this.#alarmTime < now) {
        this.#wakeAt(now);
      }
    },
  };

  #commitSteps(steps: readonly KvStep[]): number | undefined {
    this.#wakeAt(this.#workflows.note(steps, { isRestore: this.#sql.restoring !== undefined }));
    const revision = this.#sql.commit(steps);
    const now = this.#system.clock.wall();
    if (this.#sql.needsCleanUp) this.#wakeAt(now);
    if (revision === undefined) return undefined;
    this.#outbox.onCommitted(steps);
    this.#wakeAt(Math.min(...steps.map((step) => alarmTimeOf(step, now))));
    return revision;
  }

  readonly #performOperation: DurableObjectClient = async (operation, input): Promise<never> => {
    const isForAdmin = operation.startsWith(ADMIN_OPERATION_PREFIX);
    if (!isForAdmin) this.#refuseDuringRestore();
    const operations = isForAdmin ? this.#adminOperations() : this.#operations;
    const name = isForAdmin ? operation.slice(ADMIN_OPERATION_PREFIX.length) : operation;
    if (Object.hasOwn(operations, name)) return await Reflect.get(operations, name)(input) as never;
    throw ownError(
      "unimplemented",
      `The Durable Object has no operation "${operation}": update its Worker`,
    );
  };

  #adminOperations(): object {
    const wakeNow = (): void => this.#wakeAt(this.#system.clock.wall());
    const operations = this.#host.adminOperations?.({
      operations: this.#operations,
      sql: this.#sql,
      wake: wakeNow,
      log: this.#log,
    });
    if (operations !== undefined) return operations;
    throw ownError(
      "failed_precondition",
      "The Worker of this store must export the MuonObject of withAdmin(app)",
    );
  }

  /**
   * Throws while a restore is unfinished. Jobs and workflows have their alarms in other objects, so only this check
   * stops them from using a partly restored store.
   */
  #refuseDuringRestore(): void {
    if (this.#sql.restoring === undefined) return;
    const text = "The store is being restored. If muon store restore was interrupted, repeat it";
    throw new MuonError("unavailable", text, { id: "muon.cloudflare" });
  }

  /**
   * Performs the store operations of the alarm itself. Its commits skip the usual bookkeeping: they reserve no outbox
   * events for a request, and the alarm computes its own next time.
   */
  readonly #performInAlarm: DurableObjectClient = async (operation, input): Promise<never> =>
    (operation === "commit" && this.#sql.restoring === undefined
      ? this.#sql.commit(input as KvStep[])
      : await this.#performOperation(operation, input)) as never;

  /** Does the work that is due, and returns the time of the next alarm. */
  async #runDueWork(): Promise<number> {
    const { clock } = this.#system;
    const waitUntil: WaitUntil = (promise) => this.#state.waitUntil(promise);
    const start = (): Promise<EdgeCore> => this.#host.start(this.#environment, waitUntil);
    const job = this.#sql.note("job");
    if (job !== undefined) {
      const nextRunAt = await (await start()).runJobs(waitUntil, job);
      this.#sql.setNote("plan", this.#scheduleFingerprintOf(job, nextRunAt));
      return nextRunAt;
    }
    const wakeWorkflow = async (workflow: string): Promise<void> =>
      await this.#host.wake(workflow, await start(), this.#environment);
    await using kv = new ObjectStore(this.#performInAlarm, clock);
    return Math.min(
      await this.#workflows.wakeDue(clock.wall(), wakeWorkflow),
      await publishDueEvents(this.#sql, (body) => this.#sendToAll(body), clock.wall()),
      await this.#unsent.resend(queuesOf(this.#environment)),
      await this.#outbox.relay({ kv, start, waitUntil }),
    );
  }

  /**
   * Returns a text that combines a job's schedule with the alarm time computed from it, so that a change of either can
   * be detected.
   */
  #scheduleFingerprintOf(job: string, alarm: number): string | undefined {
    const times = this.#host.timesOf(job);
    return times && JSON.stringify({ ...times, alarm });
  }

  /** Sends a delayed event to all queues. If some queues refuse it, their messages are stored and resent later. */
  async #sendToAll(body: Uint8Array): Promise<void> {
    const queues = queuesOf(this.#environment);
    if (queues.size === 0) throw new Error("the Worker has no binding of a queue any more");
    const refusals = await sendToQueues([...queues.keys()].map((binding) => ({ binding, body })), queues);
    if (refusals.length === 0) return;
    if (refusals.length === queues.size) throw refusals[0]!.error;
    this.#unsent.store(refusals.map(({ message }) => message));
    for (const refusal of refusals) logRefusal(this.#log, refusal);
  }

  #wakeAt(time: number): void {
    if (this.#openedSql?.restoring !== undefined) return;
    const now = this.#system.clock.wall();
    if (time === Infinity || (time >= this.#alarmTime && this.#alarmTime > now - ALARM_OVERDUE_MARGIN)) {
      return;
    }
    this.#alarmTime = Math.max(now, Math.min(time, this.#alarmTime));
    // The result is not awaited: if setting the alarm fails, Cloudflare resets the object and sends none of the
    // responses that wait for the write.
    void this.#state.storage.setAlarm(this.#alarmTime);
  }
}

function alarmTimeOf(step: KvStep, now: number): number {
  return step.value && step.key.startsWith(DELAYED_EVENT_PREFIX)
    ? Number(step.key.split("/", 2)[1])
    : outboxAlarmTimeOf(step, now);
}
