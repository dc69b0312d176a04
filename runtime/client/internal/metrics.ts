/**
 * The metrics of a client, for Prometheus.
 *
 * @module
 */

import { byStatus, counter, histogram } from "../../base/util/metrics_text.ts";
import type { Selector } from "../../selector/selector.ts";
import { isDebug } from "../../base/model/definition.ts";
import type { MadeStats } from "./made_calls.ts";

/**
 * Returns the metrics of the calls that a process makes, in Prometheus's text format.
 *
 * @param calls Statistics of the calls.
 * @param selector The selector that picks the nodes.
 */
export function clientMetrics(calls: Iterable<MadeStats>, selector: Selector): string {
  const rows = [...calls].filter(({ endpoint }) => !isDebug(endpoint)).map((stats) => {
    const { service, endpoint } = stats;
    return { labels: { service, endpoint }, stats };
  });
  return [
    counter(
      { name: "muon_client_requests_total", help: "Calls that were made and are over, by status." },
      rows.flatMap(({ labels, stats }) => byStatus(labels, stats)),
    ),
    counter(
      { name: "muon_client_retries_total", help: "Attempts beyond the first of each call." },
      rows.map(({ labels, stats }) => ({ labels, value: stats.retries })),
    ),
    histogram(
      {
        name: "muon_client_request_duration_seconds",
        help: "Time that a call took, retries and streams included.",
      },
      rows.map(({ labels, stats: { latency } }) => ({ labels, latency })),
    ),
    counter(
      {
        name: "muon_client_ejections_total",
        help: "How often a node was left out for a while because calls to it failed.",
      },
      Array.from(selector.ejections ?? [], ([service, value]) => ({ labels: { service }, value })),
    ),
  ].join("");
}
