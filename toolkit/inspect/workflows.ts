/**
 * Finds workflows, and asks their nodes about runs. Only a service can reach its store.
 *
 * @module
 */

import { streamAsOwner } from "../../os/nodes/owner_call.ts";
import { isOnEdge, type Place, placesOf } from "../../os/nodes/places.ts";
import { countFailures } from "../../os/workflow/inspect/failure_groups.ts";
import {
  type Action,
  type FailureCount,
  joined,
  type OperatorRequest,
  type OrphanedWorkflow,
  PROTOCOL,
  type Responses,
  type WorkflowSummary,
} from "../../os/workflow/inspect/messages.ts";
import { refusesField } from "../../os/workflow/inspect/request.ts";
import { ERROR_ID } from "../../os/workflow/replay/facts.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { WORKFLOW } from "../../runtime/model/workflow.ts";
import { CommandError } from "../../runtime/config/command_error.ts";
import { describeRecord, type LineWithTimeout } from "./describe_record.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { isUnlisted } from "../../web/gateway/unlisted_methods.ts";

/** A workflow that some nodes run. */
export interface KnownWorkflow {
  readonly service: string;
  /** Name of its method. */
  readonly workflow: string;
  /** The versions of the service that have it. */
  readonly records: readonly ServiceRecord[];
}

/** A workflow with its summary, or with the reason why it has none. */
export interface WorkflowOverview
  extends Omit<KnownWorkflow, "records">, Partial<WorkflowSummary>, Partial<FailureCount> {
  readonly error?: string;
  /** Why it has a summary, but no count of its failed runs. */
  readonly uncounted?: string;
}

/** How many nodes that cannot be reached are tried for one request. */
const MOST_TRIED = 3;
/** How long a node has to begin its response, in ms. It may have to read a whole journal. */
const TIMEOUT = 5_000;
/** A count searches up to 200,000 runs for failures of older nodes, and groups up to 20,000 failed runs. */
const COUNT_LIMITS = { searches: 40, pages: 40 } as const;
/** What the nodes of preview 4 understand. */
const PREVIEW_4: Readonly<Record<"actions" | "fields", readonly string[]>> = {
  actions: ["list", "show", "export", "cancel", "resume", "delete"],
  fields: ["id", "prefix", "state", "after", "limit"],
};

/** The workflows of a mesh, as an operator reaches them. */
export class WorkflowNodes {
  readonly #line: LineWithTimeout;
  readonly #signal: AbortSignal;
  /** By the id of a node: which setback it has last caused. Such nodes are asked last. */
  readonly #ranks = new Map<string, number>();
  #setbacks = 0;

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
   * Sends a request to a node of a workflow, and to further nodes while they or their store cannot be reached. A node of
   * preview 4 gets it only if there is no newer node, because it does not know who owns a run.
   *
   * @throws {MuonError} The error of the last node, or `unimplemented` if all nodes are too old for the request.
   */
  async ask<A extends Action>(known: KnownWorkflow, request: OperatorRequest<A>): Promise<Responses[A]> {
    if (request.action === "summary") return await this.#askSome(known, request);
    try {
      return await this.#askSome(known, { ...request, protocol: PROTOCOL });
    } catch (error) {
      if (!(error instanceof TooOld)) throw error;
      if (isForAllReleases(request)) return await this.#askSome(known, request);
      throw error.unreachable ?? error;
    }
  }

  async #askSome<A extends Action>(
    { service, workflow, records }: KnownWorkflow,
    request: OperatorRequest<A>,
  ): Promise<Responses[A]> {
    const { system, flags: { timeout = TIMEOUT } } = this.#line;
    const access = { caller: await this.#line.caller(), system, timeout };
    // A node refuses a field that it does not know, even without a value.
    const fields = Object.entries({ ...request, workflow }).filter(([, value]) => value !== undefined);
    const call = { endpoint: "Debug.Workflows", input: Object.fromEntries(fields), signal: this.#signal };
    const places = placesOf(records).filter(({ node }) => !isOnEdge(node));
    const rankOf = ({ node }: Place): number => this.#ranks.get(node.id) ?? 0;
    const failures: MuonError[] = [];
    let hasOldNode = false;
    for (const place of places.sort((a, b) => rankOf(a) - rankOf(b))) {
      try {
        return await joined<A>(streamAsOwner(access, place, call));
      } catch (thrown) {
        this.#signal.throwIfAborted();
        const error = MuonError.from(thrown);
        if (isTooNew(request, error)) hasOldNode = true;
        else if (isUnreachable(error) && (error.notProcessed || isSafeToRepeat(request))) {
          failures.push(error);
        } else throw error;
        this.#ranks.set(place.node.id, ++this.#setbacks);
        if (failures.length === MOST_TRIED) break;
      }
    }
    if (hasOldNode) throw new TooOld(service, failures.at(-1));
    throw failures.at(-1) ??
      new MuonError("unimplemented", `${service} runs on the edge: ask its Worker at /.muon/workflows`);
  }

  /** Returns the summary of each workflow of some services. */
  async overview(records: readonly ServiceRecord[]): Promise<WorkflowOverview[]> {
    return await Promise.all((await this.#find(records)).map(async (known) => {
      const summary = await this.#summarize(known);
      return summary.error === undefined ? { ...summary, ...await this.#countFailures(known) } : summary;
    }));
  }

  /**
   * Returns the workflows with due runs that none of these records has. One node of each service with a workflow searches its
   * store. A node that cannot do so is passed over: the overview has its error.
   */
  async orphans(records: readonly ServiceRecord[]): Promise<OrphanedWorkflow[]> {
    const known = await this.#find(records);
    const nameOf = ({ service, workflow }: Omit<KnownWorkflow, "records">): string =>
      `${service}/${workflow}`;
    const served = known.map(nameOf);
    const found = await Promise.all(
      [...Map.groupBy(known, ({ service }) => service).values()].map(async (ofService) => {
        for (const one of ofService) {
          try {
            return (await this.ask(one, { action: "orphans", served })).orphans;
          } catch (error) {
            this.#signal.throwIfAborted();
            // Another workflow may be on newer nodes.
            if (!(error instanceof TooOld)) break;
          }
        }
        return [];
      }),
    );
    return [...new Map(found.flat().map((orphan) => [nameOf(orphan), orphan])).values()];
  }

  async #countFailures(known: KnownWorkflow): Promise<FailureCount | Pick<WorkflowOverview, "uncounted">> {
    try {
      return await countFailures((request) => this.ask(known, request), COUNT_LIMITS);
    } catch (error) {
      this.#signal.throwIfAborted();
      return { uncounted: MuonError.from(error).detail };
    }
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

/** Whether another node, or the same node a little later, may serve a request that has failed. */
export function isUnreachable({ status }: MuonError): boolean {
  return status === "unavailable" || status === "deadline_exceeded";
}

/** Whether a node has refused a request because its release does not know it. */
function isTooNew({ action, protocol, for: purpose }: OperatorRequest, error: MuonError): boolean {
  return error.status === "invalid_argument" &&
    (action === "orphans" || action === "retried" || (protocol !== undefined && error.id !== ERROR_ID) ||
      refusesField(error, "noEffect", "latest", "olderThan") ||
      (purpose === "delete" && refusesField(error, "for")));
}

/** A second node could renew a key that has taken effect meanwhile. Selected runs have marks against that. */
function isSafeToRepeat({ noEffect, runs }: OperatorRequest): boolean {
  return !noEffect || runs !== undefined;
}

function isForAllReleases({ action, ...fields }: OperatorRequest): boolean {
  return PREVIEW_4.actions.includes(action) &&
    Object.entries(fields).every(([name, value]) => value === undefined || PREVIEW_4.fields.includes(name));
}

/** All nodes that have responded are too old for a request. */
class TooOld extends MuonError {
  /** The error of a further node, which may be newer. */
  readonly unreachable: MuonError | undefined;

  constructor(service: string, unreachable: MuonError | undefined) {
    super("unimplemented", `The nodes of ${service} are too old for this: deploy one with a newer muon`);
    this.unreachable = unreachable;
  }
}
