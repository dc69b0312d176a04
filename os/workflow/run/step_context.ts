/**
 * The context in which a run works: that of a step, of an undo, and of the calls to a child in another service.
 *
 * @module
 */

import { ACCOUNT, CARRIED_ACCOUNT, decodeAccount } from "../../../runtime/events/credentials.ts";
import type { JobHost } from "../../../runtime/mesh/jobs.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { type Carrier, ServerCall } from "../../../runtime/server/server_call.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import type { ReportsProgress } from "../progress.ts";
import type { JournalStartEntry } from "../replay/journal_entries.ts";
import type { Task } from "../replay/tasks.ts";
import { publicId } from "../store/run_id.ts";

/** The run that a context belongs to. */
export interface StepScope {
  /** The dependencies of the workflow's engine. */
  readonly dependencies: EngineDependencies;
  /** The method, and what the context of a step needs. */
  readonly host: JobHost;
  /** The id under which the run is stored. */
  readonly id: string;
  /** The run's first journal entry, which has the metadata and the account that steps inherit. */
  readonly start: JournalStartEntry;
}

/**
 * The context of a step. Its logger adds the run and the step to each line, instead of the topic that an event's logger
 * adds.
 */
export class StepContext extends ServerCall implements ReportsProgress {
  onProgress: ReportsProgress["onProgress"];
  readonly #log: () => Logger;

  constructor({ dependencies, host, id, start }: StepScope, step: Task, carrier: Carrier) {
    const { member, settings: { errors } } = dependencies.workflow;
    super(host.server, {
      service: host.service,
      definition: { name: member, member, idempotent: true, errors },
      endpoint: member,
      kind: "event",
      input: undefined,
      metadata: Metadata.trusted(new Map(start.metadata)),
      carrier,
    });
    this.#log = () =>
      dependencies.log.with({ run: publicId(id), [step.type]: step.name, trace: this.traceId });
    if (start.account === undefined) return;
    this.values.set(ACCOUNT, decodeAccount(start.account));
    this.values.set(CARRIED_ACCOUNT, {
      account: start.account,
      forwards: host.service.forward.includes("authorization"),
    });
  }

  override get log(): Logger {
    return this.#log();
  }
}
