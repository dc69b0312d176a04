/**
 * Derives from the nodes' counters which services call each other, and which publish and handle which events.
 *
 * @module
 */

import type { RegisteredNode } from "../../../os/shared/registered_nodes.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import type { ServiceDescriptionCache } from "./descriptions.ts";
import type { Edge, SpanView, TopicView } from "./model.ts";
import { RateAggregator, roundToThreeDigits } from "./rates.ts";
import type { NodeStatistics } from "../stats.ts";

/**
 * Calls that no known service made are shown as coming from outside only if they reach both this share of a service's
 * calls and this number. Small differences are normal: callers and callees are not polled at the same moment, and a
 * caller counts a retried call only once.
 */
const OUTSIDE_CALLS_THRESHOLD = { share: 0.15, least: 5 } as const;

/** The most connections between services that are remembered from spans. */
const MAX_TRACED_CONNECTIONS = 2_000;

/** Adds up the traffic between services. */
export class TrafficAggregator {
  readonly #callRates = new RateAggregator<"from" | "to">();
  readonly #inboundRates = new RateAggregator<"to">();
  readonly #publishRates = new RateAggregator<"service" | "topic">();
  readonly #handlingRates = new RateAggregator<"service" | "topic" | "queue">();
  /** When each node was last polled, in ms. */
  readonly #lastPolledAt = new Map<string, number>();
  /**
   * The services whose nodes count their outgoing calls and published events. Services on edge platforms do not count
   * them.
   */
  readonly #countingServices = new Set<string>();
  /** The connections that spans have revealed: which service has called which service, or published to which topic. */
  readonly #tracedConnections = new Map<
    string,
    { readonly from: string; readonly to: string; readonly isTopic: boolean }
  >();
  #pollTime = 0;

  /**
   * Adds the statistics of one node.
   *
   * @param options `time` is the time of the poll, in ms. `share` is the number of nodes that this node represents.
   *   `shared` means that another node of the same process was already added, so its outgoing calls and events are
   *   already counted.
   */
  add(
    { record: { name: service }, node: { id: node } }: RegisteredNode,
    { endpoints, calls, published, handled, site }: NodeStatistics,
    { shared, ...options }: { readonly time: number; readonly share: number; readonly shared: boolean },
  ): void {
    if (options.time !== this.#pollTime) {
      for (const [each, time] of this.#lastPolledAt) {
        if (time < this.#pollTime) this.#lastPolledAt.delete(each);
      }
      this.#pollTime = options.time;
    }
    const reading = { ...options, node, before: this.#lastPolledAt.get(node) };
    this.#lastPolledAt.set(node, options.time);
    if (calls.length + published.length > 0) this.#countingServices.add(service);
    this.#inboundRates.add(
      { to: service },
      sumCounts([...endpoints.values(), ...site ? [site] : []]),
      reading,
    );
    for (const row of handled) {
      const { topic, queue } = row;
      this.#handlingRates.add({ service, topic, queue }, row, reading);
    }
    if (shared) return;
    const senderOf = ({ from = service }: { readonly from?: string }) => from;
    for (const [from, senderCalls] of Map.groupBy(calls, senderOf)) {
      for (const [to, rows] of Map.groupBy(senderCalls, (call) => call.service)) {
        this.#callRates.add({ from, to }, sumCounts(rows), reading);
      }
    }
    for (const [from, senderEvents] of Map.groupBy(published, senderOf)) {
      for (const [topic, rows] of Map.groupBy(senderEvents, (row) => row.topic)) {
        this.#publishRates.add({ service: from, topic }, sumCounts(rows), reading);
      }
    }
  }

  /** Records which service made a call or published an event. Spans are sampled, so no rate can be derived from them. */
  trace({ kind, service, endpoint, from = "", store }: SpanView): void {
    if (
      store || (kind !== "client" && kind !== "producer") ||
      this.#tracedConnections.size >= MAX_TRACED_CONNECTIONS
    ) return;
    const connection = kind === "client"
      ? { from, to: service, isTopic: false }
      : { from: service, to: endpoint, isTopic: true };
    if (connection.from !== "") {
      this.#tracedConnections.set(`${kind} ${connection.from} ${connection.to}`, connection);
    }
  }

  /** Returns the connections, known from spans, of the services that do not count their outgoing traffic. */
  #uncountedConnections(isTopic: boolean): { readonly from: string; readonly to: string }[] {
    return [...this.#tracedConnections.values()].filter((connection) =>
      connection.isTopic === isTopic && !this.#countingServices.has(connection.from)
    );
  }

  /** The topics that services subscribe to or have published to. */
  topics(
    records: readonly ServiceRecord[],
    descriptions: Pick<ServiceDescriptionCache, "subscription">,
  ): readonly TopicView[] {
    const handlersByTopic = new Map<
      string,
      Map<string, { readonly service: string; readonly queue: string }>
    >();
    for (const { name: service, endpoints } of records) {
      for (const { metadata: { subscriber, topic } } of endpoints) {
        if (subscriber !== "true" || topic === undefined) continue;
        const { queue = "" } = descriptions.subscription(topic, service) ?? {};
        handlersByTopic.getOrInsert(topic, new Map()).set(service, { service, queue });
      }
    }
    const publishRatesByTopic = Map.groupBy(this.#publishRates.all, ({ topic }) => topic);
    const tracedByTopic = Map.groupBy(this.#uncountedConnections(true), ({ to }) => to);
    return [...new Set([...handlersByTopic.keys(), ...publishRatesByTopic.keys()])].sort().map((topic) => {
      const publishers = publishRatesByTopic.get(topic) ?? [];
      const handlingRates = this.#handlingRates.all.filter((each) => each.topic === topic);
      const publishRate = publishers.reduce((sum, { rate }) => sum + rate, 0);
      return {
        topic,
        publishers: [
          ...publishers.map(({ service }) => service),
          ...tracedByTopic.get(topic)?.map(({ from }) => from) ?? [],
        ],
        handlers: [...handlersByTopic.get(topic)?.values() ?? []],
        // Also consider the handlers' rates, because a program that is not a service may publish too.
        rate: roundToThreeDigits(Math.max(publishRate, ...handlingRates.map(({ rate }) => rate))),
        errors: roundToThreeDigits(handlingRates.reduce((sum, { errors }) => sum + errors, 0)),
        type: descriptions.subscription(topic)?.type ?? "any",
      };
    });
  }

  /** Returns the edges of the service map: calls and events between services, and calls from outside. */
  edges(topics: readonly TopicView[]): readonly Edge[] {
    const callRates = this.#callRates.all.filter(({ from, to }) => from !== to);
    const callsByCallee = Map.groupBy(callRates, ({ to }) => to);
    const outsideEdges = this.#inboundRates.all.flatMap(({ to, ...all }): Edge[] => {
      const from = callsByCallee.get(to) ?? [];
      const sum = (of: "rate" | "count") => from.reduce((sum, call) => sum + call[of], 0);
      const unexplainedCount = all.count - sum("count");
      if (
        from.length > 0 &&
        unexplainedCount < Math.max(OUTSIDE_CALLS_THRESHOLD.least, all.count * OUTSIDE_CALLS_THRESHOLD.share)
      ) return [];
      const rate = Math.max(0, all.rate - sum("rate"));
      return all.count === 0 ? [] : [{ from: "", to, rate, errors: Math.min(rate, all.errors) }];
    });
    const events = topics.flatMap(({ topic, publishers, handlers, rate }) =>
      handlers.flatMap(({ service: to }): Edge[] =>
        (publishers.length === 0 ? rate > 0 ? [""] : [] : publishers).filter((from) => from !== to).map((
          from,
        ) => ({
          from,
          to,
          topic,
          rate: this.#publishRates.all.find((each) => each.service === from && each.topic === topic)?.rate ??
            rate,
          errors: this.#errorsOf(to, topic),
        }))
      )
    );
    const tracedEdges = this.#uncountedConnections(false).filter(({ from, to }) => from !== to)
      .map(({ from, to }): Edge => ({ from, to, rate: 0, errors: 0 }));
    return [...outsideEdges, ...callRates, ...tracedEdges, ...events].map((
      { from, to, topic, rate, errors }: Edge,
    ) => ({
      from,
      to,
      ...(topic === undefined ? {} : { topic }),
      rate: roundToThreeDigits(rate),
      errors: roundToThreeDigits(errors),
    }));
  }

  #errorsOf(service: string, topic: string): number {
    return this.#handlingRates.all.filter((each) => each.service === service && each.topic === topic)
      .reduce((sum, { errors }) => sum + errors, 0);
  }
}

/** Adds up the counts of some rows. */
export function sumCounts(
  rows: readonly { readonly requests: number; readonly errors: number }[],
): { readonly requests: number; readonly errors: number } {
  let requestCount = 0;
  let errorCount = 0;
  for (const row of rows) {
    requestCount += row.requests;
    errorCount += row.errors;
  }
  return { requests: requestCount, errors: errorCount };
}
