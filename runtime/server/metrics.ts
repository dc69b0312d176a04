/**
 * The metrics of a server for Prometheus. Source of the names:
 * {@link https://prometheus.io/docs/practices/naming/ | Metric and label naming}.
 *
 * @module
 */

import { byStatus, counter, gauge, histogram, type Sample } from "../base/util/metrics_text.ts";
import { isDebug } from "../base/model/definition.ts";
import type { DebugInfo } from "./debug.ts";
import type { Server } from "./server.ts";

/** What the metrics are made from. */
export interface Scraped extends Pick<Server, "services" | "unknown"> {
  /** Facts about the process. */
  readonly debug: DebugInfo;
  /** Whether the service is ready. */
  readonly ready: boolean;
}

/** Label for services and endpoints that are not served. */
const UNKNOWN = "unknown";

/**
 * Returns the metrics of a server in Prometheus' text format.
 *
 * @example
 * ```ts
 * new Response(serverMetrics({ ...server, debug, ready: true }), { headers: { "content-type": METRICS_CONTENT_TYPE } });
 * ```
 */
export function serverMetrics({ services, unknown, debug, ready }: Scraped): string {
  const rows = services.flatMap(({ definition, endpoints }) =>
    [...endpoints]
      .filter(([endpoint]) => !isDebug(endpoint))
      .map(([endpoint, { stats }]) => ({ labels: { service: definition.name, endpoint }, stats }))
  );
  const strangers = [
    ...services.map(({ definition, unknown }) => ({ service: definition.name, unknown })),
    { service: UNKNOWN, unknown },
  ].flatMap(({ service, unknown }) => byStatus({ service, endpoint: UNKNOWN }, unknown))
    .filter(({ value }) => value > 0);
  const declared = rows.flatMap(({ labels, stats }) =>
    Array.from(stats.declared, ([error, value]) => ({ labels: { ...labels, error }, value }))
  );
  return [
    gauge(
      { name: "muon_service_info", help: "What is served; always 1." },
      services.map(({ definition: { name, version } }) => ({
        labels: { service: name, version, node: `${name}-${debug.node}` },
        value: 1,
      })),
    ),
    gauge({
      name: "muon_service_ready",
      help: "1 while the process takes calls and its checks are well.",
    }, [{ labels: {}, value: ready ? 1 : 0 }]),
    gauge({
      name: "process_start_time_seconds",
      help: "Start of the service, in seconds since the epoch.",
    }, [{ labels: {}, value: debug.started / 1_000 }]),
    // prom-client has the usual names, which begin with `process_`.
    gauge(
      { name: "muon_process_resident_memory_bytes", help: "Resident memory of the process." },
      measured(() => debug.memory?.()),
    ),
    counter(
      { name: "muon_process_cpu_seconds_total", help: "CPU time that the process has used." },
      measured(() => debug.cpuTime?.()).map(({ labels, value }) => ({ labels, value: value / 1_000 })),
    ),
    counter(
      { name: "muon_server_requests_total", help: "Calls that ended, by status." },
      [...rows.flatMap(({ labels, stats }) => byStatus(labels, stats)), ...strangers],
    ),
    declared.length === 0 ? "" : counter(
      {
        name: "muon_server_declared_errors_total",
        help: "Calls that ended with a declared error. Their status is ok.",
      },
      declared,
    ),
    counter(
      {
        name: "muon_server_refusals_total",
        help: "Failed calls that their handler or a limit with a key has refused on purpose.",
      },
      rows.flatMap(({ labels, stats }) =>
        Array.from(stats.refusals, ([status, value]) => ({ labels: { ...labels, status }, value }))
      ),
    ),
    gauge(
      { name: "muon_server_inflight_requests", help: "Calls whose handler has not ended." },
      rows.map(({ labels, stats }) => ({ labels, value: stats.inflight })),
    ),
    histogram(
      {
        name: "muon_server_request_duration_seconds",
        help: "Time from a call's arrival to its end, streams included.",
      },
      rows.map(({ labels, stats: { latency } }) => ({ labels, latency })),
    ),
  ].join("");
}

/** Returns a figure of the process, or nothing if the runtime cannot tell it. */
function measured(read: () => number | undefined): Sample[] {
  try {
    const value = read();
    return value === undefined ? [] : [{ labels: {}, value }];
  } catch {
    // Node reads its memory from a file, which fails with too many open files. The other metrics matter most then.
    return [];
  }
}
