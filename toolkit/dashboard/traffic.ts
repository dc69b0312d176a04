/**
 * Who calls whom, and who publishes and handles which events, from what each node counted.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import type { Descriptions } from "./descriptions.ts";
import type { Edge, SpanView, TopicView } from "./model.ts";
import { Rates, rounded } from "./rates.ts";
import type { Counted } from "./stats.ts";
import type { Place } from "./targets.ts";

/**
 * Calls that no known service made are shown from this share of all calls, and this number: callers and callees are not asked
 * at the same moment, and callers count a call once that they tried twice.
 */
const OUTSIDE = { share: 0.15, least: 5 } as const;

/** Most links that are known from spans. */
const MOST_TRACED = 2_000;

/** Adds up the traffic between services. */
export class Traffic {
  readonly #calls = new Rates<"from" | "to">();
  readonly #inbound = new Rates<"to">();
  readonly #published = new Rates<"service" | "topic">();
  readonly #handled = new Rates<"service" | "topic" | "queue">();
  /** When each node was looked at last, in ms. */
  readonly #seen = new Map<string, number>();
  /** Services whose nodes count what they call and publish. Those on the edge do not. */
  readonly #counting = new Set<string>();
  /** Who has called a service or published to a topic, as spans say. */
  readonly #traced = new Map<
    string,
    { readonly from: string; readonly to: string; readonly isTopic: boolean }
  >();
  #time = 0;

  /**
   * Adds what one node counted.
   *
   * @param how `time` in ms. `share`: how many nodes it stands for. `shared`: its process was added already, so that its calls
   * are known.
   */
  add(
    { record: { name: service }, node: { id: node } }: Place,
    { endpoints, calls, published, handled, site }: Counted,
    { shared, ...how }: { readonly time: number; readonly share: number; readonly shared: boolean },
  ): void {
    if (how.time !== this.#time) {
      for (const [each, time] of this.#seen) if (time < this.#time) this.#seen.delete(each);
      this.#time = how.time;
    }
    const at = { ...how, node, before: this.#seen.get(node) };
    this.#seen.set(node, how.time);
    if (calls.length + published.length > 0) this.#counting.add(service);
    this.#inbound.add({ to: service }, sumOf([...endpoints.values(), ...site ? [site] : []]), at);
    for (const row of handled) {
      const { topic, queue } = row;
      this.#handled.add({ service, topic, queue }, row, at);
    }
    if (shared) return;
    const senderOf = ({ from = service }: { readonly from?: string }) => from;
    for (const [from, made] of Map.groupBy(calls, senderOf)) {
      for (const [to, rows] of Map.groupBy(made, (call) => call.service)) {
        this.#calls.add({ from, to }, sumOf(rows), at);
      }
    }
    for (const [from, sent] of Map.groupBy(published, senderOf)) {
      for (const [topic, rows] of Map.groupBy(sent, (row) => row.topic)) {
        this.#published.add({ service: from, topic }, sumOf(rows), at);
      }
    }
  }

  /** Notes who made a call or published an event. Spans are sampled, so they give no rate. */
  trace({ kind, service, endpoint, from = "", store }: SpanView): void {
    if (store || (kind !== "client" && kind !== "producer") || this.#traced.size >= MOST_TRACED) return;
    const link = kind === "client"
      ? { from, to: service, isTopic: false }
      : { from: service, to: endpoint, isTopic: true };
    if (link.from !== "") this.#traced.set(`${kind} ${link.from} ${link.to}`, link);
  }

  /** The links of the services that count nothing. */
  #uncounted(isTopic: boolean): { readonly from: string; readonly to: string }[] {
    return [...this.#traced.values()].filter((link) =>
      link.isTopic === isTopic && !this.#counting.has(link.from)
    );
  }

  /** The topics that services subscribe to or have published to. */
  topics(
    records: readonly ServiceRecord[],
    descriptions: Pick<Descriptions, "subscription">,
  ): readonly TopicView[] {
    const handlers = new Map<string, Map<string, { readonly service: string; readonly queue: string }>>();
    for (const { name: service, endpoints } of records) {
      for (const { metadata: { subscriber, topic } } of endpoints) {
        if (subscriber !== "true" || topic === undefined) continue;
        const { queue = "" } = descriptions.subscription(topic, service) ?? {};
        if (!handlers.has(topic)) handlers.set(topic, new Map());
        handlers.get(topic)!.set(service, { service, queue });
      }
    }
    const published = Map.groupBy(this.#published.all, ({ topic }) => topic);
    const traced = Map.groupBy(this.#uncounted(true), ({ to }) => to);
    return [...new Set([...handlers.keys(), ...published.keys()])].sort().map((topic) => {
      const publishers = published.get(topic) ?? [];
      const handled = this.#handled.all.filter((each) => each.topic === topic);
      const sent = publishers.reduce((sum, { rate }) => sum + rate, 0);
      return {
        topic,
        publishers: [
          ...publishers.map(({ service }) => service),
          ...traced.get(topic)?.map(({ from }) => from) ?? [],
        ],
        handlers: [...handlers.get(topic)?.values() ?? []],
        // Somebody who is no service may publish, too.
        rate: rounded(Math.max(sent, ...handled.map(({ rate }) => rate))),
        errors: rounded(handled.reduce((sum, { errors }) => sum + errors, 0)),
        type: descriptions.subscription(topic)?.type ?? "any",
      };
    });
  }

  /** Calls and events between services, and calls from outside. */
  edges(topics: readonly TopicView[]): readonly Edge[] {
    const calls = this.#calls.all.filter(({ from, to }) => from !== to);
    const known = Map.groupBy(calls, ({ to }) => to);
    const outside = this.#inbound.all.flatMap(({ to, ...all }): Edge[] => {
      const from = known.get(to) ?? [];
      const sum = (of: "rate" | "count") => from.reduce((sum, call) => sum + call[of], 0);
      const rest = all.count - sum("count");
      if (from.length > 0 && rest < Math.max(OUTSIDE.least, all.count * OUTSIDE.share)) return [];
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
          rate: this.#published.all.find((each) => each.service === from && each.topic === topic)?.rate ??
            rate,
          errors: this.#errorsOf(to, topic),
        }))
      )
    );
    const traced = this.#uncounted(false).filter(({ from, to }) => from !== to)
      .map(({ from, to }): Edge => ({ from, to, rate: 0, errors: 0 }));
    return [...outside, ...calls, ...traced, ...events].map(({ from, to, topic, rate, errors }: Edge) => ({
      from,
      to,
      ...(topic === undefined ? {} : { topic }),
      rate: rounded(rate),
      errors: rounded(errors),
    }));
  }

  #errorsOf(service: string, topic: string): number {
    return this.#handled.all.filter((each) => each.service === service && each.topic === topic)
      .reduce((sum, { errors }) => sum + errors, 0);
  }
}

/** Adds up the counts of some rows. */
export function sumOf(
  rows: readonly { readonly requests: number; readonly errors: number }[],
): { readonly requests: number; readonly errors: number } {
  let requests = 0;
  let errors = 0;
  for (const row of rows) {
    requests += row.requests;
    errors += row.errors;
  }
  return { requests, errors };
}
