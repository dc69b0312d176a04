/**
 * Metrics in Prometheus' text format, version 0.0.4.
 * Source: {@link https://prometheus.io/docs/instrumenting/exposition_formats/ | Exposition formats}.
 *
 * @module
 */

import type { CallStats } from "../model/call_stats.ts";
import { type Latency, LATENCY_BUCKETS } from "./latency.ts";

/** The content type of Prometheus' text format. */
export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** Labels of a sample. */
export type Labels = Readonly<Record<string, string>>;

/** One value of a metric, with its labels. */
export interface Sample {
  /** The labels of the sample. */
  readonly labels: Labels;
  /** The value of the sample. */
  readonly value: number;
}

/** Name and description of a metric. */
export interface Metric {
  /** The name of the metric. */
  readonly name: string;
  /** Description for people. */
  readonly help: string;
}

/** Writes a counter: a metric that only grows. Its name ends in `_total`. */
export function counter(metric: Metric, samples: readonly Sample[]): string {
  return formatSamples(metric, "counter", samples);
}

/** Writes a gauge: a metric that can go up and down. */
export function gauge(metric: Metric, samples: readonly Sample[]): string {
  return formatSamples(metric, "gauge", samples);
}

/** Writes a histogram of durations. Its name ends in `_seconds`. */
export function histogram(
  metric: Metric,
  rows: readonly { readonly labels: Labels; readonly latency: Latency }[],
): string {
  const { name } = metric;
  const lines = rows.flatMap(({ labels, latency }) => {
    let cumulativeCount = 0;
    const buckets = [...LATENCY_BUCKETS, Infinity].map((bound, index) => {
      cumulativeCount += latency.counts[index]!;
      return formatSample(`${name}_bucket`, { ...labels, le: formatNumber(bound) }, cumulativeCount);
    });
    return [
      ...buckets,
      formatSample(`${name}_sum`, labels, latency.sum),
      formatSample(`${name}_count`, labels, cumulativeCount),
    ];
  });
  return formatFamily(metric, "histogram", lines);
}

/**
 * Returns one sample per status, with the number of an endpoint's calls. `ok` and `internal` are included even if they
 * are zero, because Prometheus' `rate` misses the call with which a series begins. Including all 17 statuses would
 * create too many series, so the alerts in `docs/alerts.yml` detect the first call with another status themselves.
 */
export function byStatus(labels: Labels, { ok, failed }: Pick<CallStats, "ok" | "failed">): Sample[] {
  const countsByStatus = new Map<string, number>([["ok", ok], ["internal", 0], ...failed]);
  return Array.from(countsByStatus, ([status, value]) => ({ labels: { ...labels, status }, value }));
}

function formatSamples(metric: Metric, type: "counter" | "gauge", samples: readonly Sample[]): string {
  const lines = samples.map(({ labels, value }) => formatSample(metric.name, labels, value));
  return formatFamily(metric, type, lines);
}

function formatFamily({ name, help }: Metric, type: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join("")}`;
}

function formatSample(name: string, labels: Labels, value: number): string {
  const formattedLabels = Object.entries(labels).map(([key, text]) => `${key}="${escapeLabelValue(text)}"`);
  return `${name}${formattedLabels.length === 0 ? "" : `{${formattedLabels.join(",")}}`} ${
    formatNumber(value)
  }\n`;
}

function formatNumber(value: number): string {
  return value === Infinity ? "+Inf" : String(value);
}

/** Escapes backslashes, quotation marks and line feeds in a label's value. */
function escapeLabelValue(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}
