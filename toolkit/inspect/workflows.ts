/**
 * Finds workflows, and asks their nodes about runs. Only a service can reach its store.
 *
 * @module
 */

import { streamAsOwner } from "../../os/nodes/owner_call.ts";
import { isOnEdge, placesOf } from "../../os/nodes/places.ts";
import {
  type Action,
  joined,
  type OperatorRequest,
  type Responses,
  type WorkflowSummary,
} from "../../os/workflow/inspect/messages.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { WORKFLOW } from "../../runtime/model/workflow.ts";
import { CommandError } from "../process/command_error.ts";
import { describeRecord, type LineWithTimeout } from "./describe_record.ts";
import { type CommandLine, MuonError } from "../process/command_line.ts";
import { isUnlisted } from "./unlisted_methods.ts";

/** A workflow that some nodes run. */
export interface KnownWorkflow {
  readonly service: string;
  /** Name of its method. */
  readonly workflow: string;
  /** The versions of the service that have it. */
  readonly records: readonly ServiceRecord[];
}

/** A workflow with its summary, or with the reason why it has none. */
export interface WorkflowOverview extends Omit<KnownWorkflow, "records">, Partial<WorkflowSummary> {
  readonly error?: string;
}

/** How many nodes are tried for one request. */
const MOST_TRIED = 3;
/** How long a node has to begin its response, in ms. It may have to read a whole journal. */
const TIMEOUT = 5_000;

/** The workflows of a mesh, as an operator reaches them. */
export class WorkflowNodes {
  readonly #line: LineWithTimeout;
  readonly #signal: AbortSignal;

  constructor(line: CommandLine, signal: AbortSignal) {
    this.#line = line as LineWithTimeout;
    this.#signal = signal;
  }

  /**
   * Returns a workflow of the service with these records.
   *
   * @throws {CommandError} If there is none of that name.
   */
  async named(records: readonly ServiceRecord[], workflow: string): Promise<KnownWorkflow> {
    const known = (await this.#find(records)).find((one) => one.workflow === workflow);
    if (known !== undefined) return known;
    throw new CommandError(`${records[0]!.name} has no workflow ${workflow}`, { next: "muon workflows" });
  }

  /** Returns the workflows of some services, in the order of their names. */
  async #find(records: readonly ServiceRecord[]): Promise<KnownWorkflow[]> {
    const found = await Promise.all(
      records.map(async (record) =>
        [...new Set(await this.#namesIn(record))].map((workflow) => ({ record, workflow }))
      ),
    );
    const groups = Map.groupBy(found.flat(), ({ record, workflow }) => `${record.name} ${workflow}`);
    return [...groups].sort(([a], [b]) => a < b ? -1 : 1).map(([, group]) => ({
      service: group[0]!.record.name,
      workflow: group[0]!.workflow,
      records: group.map(({ record }) => record),
    }));
  }

  /**
   * Sends a request to a node of a workflow, and to further nodes while they or their store cannot be reached.
   *
   * @throws {MuonError} The error of the last node.
   */
  async ask<A extends Action>(
    { service, workflow, records }: KnownWorkflow,
    request: OperatorRequest<A>,
  ): Promise<Responses[A]> {
    const { system, flags: { timeout = TIMEOUT } } = this.#line;
    const access = { caller: await this.#line.caller(), system, timeout };
    const call = { endpoint: "Debug.Workflows", input: { ...request, workflow }, signal: this.#signal };
    let failure = new MuonError(
      "unimplemented",
      `${service} runs on the edge: ask its Worker at /.muon/workflows`,
    );
    for (const place of placesOf(records).filter(({ node }) => !isOnEdge(node)).slice(0, MOST_TRIED)) {
      try {
        return await joined<A>(streamAsOwner(access, place, call));
      } catch (error) {
        this.#signal.throwIfAborted();
        failure = MuonError.from(error);
        if (failure.status !== "unavailable" && failure.status !== "deadline_exceeded") break;
      }
    }
    throw failure;
  }

  /** Returns the summary of each workflow of some services. */
  async overview(records: readonly ServiceRecord[]): Promise<WorkflowOverview[]> {
    return await Promise.all((await this.#find(records)).map((known) => this.#summarize(known)));
  }

  /** Asks each version of the service: only the newest code can say that no node takes a run. */
  async #summarize({ records, ...names }: KnownWorkflow): Promise<WorkflowOverview> {
    const summaries = await Promise.all(
      [...Map.groupBy(records, ({ version }) => version).values()].map(
        async (ofVersion): Promise<WorkflowOverview> => {
          try {
            return { ...names, ...await this.ask({ ...names, records: ofVersion }, { action: "summary" }) };
          } catch (error) {
            this.#signal.throwIfAborted();
            return { ...names, error: MuonError.from(error).detail };
          }
        },
      ),
    );
    return summaries.reduce((newest, other) => (other.version ?? 0) > (newest.version ?? 0) ? other : newest);
  }

  async #namesIn(record: ServiceRecord): Promise<readonly string[]> {
    if (!isUnlisted(record)) return record.endpoints.flatMap(({ metadata }) => metadata[WORKFLOW] ?? []);
    const { describe } = await describeRecord(this.#line, record, this.#signal);
    return describe?.workflows?.map(({ name }) => name) ?? [];
  }
}
