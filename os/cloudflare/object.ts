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
import { loggerFor } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import type { KvStep } from "../store/kv.ts";
import { OBJECTS, queuesOf } from "./bindings.ts";
import { DUE, releaseDue } from "./kept_events.ts";
import { type Link, type Operations, respond } from "./link.ts";
import { ObjectSql, type ObjectStorage } from "./object_sql.ts";
import { hasOutbox, outboxTimeOf, relayOutbox } from "./outbox.ts";
import { ObjectStore } from "./store.ts";
import { WorkflowAlarms } from "./workflow_alarms.ts";

/** Pause after an alarm has failed, in ms. Cloudflare's own retries end after the sixth. */
const RETRY = 5_000;

/** The class to export for the binding `MUON`. */
export type MuonObjectClass = new (state: unknown, environment: unknown) => {
  /** Responds to muon's drivers. */
  fetch(request: Request): Promise<Response>;
  /** Publishes the events that are due, or runs a job. */
  alarm(): Promise<void>;
};

/** What objects need of the Worker that exports their class. */
export interface ObjectHost {
  /** Names of its jobs. */
  readonly jobs: readonly string[];
  /** Creates clock and log. */
  readonly system: () => System;
  /** Starts its services. They use stores meanwhile, so no operation may wait for this. */
  readonly start: (environment: EdgeEnvironment, waitUntil: WaitUntil) => Promise<EdgeCore>;
  /** Wakes the object of one of its jobs. */
  readonly wake: (job: string, core: EdgeCore, environment: EdgeEnvironment) => Promise<void>;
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
  #opened: ObjectSql | undefined;
  #workflowAlarms: WorkflowAlarms | undefined;
  /** The time of the alarm. It is kept here, so that a commit and its alarm are stored together. */
  #alarm = Infinity;

  constructor(host: ObjectHost, state: ObjectState, environment: EdgeEnvironment) {
    this.#host = host;
    this.#state = state;
    this.#environment = environment;
    this.#system = host.system();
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
    const next = await this.#work().catch((error) => {
      loggerFor(this.#system, { format: "text" }).error("an alarm has failed, and is tried again", { error });
      return clock.wall() + RETRY;
    });
    this.#wakeAt(next);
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

  get #workflows(): WorkflowAlarms {
    return this.#workflowAlarms ??= new WorkflowAlarms(this.#sql, this.#host.jobs);
  }

  readonly #operations: Operations = {
    get: (key) => this.#sql.get(key),
    list: (range) => this.#sql.list(range),
    changes: (watch) => this.#sql.changes(watch),
    find: (query) => this.#sql.find(query),
    count: (filter) => this.#sql.count(filter),
    index: (field) => this.#sql.index(field),
    commit: (steps) => {
      this.#wakeAt(this.#workflows.note(steps));
      const revision = this.#sql.commit(steps);
      const now = this.#system.clock.wall();
      if (revision !== undefined) this.#wakeAt(Math.min(...steps.map((step) => timeOf(step, now))));
      return revision;
    },
    wake: (job) => {
      if (!this.#host.jobs.includes(job)) {
        const text =
          `The objects of ${OBJECTS} do not have the job ${job}: bind this Worker's own class, without script_name`;
        throw new MuonError("failed_precondition", text, { id: "muon.cloudflare" });
      }
      if (this.#sql.note("job") !== job) this.#sql.setNote("job", job);
      // A new deployment may have another schedule.
      this.#wakeAt(this.#system.clock.wall());
    },
  };

  readonly #perform: Link = async (operation, input): Promise<never> => {
    if (Object.hasOwn(this.#operations, operation)) {
      return await this.#operations[operation](input as never) as never;
    }
    throw new MuonError(
      "unimplemented",
      `The Durable Object has no operation "${operation}": update its Worker`,
    );
  };

  /** Returns the time of the next alarm. */
  async #work(): Promise<number> {
    const { clock } = this.#system;
    const waitUntil: WaitUntil = (promise) => this.#state.waitUntil(promise);
    const start = (): Promise<EdgeCore> => this.#host.start(this.#environment, waitUntil);
    const job = this.#sql.note("job");
    if (job !== undefined) return await (await start()).runJobs(waitUntil, job);
    const wake = async (workflow: string): Promise<void> =>
      await this.#host.wake(workflow, await start(), this.#environment);
    const next = Math.min(
      await this.#workflows.wakeDue(clock.wall(), wake),
      await releaseDue(this.#sql, [...queuesOf(this.#environment).values()], clock.wall()),
    );
    if (!hasOutbox(this.#sql)) return next;
    await using kv = new ObjectStore(this.#perform, clock);
    return Math.min(next, await relayOutbox(kv, await start(), waitUntil));
  }

  #wakeAt(time: number): void {
    const now = this.#system.clock.wall();
    // An alarm that is long overdue may have been given up.
    if (time === Infinity || (time >= this.#alarm && this.#alarm > now - RETRY)) return;
    this.#alarm = Math.max(now, Math.min(time, this.#alarm));
    // If this fails, the object is reset, and the responses that wait for it are not sent.
    void this.#state.storage.setAlarm(this.#alarm);
  }
}

function timeOf(step: KvStep, now: number): number {
  return step.value && step.key.startsWith(DUE) ? Number(step.key.split("/", 2)[1]) : outboxTimeOf(step, now);
}
