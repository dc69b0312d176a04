/**
 * Metrics in Prometheus' text format, version 0.0.4.
 * Source: {@link https://prometheus.io/docs/instrumenting/exposition_formats/ | Exposition formats}.
 *
 * @module
 */

import type { CallStats } from "../model/call_stats.ts";
import { type Latency, LATENCY_BUCKETS } from "./latency.ts";

/** Content type of the format. */
export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** Labels of a sample. */
export type Labels = Readonly<Record<string, string>>;

/** One value of a metric, with its labels. */
export interface Sample {
  /** Its labels. */
  readonly labels: Labels;
  /** The number. */
  readonly value: number;
}

/** Name and description of a metric. */
export interface Metric {
  /** Its name. */
  readonly name: string;
  /** Description for people. */
  readonly help: string;
}

/** Writes a counter: a metric that only grows. Its name ends in `_total`. */
export function counter(metric: Metric, samples: readonly Sample[]): string {
  return family(metric, "counter", samples.map(({ labels, value }) => line(metric.name, labels, value)));
}

/** Writes a gauge: a metric that can go up and down. */
export function gauge(metric: Metric, samples: readonly Sample[]): string {
  return family(metric, "gauge", samples.map(({ labels, value }) => line(metric.name, labels, value)));
}

/** Writes a histogram of durations. Its name ends in `_seconds`. */
export function histogram(
  metric: Metric,
  rows: readonly { readonly labels: Labels; readonly latency: Latency }[],
): string {
  const { name } = metric;
  const lines = rows.flatMap(({ labels, latency }) => {
    let below = 0;
    const buckets = [...LATENCY_BUCKETS, Infinity].map((bound, index) => {
      below += latency.counts[index]!;
      return line(`${name}_bucket`, { ...labels, le: number(bound) }, below);
    });
    return [...buckets, line(`${name}_sum`, labels, latency.sum), line(`${name}_count`, labels, below)];
  });
  return family(metric, "histogram", lines);
}

/**
 * Returns the number of an endpoint's calls for each status. `ok` and `internal` are always included, because
 * Prometheus' `rate` misses the call with which a series begins. All 17 statuses would be too many series, so
 * `docs/alerts.yml` finds the first call of the others itself.
 */
export function byStatus(labels: Labels, { ok, failed }: Pick<CallStats, "ok" | "failed">): Sample[] {
  const counts = new Map<string, number>([["ok", ok], ["internal", 0], ...failed]);
  return Array.from(counts, ([status, value]) => ({ labels: { ...labels, status }, value }));
}

function family({ name, help }: Metric, type: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join("")}`;
}

function line(name: string, labels: Labels, value: number): string {
  const pairs = Object.entries(labels).map(([key, text]) => `${key}="${escape(text)}"`);
  return `${name}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`} ${number(value)}\n`;
}

function number(value: number): string {
  return value === Infinity ? "+Inf" : String(value);
}

/** Escapes backslashes, quotation marks and line feeds in a label's value. */
function escape(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}
