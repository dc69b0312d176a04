/**
 * Reads what `Debug.Stats` returns. A program in another language may return anything.
 *
 * @module
 */

import type { Stats } from "../../plugin.ts";
import type { RecentTotals } from "../../runtime/model/recent_counts.ts";
import type { SiteReport } from "../../runtime/model/site_stats.ts";
import type { RecentStats } from "../../runtime/server/debug.ts";
import { failingText } from "../inspect/failing_checks.ts";

/** Most endpoints, and rows of traffic, that are read of one node. */
const MOST = 500;

/** Counts of one endpoint since the node started. */
export interface Counts {
  readonly requests: number;
  /** Without the mistakes of callers, which say nothing about the service. */
  readonly errors: number;
  /** Calls by how long they took; empty: the node does not count that. */
  readonly latency: readonly number[];
}

/** Says who has sent the calls or events of a row. */
interface Sender {
  /** Another service in the node's process. @default {the node's own service} */
  readonly from?: string;
}

/** The calls of an endpoint or the deliveries of a topic, with its `name`. */
type NamedTotals = RecentTotals & { readonly name: string };

/** How a service does now on one node. */
export interface Recent extends Pick<RecentStats, "jobs" | "ignoredConfigs" | "unsharedFiles"> {
  readonly calls: readonly NamedTotals[];
  readonly events: readonly NamedTotals[];
}

/** What a node counted since it started. */
export interface Counted {
  /** Start of the process, in s since the epoch. */
  readonly started: number | undefined;
  /** The node's time, in s since the epoch. @default {it does not say} */
  readonly timestamp?: number;
  /** For how long the node has not reached its registry, in s. @default {it reaches it} */
  readonly registryAway?: number;
  /** Resident memory of the process, in bytes. @default {it does not say} */
  readonly memory?: number;
  /** Its last minute. @default {it does not count that} */
  readonly recent?: Recent;
  /** What its site has responded without a method. @default {it has no site, or does not count that} */
  readonly site?: SiteReport & { readonly recent: RecentTotals };
  readonly inflight: number;
  /** The failing checks with their reasons. @default {the node is ready} */
  readonly unready?: string;
  /** Upper bounds of {@link Counts.latency}, in s. */
  readonly buckets: readonly number[];
  readonly endpoints: ReadonlyMap<string, Counts>;
  readonly calls: readonly (Stats["traffic"]["calls"][number] & Sender)[];
  readonly published: readonly (Stats["traffic"]["published"][number] & Sender)[];
  readonly handled: readonly Stats["traffic"]["handled"][number][];
}

/** Reads a response. What is missing or wrong counts as nothing. */
export function readStats(value: unknown): Counted {
  const stats = fields(value);
  const traffic = fields(stats.traffic);
  const endpoints = Object.entries(fields(stats.endpoints)).slice(0, MOST).map(
    ([name, given]): [string, Counts] => {
      const { requests, errors, latency } = fields(given);
      return [name, {
        requests: count(requests),
        errors: count(count(errors) - count(fields(stats.mistakes)[name])),
        latency: list(fields(latency).counts).map(count),
      }];
    },
  );
  const rows = <K extends string>(given: unknown, names: readonly K[]) =>
    list(given).map(fields).flatMap((row) => {
      const texts = names.map((name): [K, unknown] => [name, row[name]]);
      if (texts.some(([, text]) => typeof text !== "string")) return [];
      const named = Object.fromEntries(texts) as Record<K, string>;
      return [{
        ...named,
        ...typeof row.from === "string" && { from: row.from },
        requests: count(row.requests),
        errors: count(count(row.errors) - count(row.mistakes)),
      }];
    });
  const unready = failingText(stats.unready);
  return {
    ...unready !== undefined && { unready },
    ...typeof stats.timestamp === "number" && { timestamp: stats.timestamp },
    ...count(stats.registryAway) > 0 && { registryAway: count(stats.registryAway) },
    ...count(stats.memory) > 0 && { memory: count(stats.memory) },
    ...stats.recent !== undefined && { recent: readRecent(fields(stats.recent)) },
    ...stats.site !== undefined && { site: readSite(fields(stats.site)) },
    started: count(stats.started) || undefined,
    inflight: count(stats.inflight),
    buckets: list(stats.buckets).map(count),
    endpoints: new Map(endpoints),
    calls: rows(list(traffic.calls).flatMap(bySender), ["service", "endpoint"]),
    published: rows(list(traffic.published).flatMap(ownEvents).flatMap(bySender), ["topic"]),
    handled: rows(traffic.handled, ["service", "topic", "queue"]),
  };
}

function readTotals(row: Readonly<Record<string, unknown>>): RecentTotals {
  return {
    requests: count(row.requests),
    errors: count(row.errors),
    timeouts: count(row.timeouts),
    refused: count(row.refused),
    slow: count(row.slow),
  };
}

function readSite(site: Readonly<Record<string, unknown>>): NonNullable<Counted["site"]> {
  return {
    requests: count(site.requests),
    errors: count(site.errors),
    recent: readTotals(fields(site.recent)),
    recentCalls: count(site.recentCalls),
  };
}

function readRecent(
  { calls, events, jobs, ignoredConfigs, unsharedFiles }: Readonly<Record<string, unknown>>,
): Recent {
  const totals = (given: unknown, key: string): NamedTotals[] =>
    list(given).map(fields).map((row) => ({ name: text(row[key]), ...readTotals(row) }))
      .filter(({ requests }) => requests > 0);
  return {
    calls: totals(calls, "endpoint"),
    events: totals(events, "topic"),
    jobs: list(jobs).map(fields).map(({ method, name, time, status }) => (
      { method: text(method), name: text(name), time: count(time), status: text(status) || "ok" }
    )),
    ignoredConfigs: list(ignoredConfigs).map(text),
    ...unsharedFiles !== undefined && { unsharedFiles: list(unsharedFiles).map(text) },
  };
}

/**
 * Returns the latest calls and deliveries of a node. If the node does not count its last minute, they are those since
 * an earlier look, or else since its start.
 */
export function recentOf(now: Counted, earlier: Counted | undefined): Pick<Recent, "calls" | "events"> {
  if (now.recent !== undefined) return now.recent;
  type Sum = Pick<Counts, "requests" | "errors">;
  const grown = (name: string, { requests, errors }: Sum, before: Sum | undefined): NamedTotals[] => {
    const more = {
      requests: count(requests - (before?.requests ?? 0)),
      errors: count(errors - (before?.errors ?? 0)),
    };
    // A call is counted when it arrives, and its error when it ends.
    more.requests = Math.max(more.requests, more.errors);
    return more.requests === 0 ? [] : [{ name, ...more, timeouts: 0, refused: 0, slow: 0 }];
  };
  return {
    calls: [...now.endpoints].flatMap(([name, counts]) => grown(name, counts, earlier?.endpoints.get(name))),
    events: now.handled.flatMap((row) =>
      grown(
        row.topic,
        row,
        earlier?.handled.find(({ topic, queue }) => topic === row.topic && queue === row.queue),
      )
    ),
  };
}

/** Counts an event of an outbox for the process that wrote it, and not for the process that relayed it. */
function ownEvents(row: unknown): readonly unknown[] {
  const { topic, requests, errors, relayed, written, shares } = fields(row);
  const own = count(requests) - count(relayed) + count(written);
  return own > 0 ? [{ topic, requests: own, errors, shares }] : [];
}

/** Splits a row into the shares of the process's other services, and the rest. */
function bySender(row: unknown): readonly unknown[] {
  const { shares: given, mistakes, ...whole } = fields(row);
  const shares = list(given).map(fields);
  if (shares.length === 0) return [row];
  const rest = (of: "requests" | "errors") =>
    shares.reduce((left, share) => left - count(share[of]), count(whole[of]));
  return [
    ...shares.map(({ from, requests, errors }) => ({ ...whole, from, requests, errors })),
    ...rest("requests") > 0
      ? [{ ...whole, mistakes, requests: rest("requests"), errors: rest("errors") }]
      : [],
  ];
}

/** The fields of an object; none, if it is something else. */
export function fields(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? value as Record<string, unknown> : {};
}

function list(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value.slice(0, MOST) : [];
}

function text(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function count(value: unknown): number {
  // Go's int64 arrives as a bigint.
  const number = typeof value === "bigint" ? Number(value) : value;
  return typeof number === "number" && number > 0 && number < Infinity ? number : 0;
}
