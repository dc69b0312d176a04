/**
 * Statistics and metrics of events.
 *
 * @module
 */

import type { DeadLetters } from "../../broker/broker.ts";
import type { CallStats } from "../../base/model/call_stats.ts";
import { RecentCounts } from "../../base/model/recent_counts.ts";
import type { Traffic } from "../../server/debug.ts";
import { Latency } from "../../base/util/latency.ts";
import { byStatus, counter, gauge, histogram } from "../../base/util/metrics_text.ts";

/** Result of an event handler: success, an error, a request for another delivery, a postponement, or a dead letter. */
export type EventResult = "ok" | "error" | "retry" | "postponed" | "dead_letter";

/** The delivery statistics of one subscription. */
export class SubscriptionStats {
  /** The subscribed service, the topic and the queue. */
  readonly labels: Readonly<Record<"service" | "topic" | "queue", string>>;
  /** Finished deliveries by result. */
  readonly results: Record<EventResult, number> = { ok: 0, error: 0, retry: 0, postponed: 0, dead_letter: 0 };
  /** Finished deliveries of events that had been delivered before. */
  redeliveries = 0;
  /** The deliveries of the last minute. */
  readonly recent: RecentCounts = new RecentCounts();
  /** How long the handler took. */
  readonly latency: Latency = new Latency();

  constructor({ service, topic, queue = "" }: {
    readonly service: string;
    readonly topic: string;
    readonly queue?: string | undefined;
  }) {
    this.labels = { service, topic, queue };
  }

  /** The counts as one row of the response of `Debug.Stats`. */
  get row(): Traffic["handled"][number] {
    const { ok, ...failed } = this.results;
    const errorCount = failed.error + failed.retry + failed.dead_letter;
    return { ...this.labels, requests: ok + errorCount, errors: errorCount };
  }

  /** Counts a finished delivery. */
  count(result: EventResult, { attempt, ms }: { readonly attempt: number; readonly ms: number }): void {
    this.results[result]++;
    // Leave postponed events out of the latency and the redeliveries. Most of them never reached the handler method, so
    // they would distort its figures.
    if (result === "postponed") return;
    if (attempt > 1) this.redeliveries++;
    this.latency.observe(ms);
  }
}

/** Returns the metrics of subscriptions, and of the broker's dead letters if the broker stores dead letters. */
export function subscriptionMetrics(
  subscriptions: readonly SubscriptionStats[],
  deadLetters: DeadLetters | undefined,
): string {
  const deadLetterStores = deadLetters === undefined || subscriptions.length === 0 ? [] : [deadLetters];
  return [
    counter(
      { name: "muon_events_handled_total", help: "Deliveries of events that are over, by their result." },
      subscriptions.flatMap(({ labels, results }) =>
        Object.entries(results).map(([result, value]) => ({ labels: { ...labels, result }, value }))
      ),
    ),
    counter(
      { name: "muon_event_redeliveries_total", help: "Deliveries of events that had been delivered before." },
      subscriptions.map(({ labels, redeliveries }) => ({ labels, value: redeliveries })),
    ),
    histogram(
      { name: "muon_event_duration_seconds", help: "Time that the handler of an event took." },
      subscriptions,
    ),
    counter(
      { name: "muon_dead_letters_total", help: "Events that became dead letters." },
      deadLetterStores.map(({ total }) => ({ labels: {}, value: total })),
    ),
    gauge(
      { name: "muon_dead_letters", help: "Dead letters that are kept." },
      deadLetterStores.map(({ size }) => ({ labels: {}, value: size })),
    ),
  ].join("");
}

/** Returns the metrics of publications by topic. */
export function publicationMetrics(
  topics: readonly { readonly topic: string; readonly stats: CallStats }[],
): string {
  return counter(
    { name: "muon_events_published_total", help: "Events that were published, by status." },
    topics.flatMap(({ topic, stats }) => byStatus({ topic }, stats)),
  );
}
