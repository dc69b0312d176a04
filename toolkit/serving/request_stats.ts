/**
 * Counts the requests of a server by route and HTTP status.
 *
 * @module
 */

import { StatsTable } from "../../runtime/base/model/stats_table.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { Latency } from "../../runtime/base/util/latency.ts";
import { counter, histogram } from "../../runtime/base/util/metrics_text.ts";
import type { RequestObserver } from "../../web/routing/request_observer.ts";

interface RouteStats {
  readonly route: string;
  /** The number of responses for each HTTP status. */
  readonly codes: Map<number, number>;
  /** A histogram of the time until the response's headers were ready. */
  readonly latency: Latency;
}

/** The request statistics of one server. */
export class RequestStats {
  readonly #clock: Clock;
  readonly #startedAt: number;
  readonly #statsByRoute = new StatsTable<RouteStats>((route) => ({
    route,
    codes: new Map(),
    latency: new Latency(),
  }));

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedAt = Math.floor(clock.wall() / 1_000);
  }

  /** An observer that counts each response and measures its latency. Requests without a route are counted under `other`. */
  readonly count: RequestObserver = async ({ route = "other" }, respond) => {
    const startedAt = this.#clock.now();
    const { codes, latency } = this.#statsByRoute.of(route, true);
    let status = 500;
    try {
      const response = await respond();
      status = response.status;
      return response;
    } finally {
      codes.set(status, (codes.get(status) ?? 0) + 1);
      latency.observe(this.#clock.now() - startedAt);
    }
  };

  /** Returns the numbers in Prometheus' text format. */
  metrics(): string {
    const routeStats = [...this.#statsByRoute.values()];
    return [
      counter(
        { name: "muon_http_requests_total", help: "Requests that got a response, by its HTTP status." },
        routeStats.flatMap(({ route, codes }) =>
          [...codes].map(([code, value]) => ({ labels: { route, code: String(code) }, value }))
        ),
      ),
      histogram(
        { name: "muon_http_request_duration_seconds", help: "Time until the headers of the response." },
        routeStats.map(({ route, latency }) => ({ labels: { route }, latency })),
      ),
    ].join("");
  }

  /** Returns the body of `/stats`. */
  toJSON(): object {
    const routeEntries = [...this.#statsByRoute.values()].map((
      { route, codes },
    ) => [route, Object.fromEntries(codes)]);
    return { started: this.#startedAt, requests: Object.fromEntries(routeEntries) };
  }
}
