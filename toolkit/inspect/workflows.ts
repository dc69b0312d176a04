/**
 * Finds workflows, and queries their nodes about runs. The queries go through the nodes, because only a service can
 * reach its own store.
 *
 * @module
 */

import { type Store, stores } from "../../os/kv/stores.ts";
import { type NodeAccess, streamAsOwner } from "../../os/shared/owner_call.ts";
import { isOnEdge, type RegisteredNode, registeredNodesOf } from "../../os/shared/registered_nodes.ts";
import { countFailures } from "../../os/workflow/inspect/failure_groups.ts";
import {
  type FailureCount,
  joinResponseMessages,
  type OperatorAction,
  type OperatorRequest,
  type OperatorResponses,
  type OrphanedWorkflow,
  type PauseAction,
  type WorkflowSummary,
} from "../../os/workflow/inspect/messages.ts";
import { changePause, type PauseResult } from "../../os/workflow/inspect/pause_call.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { WORKFLOW, WORKFLOW_BUCKET } from "../../os/workflow/names.ts";
import { CommandError } from "../../runtime/config/settings.ts";
import { type CommandLineWithTimeout, describeRecord } from "./describe_record.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { redactValue } from "../../runtime/tracing/redacted_values.ts";
import type { CommandLine } from "../process/command_line.ts";
import { isUnlisted } from "../../web/gateway/unlisted_methods.ts";

/** A workflow that some nodes run. */
export interface DeployedWorkflow {
  readonly service: string;
  /** The name of the workflow's method. */
  readonly workflow: string;
  /** The registry records of the service's versions that have the workflow. */
  readonly records: readonly ServiceRecord[];
}

/** A workflow with its summary, or with the reason why it has none. */
export interface WorkflowOverview
  extends Omit<DeployedWorkflow, "records">, Partial<WorkflowSummary>, Partial<FailureCount> {
  readonly error?: string;
  /** The reason why the failed runs could not be counted, although the summary could be read. */
  readonly uncounted?: string;
}

/** A request fails after this many nodes were unreachable. */
const MAX_UNREACHABLE_NODES = 3;
/** How long a node has to begin its response, in ms. It may have to read a whole journal. */
const DEFAULT_NODE_TIMEOUT = 5_000;
/**
 * Limits on the requests for one count of failed runs. A count searches up to 200,000 runs for failures without
 * an index key, and groups up to 20,000 failed runs.
 */
const COUNT_LIMITS = { searches: 40, pages: 40 } as const;

/** A client through which an operator's tools query and change the workflows of a mesh. */
export class WorkflowOperatorClient {
  readonly #line: CommandLineWithTimeout;
  readonly #signal: AbortSignal;
  /**
   * For each node id, the sequence number of the node's last failed request. Nodes are tried in this order, so the node
   * that failed most recently comes last.
   */
  readonly #lastFailureByNode = new Map<string, number>();
  #failureCount = 0;

  constructor(line: CommandLine, signal: AbortSignal) {
    this.#line = line as CommandLineWithTimeout;
    this.#signal = signal;
  }

  /**
   * Finds a workflow by name in the records of a service.
   *
   * @throws {CommandError} If the service has no workflow with that name.
   */
  async findWorkflow(records: readonly ServiceRecord[], workflow: string): Promise<DeployedWorkflow> {
    const workflows = await this.#findWorkflows(records);
    // Also accept the name of the method, because a parent knows only that until its child's service has responded.
    const storedName = records.flatMap(({ endpoints }) => endpoints)
      .find(({ metadata }) => metadata.member === `${workflow}Start`)?.metadata[WORKFLOW];
    const target = workflows.find((candidate) => candidate.workflow === workflow) ??
      workflows.find((candidate) => candidate.workflow === storedName);
    if (target !== undefined) return target;
    throw new CommandError(`${records[0]!.name} has no workflow ${workflow}`, { next: "muon workflows" });
  }

  /** Returns the workflows of some services, in the order of their names. */
  async #findWorkflows(records: readonly ServiceRecord[]): Promise<DeployedWorkflow[]> {
    const workflowsPerRecord = await Promise.all(
      records.map(async (record) =>
        [...new Set(await this.#workflowNamesIn(record))].map((workflow) => ({ record, workflow }))
      ),
    );
    const entriesByWorkflow = Map.groupBy(
      workflowsPerRecord.flat(),
      ({ record, workflow }) => `${record.name} ${workflow}`,
    );
    return [...entriesByWorkflow].sort(([a], [b]) => a < b ? -1 : 1).map(([, group]) => ({
      service: group[0]!.record.name,
      workflow: group[0]!.workflow,
      records: group.map(({ record }) => record),
    }));
  }

  /**
   * Sends a request to one of a workflow's nodes, and tries further nodes while a node or its store is unreachable. The
   * progress of a run is redacted, except in an export.
   *
   * @throws {MuonError} The error of the last node.
   */
  async sendRequest<A extends OperatorAction>(
    { service, workflow, records }: DeployedWorkflow,
    request: OperatorRequest<A>,
  ): Promise<OperatorResponses[A]> {
    const nodeAccess = await this.#nodeAccess();
    // Omit the fields without a value, because a node refuses any field that it does not know, even an empty one.
    const fields = Object.entries({ ...request, workflow }).filter((
      [, value],
    ) => value !== undefined);
    const callRequest = {
      endpoint: "Debug.Workflows",
      input: Object.fromEntries(fields),
      signal: this.#signal,
    };
    const candidateNodes = registeredNodesOf(records).filter(({ node }) => !isOnEdge(node));
    const rankOf = ({ node }: RegisteredNode): number => this.#lastFailureByNode.get(node.id) ?? 0;
    const failures: MuonError[] = [];
    for (const candidateNode of candidateNodes.sort((a, b) => rankOf(a) - rankOf(b))) {
      try {
        const response = await joinResponseMessages<A>(streamAsOwner(nodeAccess, candidateNode, callRequest));
        return request.action === "export" ? response : withRedactedProgress(response);
      } catch (thrown) {
        this.#signal.throwIfAborted();
        const error = MuonError.from(thrown);
        if (!isUnreachable(error) || !(error.notProcessed || isSafeToRepeat(request))) throw error;
        failures.push(error);
        this.#lastFailureByNode.set(candidateNode.node.id, ++this.#failureCount);
        if (failures.length === MAX_UNREACHABLE_NODES) break;
      }
    }
    throw failures.at(-1) ??
      new MuonError("unimplemented", `${service} runs on the edge: ask its Worker at /.muon/workflows`);
  }

  /** Pauses a workflow, or ends its pause. */
  async changePause(
    { service, workflow, records }: DeployedWorkflow,
    action: PauseAction,
  ): Promise<PauseResult> {
    const openStore = async (): Promise<Store> => {
      const store = (await this.#line.mesh()).use(stores).of(WORKFLOW_BUCKET);
      store.leaveEvents();
      return store;
    };
    const pauseCall = { service, workflow, action, signal: this.#signal };
    return await changePause(
      { ...await this.#nodeAccess(), openStore },
      registeredNodesOf(records),
      pauseCall,
    );
  }

  async #nodeAccess(): Promise<NodeAccess> {
    const { system, flags: { timeout = DEFAULT_NODE_TIMEOUT } } = this.#line;
    return { caller: await this.#line.caller(), system, timeout };
  }

  /** Returns the summary of each workflow of some services. */
  async overview(records: readonly ServiceRecord[]): Promise<WorkflowOverview[]> {
    return await Promise.all((await this.#findWorkflows(records)).map(async (target) => {
      const summary = await this.#summarizeWorkflow(target);
      return summary.error === undefined ? { ...summary, ...await this.#countFailures(target) } : summary;
    }));
  }

  /**
   * Returns the workflows that have due runs, but that no service in `records` serves. For each service with a
   * workflow, one node searches its store. A node that fails is skipped, because the overview already reports its
   * error.
   */
  async orphans(records: readonly ServiceRecord[]): Promise<OrphanedWorkflow[]> {
    const knownWorkflows = await this.#findWorkflows(records);
    const nameOf = ({ service, workflow }: Omit<DeployedWorkflow, "records">): string =>
      `${service}/${workflow}`;
    const servedNames = knownWorkflows.map(nameOf);
    const orphansPerService = await Promise.all(
      [...Map.groupBy(knownWorkflows, ({ service }) => service).values()].map(async ([workflow]) => {
        try {
          return (await this.sendRequest(workflow!, { action: "orphans", served: servedNames })).orphans;
        } catch {
          this.#signal.throwIfAborted();
          return [];
        }
      }),
    );
    return [...new Map(orphansPerService.flat().map((orphan) => [nameOf(orphan), orphan])).values()];
  }

  async #countFailures(
    target: DeployedWorkflow,
  ): Promise<FailureCount | Pick<WorkflowOverview, "uncounted">> {
    try {
      return await countFailures((request) => this.sendRequest(target, request), COUNT_LIMITS);
    } catch (error) {
      this.#signal.throwIfAborted();
      return { uncounted: MuonError.from(error).detail };
    }
  }

  /**
   * Queries each version of the service, and returns the summary of the newest workflow version. Only the newest code
   * can tell that no node is able to execute a run.
   */
  async #summarizeWorkflow({ records, ...names }: DeployedWorkflow): Promise<WorkflowOverview> {
    const summaries = await Promise.all(
      [...Map.groupBy(records, ({ version }) => version).values()].map(
        async (ofVersion): Promise<WorkflowOverview> => {
          try {
            return {
              ...names,
              ...await this.sendRequest({ ...names, records: ofVersion }, { action: "summary" }),
            };
          } catch (error) {
            this.#signal.throwIfAborted();
            return { ...names, error: MuonError.from(error).detail };
          }
        },
      ),
    );
    return summaries.reduce((newest, other) => (other.version ?? 0) > (newest.version ?? 0) ? other : newest);
  }

  async #workflowNamesIn(record: ServiceRecord): Promise<readonly string[]> {
    if (!isUnlisted(record)) return record.endpoints.flatMap(({ metadata }) => metadata[WORKFLOW] ?? []);
    const { describe } = await describeRecord(this.#line, record, this.#signal);
    return describe?.workflows?.map(({ name }) => name) ?? [];
  }
}

/** Redacts the progress of a run, or of each run of a list, because a step may report a signed link or a token. */
function withRedactedProgress<T>(response: T): T {
  const { progress, runs } = Object(response);
  if (Array.isArray(runs)) return { ...response, runs: runs.map(withRedactedProgress) };
  return progress === undefined ? response : { ...response, progress: redactValue(progress) };
}

/** Whether another node, or the same node a little later, may serve a request that has failed. */
export function isUnreachable({ status }: MuonError): boolean {
  return status === "unavailable" || status === "deadline_exceeded";
}

/**
 * Whether a request that may have been processed can be repeated on another node. `noEffect` gives a step a new key, so
 * a repeat could replace a key that has taken effect in the meantime. A request with selected `runs` is safe, because
 * their marks prevent that.
 */
function isSafeToRepeat({ noEffect, runs }: OperatorRequest): boolean {
  return !noEffect || runs !== undefined;
}
