/**
 * The endpoints that every service has: `Debug.Health`, `Debug.Ready`, `Debug.Stats`, `Debug.Describe`, `Debug.Recent`,
 * `Debug.Explain`, `Debug.Resources`, `Debug.Letters`, `Debug.Redrive`, `Debug.Discard`, `Debug.Backlog`,
 * `Debug.Reassign`, `Debug.Later`, `Debug.DeliverNow`, `Debug.CancelEvent`, `Debug.Routes`, `Debug.RunJob`, `Debug.Work`
 * and `Debug.Workflows`.
 *
 * @module
 */

import { declaredBuckets } from "../base/schema/declared_buckets.ts";
import { isDebug, RESERVED_HANDLER, type ServiceDefinition } from "../base/model/definition.ts";
import type { Context } from "../base/model/context.ts";
import { ownError } from "../base/model/own_errors.ts";
import type { LaterList, LetterList, LetterQuery, NodeBacklog, Redriven } from "../base/model/event.ts";
import type { RecentTotals } from "../base/model/recent_counts.ts";
import type { ResourceReport } from "../base/model/resource.ts";
import { type Mistakes, mistakesOf } from "../base/model/call_stats.ts";
import { CHILD_ENDED, findWorkflow, REREAD } from "./workflows.ts";
import { type RunsOnDemand, storedNameOf } from "../base/model/job.ts";
import type { Share } from "../base/model/senders.ts";
import type { SiteReport } from "../service/site_stats.ts";
import type { Decision } from "../base/model/selection.ts";
import type { ExplainRequest, Recent, RecentRequest } from "../base/model/span.ts";
import { LATENCY_BUCKETS } from "../base/util/latency.ts";
import { describeService } from "./internal/describe_service.ts";
import { EndpointStats, type ServiceEntry, type TableEntry } from "./internal/table.ts";
import type { Handler, Interceptor } from "../base/model/interceptor.ts";
import type { Intercepted } from "./internal/interceptor_needs.ts";

export type { EndpointDescription } from "../base/schema/description.ts";
export { describeService, type Description } from "./internal/describe_service.ts";

/** What the `Debug` endpoints need to know of the process. */
export interface DebugInfo {
  /** Id of the node. */
  readonly node: string;
  /** When the process started, in ms since the epoch. */
  readonly started: number;
  /** The time now, in ms since the epoch. */
  now(): number;
  /** `ok` while it accepts calls, else `starting` or `stopping`. */
  health(): string;
  /** Runs the readiness checks, and returns the reasons of those that fail. @default {there are none} */
  failing?(): Promise<Readonly<Record<string, string>>>;
  /** Returns the checks that keep the node from being ready, without running them. @default {it is ready} */
  unready?(): Health["unready"];
  /** Resolves to whether the node is ready, by a recent run of its checks. @default {{@link DebugInfo.failing} decides} */
  isReady?(): Promise<boolean>;
  /** Returns the keys of the queues and jobs of a service that the node takes as a ready node. @default {none} */
  work?(service: string): readonly string[];
  /** Returns why subscriptions cannot receive events, by their names. @default {all can} */
  deaf?(): Readonly<Record<string, string>>;
  /** Returns {@link Health.warnings}. @default {none} */
  warnings?(): Readonly<Record<string, string>>;
  /** Returns {@link Health.risks}. @default {none} */
  risks?(): Readonly<Record<string, string>>;
  /** Returns {@link Health.stalled}. @default {none} */
  stalled?(): Readonly<Record<string, string>>;
  /** Resident memory of the process, in bytes. @default {it is unknown} */
  memory?(): number | undefined;
  /** CPU time that the process has used, in ms. @default {it is unknown} */
  cpuTime?(): number | undefined;
  /** For how long the registry has been unreachable, in ms; 0 while it is reachable. */
  registryAway(): number;
  /** Returns {@link Health.unregistered}. @default {false} */
  unregistered?(): boolean;
  /** Counts the calls and events of the process. @default {there are none} */
  traffic?(): Traffic;
  /** Returns the field `recent` of a service's statistics. @default {it is not counted} */
  recent?(service: ServiceEntry): RecentStats;
  /** Returns the counts of the process's site, for only one of its services. @default {it has no site} */
  site?(service: ServiceEntry): SiteReport | undefined;
  /** The interceptors of the whole process. @default {none} */
  readonly interceptors?: Intercepted["interceptors"];
  /** Keeps the resources that a `Debug` endpoint uses open until it has ended. @default {they live as long as the process} */
  readonly keepOpen?: Interceptor;
  /** Returns the routes of `service.app`, as `GET /path`. @default {there are none} */
  routes?(): readonly string[];
  /** What only some callers may see. @default {nothing is recorded} */
  readonly records?: DebugRecords;
}

/** Responses that show errors, log lines and neighbours of a node, and so only some callers may see. */
export interface DebugRecords {
  /**
   * Checks who calls.
   *
   * @param node Id of the node in the record of the called service.
   * @throws {MuonError} `permission_denied`, with what the caller can do.
   */
  allow(caller: Pick<Context, "peer" | "metadata">, node: string): Promise<void>;
  /** Returns what was recorded, until the signal ends it. */
  recent(request: RecentRequest, signal: AbortSignal): AsyncIterable<Recent>;
  /** Returns how a node for a call would be picked now. */
  explain(request: ExplainRequest): Promise<Decision>;
  /** Counts the dead letters that this process keeps, and describes the latest `most`. */
  letters(query?: LetterQuery, most?: number): Promise<LetterList>;
  /** Delivers some of them again. */
  redrive(query: LetterQuery): Promise<Redriven>;
  /** Deletes some of them. Returns their number. */
  discard(query: LetterQuery): Promise<number>;
  /** Counts the events that wait in this process, and in its outboxes. */
  backlog(): Promise<NodeBacklog>;
  /** Moves the events in its outboxes from one broker to another. Returns their number. */
  reassign(from: string, to: string): Promise<number>;
  /** Lists the events for later in this process and in its outboxes, by `{ topic, id, limit }`. */
  later(input: unknown): Promise<LaterList>;
  /** Makes the event `{ topic, id }` due now. Returns whether there was one. */
  deliverNow(input: unknown): Promise<boolean>;
  /** Deletes the event for later `{ topic, id }`, as `ctx.cancelEvent` does. Returns whether there was one. */
  cancelEvent(input: unknown): Promise<boolean>;
  /** Returns the state of the resources that a service uses; with `only`, of those whose names begin with one of its texts. */
  resources(service: ServiceDefinition, only?: readonly string[]): Promise<readonly ResourceReport[]>;
}

/** Calls that a process made, and events that it published and handled. */
export interface Traffic {
  /** Calls to other services that are over. All services of the process share them. */
  readonly calls: readonly {
    readonly service: string;
    readonly endpoint: string;
    readonly requests: number;
    readonly errors: number;
    readonly mistakes?: Mistakes["mistakes"];
    /** The calls that the process's other services have made. @default {there are none} */
    readonly shares?: readonly Share[];
  }[];
  /** Published events. All services of the process share them. */
  readonly published: readonly {
    readonly topic: string;
    readonly requests: number;
    readonly errors: number;
    /** How many of the requests came from an outbox, to which any process may have written them. @default {0} */
    readonly relayed?: number;
    /** Events that the process wrote to an outbox, also in SQL transactions that were rolled back. @default {0} */
    readonly written?: number;
    /** The events that the process's other services have published or written. @default {there are none} */
    readonly shares?: readonly Share[];
  }[];
  /** Deliveries of events by subscription. */
  readonly handled: readonly {
    readonly service: string;
    readonly topic: string;
    /** Name of the queue; empty if there is none. */
    readonly queue: string;
    readonly requests: number;
    readonly errors: number;
  }[];
}

/** Response of `Debug.Health`. */
export interface Health {
  /** `ok`, `starting` or `stopping`. */
  readonly status: string;
  /** Why checks have failed lately, by their names, while callers prefer other nodes. @default {the node is ready} */
  readonly unready?: Readonly<Record<string, string>>;
  /** Whether the node has failed to renew its record in time, so that callers keep it without one. @default {false} */
  readonly unregistered?: boolean;
  /** Why subscriptions cannot receive events, by their names. @default {all can} */
  readonly deaf?: Readonly<Record<string, string>>;
  /** What an operator has to change on the broker's server, by the names of the subscriptions. @default {nothing} */
  readonly warnings?: Readonly<Record<string, string>>;
  /** Why outboxes have published nothing for a while, by their names. The node stays ready. @default {all publish} */
  readonly stalled?: Readonly<Record<string, string>>;
  /** How a failure can lose data, by store or broker, such as `postgres-store`. The node stays ready. @default {none} */
  readonly risks?: Readonly<Record<string, string>>;
}

/** Returns the parts of {@link Health} that are about events and servers, and leave the node ready. */
export function eventHealth(info: DebugInfo): Pick<Health, "deaf" | "warnings" | "stalled" | "risks"> {
  const parts = Object.entries({
    deaf: info.deaf?.() ?? {},
    warnings: info.warnings?.() ?? {},
    stalled: info.stalled?.() ?? {},
    risks: info.risks?.() ?? {},
  });
  return Object.fromEntries(parts.filter(([, byName]) => Object.keys(byName).length > 0));
}

/**
 * Response of `Debug.Stats`. Times are in seconds, as in Go Micro.
 *
 * A call counts as `canceled` if its caller gave up: it canceled the call, closed the stream, reached its deadline, or lost
 * its connection. Such calls are also in `errors`, as in gRPC's channelz; they do not mean that the service is broken.
 */
export interface Stats {
  /** Now, in s since the epoch. */
  readonly timestamp: number;
  /** Start of the process, in s since the epoch. */
  readonly started: number;
  /** Seconds since then. */
  readonly uptime: number;
  /** Resident memory of the process, in bytes. Missing where the runtime does not know it. */
  readonly memory?: number;
  /** CPU time that the process has used, in s. Missing where the runtime does not know it. */
  readonly cpu?: number;
  /** For how long the registry has been unreachable, in whole seconds, rounded up; 0 while it is reachable. */
  readonly registryAway: number;
  /** As {@link Health.unready}. */
  readonly unready?: Readonly<Record<string, string>>;
  /** Calls of the service. */
  readonly requests: number;
  /** Calls that failed, including canceled ones. */
  readonly errors: number;
  /** Calls whose caller gave up. */
  readonly canceled: number;
  /** Calls that run now. */
  readonly inflight: number;
  /** The same by endpoint, with how long its calls took. */
  readonly endpoints: Readonly<Record<string, Counts & { readonly latency: LatencyCounts }>>;
  /** How many errors of each endpoint its callers have caused, as by a wrong input. @default {none} */
  readonly mistakes?: Readonly<Record<string, number>>;
  /** Upper bounds of the buckets in which latencies are counted, in s. */
  readonly buckets: readonly number[];
  /** What the process called and published, and the events that the service handled: up to {@link MOST_ROWS} of each. */
  readonly traffic: Traffic;
}

/** How a service does now, for `muon doctor` and the dashboard. Any caller may read this, so it has no texts of errors. */
export interface RecentStats {
  /** The calls of about the last minute. The endpoints with the most errors are first, as tools read only so many. */
  readonly calls: readonly (RecentTotals & { readonly endpoint: string })[];
  /** The deliveries of about the last minute. */
  readonly events: readonly (RecentTotals & { readonly topic: string })[];
  /**
   * Each job by its method and its name in the store. If it has run on this node: the end of its last run in ms since
   * the epoch, and `ok` or the status of its error.
   */
  readonly jobs: readonly {
    readonly method: string;
    readonly name: string;
    readonly time?: number;
    readonly status?: string;
  }[];
  /** The configs of the process that ignore a change. */
  readonly ignoredConfigs: readonly string[];
}

/** Most rows of each kind in {@link Stats.traffic}: those with the most requests. */
const MOST_ROWS = 200;

/** How long the calls of an endpoint took. */
export interface LatencyCounts {
  /** Calls in each bucket of {@link Stats.buckets}; the last number counts those that took longer. */
  readonly counts: readonly number[];
  /** Time of all of them, in s. */
  readonly sum: number;
}

/** Numbers of calls. */
type Counts = { requests: number; errors: number; canceled: number; inflight: number };

/** The endpoints that respond with a stream. */
const STREAMS: readonly string[] = ["Recent", "Workflows"];

/**
 * Creates the `Debug` endpoints of a service. They are not in its record, and interceptors do not run for them.
 */
export function* debugEntries(service: ServiceEntry, info: DebugInfo): Iterable<[string, TableEntry]> {
  // Buckets that handlers declare later may have the names of customers, and any caller may read the description.
  const buckets = declaredBuckets(service.definition.uses);
  const responses: Record<string, (input: unknown, context: Context) => unknown> = {
    Health: (): Health => {
      const unready = info.unready?.();
      return {
        status: info.health(),
        ...unready && { unready },
        ...info.unregistered?.() && { unregistered: true },
        ...eventHealth(info),
      };
    },
    Ready: async () => ({ failing: { ...await info.failing?.(), ...info.warnings?.(), ...info.deaf?.() } }),
    Work: () => ({ work: info.work?.(service.definition.name) ?? [] }),
    Stats: () => stats(service, info),
    Describe: () => ({
      ...describeService(service.definition, {
        buckets,
        interceptors: info.interceptors,
      }),
      node: nodeId(service, info),
    }),
    Recent: async (input, context) => {
      const records = await recordsFor(context, { service, info });
      return records.recent(recentRequest(input), AbortSignal.any([context.signal, context.stopping]));
    },
    Explain: async (input, context) => {
      const records = await recordsFor(context, { service, info });
      return await records.explain(explainRequest(input));
    },
    Letters: async (input, context) =>
      await (await recordsFor(context, { service, info })).letters(
        queryIn(input),
        Number(Object(input).most) || undefined,
      ),
    Redrive: async (input, context) =>
      await (await recordsFor(context, { service, info })).redrive(
        queryIn(input) ?? { id: idIn(input, context) },
      ),
    Discard: async (input, context) => ({
      removed: await (await recordsFor(context, { service, info })).discard(
        queryIn(input) ?? { id: idIn(input, context) },
      ),
    }),
    Backlog: async (_, context) => await (await recordsFor(context, { service, info })).backlog(),
    Reassign: async (input, context) => {
      const { from, to } = Object(input);
      return { moved: await (await recordsFor(context, { service, info })).reassign(from, to) };
    },
    Later: async (input, context) => await (await recordsFor(context, { service, info })).later(input),
    DeliverNow: async (input, context) => ({
      delivered: await (await recordsFor(context, { service, info })).deliverNow(input),
    }),
    CancelEvent: async (input, context) => ({
      canceled: await (await recordsFor(context, { service, info })).cancelEvent(input),
    }),
    Resources: async (input, context) => {
      const records = await recordsFor(context, { service, info });
      const { only } = Object(input);
      return {
        resources: await records.resources(
          service.definition,
          Array.isArray(only) ? only.map(String) : undefined,
        ),
      };
    },
    Routes: async (_, context) => {
      // The path of a webhook may be its secret.
      await recordsFor(context, { service, info });
      return { routes: info.routes?.() ?? [] };
    },
    RunJob: async (input, context) => {
      await recordsFor(context, { service, info });
      const { name, jobs = [] } = service.definition;
      const scheduled = jobs.filter(({ scheduler }) => "runOnDemand" in context.use(scheduler));
      const job = scheduled.find((job) => [job.member, storedNameOf(job)].includes(Object(input).job));
      const names = scheduled.map(({ member }) => member).join(", ") || "none";
      if (job === undefined) throw ownError("not_found", `${name} has no such job; it has ${names}`);
      return await (context.use(job.scheduler) as RunsOnDemand).runOnDemand!(
        `${name}/${storedNameOf(job)}`,
        context.signal,
      );
    },
    Workflows: async (input, context) => {
      const { workflow: wanted, ...request } = Object(input);
      if (request.action !== REREAD && request.action !== CHILD_ENDED) {
        await recordsFor(context, { service, info });
      }
      const { name, jobs } = service.definition;
      const workflow = findWorkflow(jobs, wanted)?.workflow;
      if (workflow === undefined) throw ownError("not_found", `${name} has no such workflow`);
      return (await workflow.inspect(context, name)).respond(request);
    },
  };
  for (const [member, respond] of Object.entries(responses)) {
    const name = `${RESERVED_HANDLER}.${member}`;
    const handle: Handler = ({ input, context }) => respond(input, context!);
    yield [name, {
      definition: {
        name,
        member,
        kind: STREAMS.includes(member) ? "server" : "unary",
        idempotent: member !== "RunJob",
      },
      service: service.definition,
      handle: info.keepOpen?.(handle) ?? handle,
      stats: new EndpointStats(),
      internal: true,
    }];
  }
}

/** Returns the query in the field `only`, which replaces `id`. */
function queryIn(input: unknown): LetterQuery | undefined {
  const { only } = Object(input);
  if (only === undefined) return undefined;
  const { id, topic, queue, force, whole, counted } = Object(only);
  if (typeof id === "string" && [topic, queue].every((text) => typeof (text ?? "") === "string")) {
    const limit = counted && { counted: { count: Number(counted.count), newest: Number(counted.newest) } };
    return { id, topic, queue, ...force === true && { force }, ...whole === true && { whole }, ...limit };
  }
  throw ownError("invalid_argument", '"only" takes { "id", "topic", "queue" }, of which "id" is required');
}

function idIn(input: unknown, { endpoint }: Context): string {
  const { id } = Object(input);
  if (typeof id === "string") return id;
  throw ownError("invalid_argument", `${endpoint} takes { "id" }: the id of an event, or "all"`);
}

function nodeId({ definition }: ServiceEntry, { node }: DebugInfo): string {
  return `${definition.name}-${node}`;
}

/** @throws {MuonError} `permission_denied`, if the caller may not see the records. */
async function recordsFor(
  context: Context,
  { service, info }: { readonly service: ServiceEntry; readonly info: DebugInfo },
): Promise<DebugRecords> {
  const { records } = info;
  if (records === undefined) throw ownError("unimplemented", "This node records nothing");
  await records.allow(context, nodeId(service, info));
  return records;
}

/** @throws {MuonError} `invalid_argument`, if it is no {@link ExplainRequest}. */
function explainRequest(input: unknown): ExplainRequest {
  const { service, endpoint } = (input ?? {}) as ExplainRequest;
  if (typeof service === "string" && typeof endpoint === "string") return { service, endpoint };
  throw ownError("invalid_argument", 'Debug.Explain takes { "service", "endpoint" }, both texts');
}

/** @throws {MuonError} `invalid_argument`, if it is no {@link RecentRequest}. */
function recentRequest(input: unknown): RecentRequest {
  const { what, trace, search, latest, follow, interval, payloads } = (input ?? {}) as RecentRequest;
  const isKind = (kind: unknown) => kind === "calls" || kind === "spans" || kind === "lines";
  if (what !== undefined && !(Array.isArray(what) && what.every(isKind))) {
    throw ownError("invalid_argument", 'what must be a list of "calls", "spans" and "lines"');
  }
  if (trace !== undefined && typeof trace !== "string") {
    throw ownError("invalid_argument", "trace must be the id of a trace");
  }
  if (search !== undefined && !(Number.isInteger(search?.limit) && search.limit >= 0)) {
    throw ownError("invalid_argument", "search must have a limit, a whole number from 0");
  }
  if (latest !== undefined && !(Number.isInteger(latest) && latest >= 0)) {
    throw ownError("invalid_argument", "latest must be a whole number from 0");
  }
  if (interval !== undefined && !(interval >= 10 && interval <= 60_000)) {
    throw ownError("invalid_argument", "interval must be 10 to 60000 ms");
  }
  return { what, trace, search, latest, follow: follow === true, interval, payloads: payloads === true };
}

function stats(
  service: ServiceEntry,
  info: DebugInfo,
): Stats & { readonly recent?: RecentStats; readonly site?: SiteReport } {
  const endpoints: Record<string, Stats["endpoints"][string]> = {};
  const mistakes: Record<string, number> = {};
  const total: Counts = { requests: 0, errors: 0, canceled: 0, inflight: 0 };
  for (const [name, entry] of service.endpoints) {
    if (isDebug(name)) continue;
    const { requests, errors, canceled, inflight, latency: { counts, sum } } = entry.stats;
    endpoints[name] = { requests, errors, canceled, inflight, latency: { counts: [...counts], sum } };
    const { mistakes: count } = mistakesOf(entry.stats);
    if (count !== undefined) mistakes[name] = count;
    total.requests += requests;
    total.errors += errors;
    total.canceled += canceled;
    total.inflight += inflight;
  }
  const now = info.now();
  const memory = info.memory?.();
  const cpu = info.cpuTime?.();
  const unready = info.unready?.();
  const site = info.site?.(service);
  return {
    timestamp: Math.floor(now / 1000),
    started: Math.floor(info.started / 1000),
    uptime: Math.floor((now - info.started) / 1000),
    ...(memory === undefined ? {} : { memory }),
    ...(cpu === undefined ? {} : { cpu: Math.round(cpu) / 1000 }),
    registryAway: Math.ceil(info.registryAway() / 1000),
    ...unready && { unready },
    ...total,
    endpoints,
    ...Object.keys(mistakes).length > 0 && { mistakes },
    buckets: LATENCY_BUCKETS,
    traffic: trafficOf(service.definition.name, info),
    ...info.recent && { recent: info.recent(service) },
    ...site && { site },
  };
}

function trafficOf(service: string, { traffic }: DebugInfo): Traffic {
  const { calls = [], published = [], handled = [] } = traffic?.() ?? {};
  const busiest = <T extends { readonly requests: number }>(rows: readonly T[]): readonly T[] =>
    rows.length <= MOST_ROWS ? rows : rows.toSorted((a, b) => b.requests - a.requests).slice(0, MOST_ROWS);
  const withOthers = <T extends { readonly shares?: readonly Share[] }>({ shares = [], ...row }: T) => {
    const others = shares.filter(({ from }) => from !== service);
    return others.length === 0 ? row : { ...row, shares: others };
  };
  return {
    calls: busiest(calls.filter(({ endpoint }) => !isDebug(endpoint))).map(withOthers),
    published: busiest(published).map(withOthers),
    handled: busiest(handled.filter((row) => row.service === service)),
  };
}
