/**
 * Parses the response of `Debug.Stats` defensively, because a program in another language may return anything.
 *
 * @module
 */

import type { Stats } from "../../plugin.ts";
import type { RecentTotals } from "../../runtime/base/model/recent_counts.ts";
import type { SiteReport } from "../../runtime/service/site_stats.ts";
import type { RecentStats } from "../../runtime/server/debug.ts";
import { formatFailingChecks } from "../inspect/failing_checks.ts";

/** The most endpoints, and the most rows of traffic, that are read from one node's response. */
const MAX_ROWS = 500;

/** Counts of one endpoint since the node started. */
export interface EndpointCounts {
  readonly requests: number;
  /**
   * The number of failed calls. Calls that failed through the caller's fault are excluded, because they say nothing
   * about the service's health.
   */
  readonly errors: number;
  /** The latency histogram: the number of calls in each bucket. Empty if the node does not measure latency. */
  readonly latency: readonly number[];
}

/** Identifies the service that sent the calls or events in a row of traffic. */
interface Sender {
  /** The sending service, if it is another service in the node's process. @default {the node's own service} */
  readonly from?: string;
}

/** The totals of an endpoint's calls or a topic's deliveries. `name` is the endpoint or the topic. */
type NamedTotals = RecentTotals & { readonly name: string };

/** The recent activity of a service on one node. */
export interface RecentActivity extends Pick<RecentStats, "jobs" | "ignoredConfigs"> {
  readonly calls: readonly NamedTotals[];
  readonly events: readonly NamedTotals[];
}

/** The statistics of a node. The counters are totals since the node started. */
export interface NodeStatistics {
  /** When the process started, in seconds since the epoch. */
  readonly started: number | undefined;
  /** The current time on the node, in seconds since the epoch. @default {the node does not report it} */
  readonly timestamp?: number;
  /** How long the node has been unable to reach its registry, in seconds. @default {the registry is reachable} */
  readonly registryAway?: number;
  /** The resident memory of the process, in bytes. @default {the node does not report it} */
  readonly memory?: number;
  /** The node's activity in the last minute. @default {the node does not count that} */
  readonly recent?: RecentActivity;
  /**
   * Counts of the HTTP requests that the node's site served without calling a method.
   * @default {the node has no site, or does not count that}
   */
  readonly site?: SiteReport & { readonly recent: RecentTotals };
  readonly inflight: number;
  /** The failing checks with their reasons. @default {the node is ready} */
  readonly unready?: string;
  /** The upper bounds of the buckets of {@link EndpointCounts.latency}, in seconds. */
  readonly buckets: readonly number[];
  readonly endpoints: ReadonlyMap<string, EndpointCounts>;
  readonly calls: readonly (Stats["traffic"]["calls"][number] & Sender)[];
  readonly published: readonly (Stats["traffic"]["published"][number] & Sender)[];
  readonly handled: readonly Stats["traffic"]["handled"][number][];
}

/** Parses a response of `Debug.Stats`. A field that is missing or malformed is treated as zero or empty. */
export function readStats(value: unknown): NodeStatistics {
  const stats = objectOrEmpty(value);
  const traffic = objectOrEmpty(stats.traffic);
  const endpoints = Object.entries(objectOrEmpty(stats.endpoints)).slice(0, MAX_ROWS).map(
    ([name, raw]): [string, EndpointCounts] => {
      const { requests, errors, latency } = objectOrEmpty(raw);
      return [name, {
        requests: asCount(requests),
        errors: asCount(asCount(errors) - asCount(objectOrEmpty(stats.mistakes)[name])),
        latency: asList(objectOrEmpty(latency).counts).map(asCount),
      }];
    },
  );
  const readRows = <K extends string>(raw: unknown, names: readonly K[]) =>
    asList(raw).map(objectOrEmpty).flatMap((row) => {
      const fieldEntries = names.map((name): [K, unknown] => [name, row[name]]);
      if (fieldEntries.some(([, asText]) => typeof asText !== "string")) return [];
      const namedFields = Object.fromEntries(fieldEntries) as Record<K, string>;
      return [{
        ...namedFields,
        ...typeof row.from === "string" && { from: row.from },
        requests: asCount(row.requests),
        errors: asCount(asCount(row.errors) - asCount(row.mistakes)),
      }];
    });
  const failingChecksText = formatFailingChecks(stats.unready);
  return {
    ...failingChecksText !== undefined && { unready: failingChecksText },
    ...typeof stats.timestamp === "number" && { timestamp: stats.timestamp },
    ...asCount(stats.registryAway) > 0 && { registryAway: asCount(stats.registryAway) },
    ...asCount(stats.memory) > 0 && { memory: asCount(stats.memory) },
    ...stats.recent !== undefined && { recent: readRecent(objectOrEmpty(stats.recent)) },
    ...stats.site !== undefined && { site: readSite(objectOrEmpty(stats.site)) },
    started: asCount(stats.started) || undefined,
    inflight: asCount(stats.inflight),
    buckets: asList(stats.buckets).map(asCount),
    endpoints: new Map(endpoints),
    calls: readRows(asList(traffic.calls).flatMap(splitBySender), ["service", "endpoint"]),
    published: readRows(asList(traffic.published).flatMap(withoutRelayedEvents).flatMap(splitBySender), [
      "topic",
    ]),
    handled: readRows(traffic.handled, ["service", "topic", "queue"]),
  };
}

function readTotals(row: Readonly<Record<string, unknown>>): RecentTotals {
  return {
    requests: asCount(row.requests),
    errors: asCount(row.errors),
    timeouts: asCount(row.timeouts),
    refused: asCount(row.refused),
    slow: asCount(row.slow),
  };
}

function readSite(site: Readonly<Record<string, unknown>>): NonNullable<NodeStatistics["site"]> {
  return {
    requests: asCount(site.requests),
    errors: asCount(site.errors),
    recent: readTotals(objectOrEmpty(site.recent)),
    recentCalls: asCount(site.recentCalls),
  };
}

function readRecent(
  { calls, events, jobs, ignoredConfigs }: Readonly<Record<string, unknown>>,
): RecentActivity {
  const readNamedTotals = (raw: unknown, key: string): NamedTotals[] =>
    asList(raw).map(objectOrEmpty).map((row) => ({ name: asText(row[key]), ...readTotals(row) }))
      .filter(({ requests }) => requests > 0);
  return {
    calls: readNamedTotals(calls, "endpoint"),
    events: readNamedTotals(events, "topic"),
    jobs: asList(jobs).map(objectOrEmpty).map(({ method, name, time, status }) => (
      { method: asText(method), name: asText(name), time: asCount(time), status: asText(status) || "ok" }
    )),
    ignoredConfigs: asList(ignoredConfigs).map(asText),
  };
}

/**
 * Returns a node's recent calls and deliveries. If the node does not count its last minute, returns those since the
 * `earlier` statistics, or else since the node started.
 */
export function recentActivityOf(
  now: NodeStatistics,
  earlier: NodeStatistics | undefined,
): Pick<RecentActivity, "calls" | "events"> {
  if (now.recent !== undefined) return now.recent;
  type RequestTotals = Pick<EndpointCounts, "requests" | "errors">;
  const increaseSince = (
    name: string,
    { requests, errors }: RequestTotals,
    before: RequestTotals | undefined,
  ): NamedTotals[] => {
    const increase = {
      requests: asCount(requests - (before?.requests ?? 0)),
      errors: asCount(errors - (before?.errors ?? 0)),
    };
    // Report at least as many requests as errors. A call is counted when it arrives and its error when it ends, so
    // errors can outnumber calls.
    increase.requests = Math.max(increase.requests, increase.errors);
    return increase.requests === 0 ? [] : [{ name, ...increase, timeouts: 0, refused: 0, slow: 0 }];
  };
  return {
    calls: [...now.endpoints].flatMap(([name, counts]) =>
      increaseSince(name, counts, earlier?.endpoints.get(name))
    ),
    events: now.handled.flatMap((row) =>
      increaseSince(
        row.topic,
        row,
        earlier?.handled.find(({ topic, queue }) => topic === row.topic && queue === row.queue),
      )
    ),
  };
}

/** Attributes an outbox's events to the process that wrote them, and not to the process that relayed them. */
function withoutRelayedEvents(row: unknown): readonly unknown[] {
  const { topic, requests, errors, relayed, written, shares } = objectOrEmpty(row);
  const publishedCount = asCount(requests) - asCount(relayed) + asCount(written);
  return publishedCount > 0 ? [{ topic, requests: publishedCount, errors, shares }] : [];
}

/** Splits a row of traffic by sender: one row for each other service in the process, and one for the remainder. */
function splitBySender(row: unknown): readonly unknown[] {
  const { shares: raw, mistakes, ...whole } = objectOrEmpty(row);
  const senderRows = asList(raw).map(objectOrEmpty);
  if (senderRows.length === 0) return [row];
  const remainderOf = (of: "requests" | "errors") =>
    senderRows.reduce((remainder, share) => remainder - asCount(share[of]), asCount(whole[of]));
  return [
    ...senderRows.map(({ from, requests, errors }) => ({ ...whole, from, requests, errors })),
    ...remainderOf("requests") > 0
      ? [{ ...whole, mistakes, requests: remainderOf("requests"), errors: remainderOf("errors") }]
      : [],
  ];
}

/** Returns a value as an object with unknown fields, or an empty object if the value is not an object. */
export function objectOrEmpty(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? value as Record<string, unknown> : {};
}

function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value.slice(0, MAX_ROWS) : [];
}

function asText(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function asCount(value: unknown): number {
  // Go's int64 arrives as a bigint.
  const number = typeof value === "bigint" ? Number(value) : value;
  return typeof number === "number" && number > 0 && number < Infinity ? number : 0;
}
