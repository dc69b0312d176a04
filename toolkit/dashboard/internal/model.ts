/**
 * What the server of `muon web` sends to its pages.
 *
 * @module
 */

import type { ListedDeadLetter } from "../../../runtime/base/model/event.ts";
import type { Span } from "../../../runtime/base/model/span.ts";
import type { Finding } from "../../cli/findings.ts";
import type { Backlog } from "../../inspect/backlog.ts";

/**
 * The message that the server sends to the dashboard's pages each second. A field that has not changed since the
 * previous message is omitted. The first message to a page has all fields.
 */
export interface Update {
  /** When the update was created, in ms since the epoch. */
  readonly time: number;
  /**
   * The state of the registry. `away` is how long it has been unreachable, in ms. `error` is the reason if it cannot be
   * read at all.
   */
  readonly registry?: { readonly name: string; readonly away: number; readonly error?: string };
  /** All services, by name. */
  readonly services?: readonly ServiceView[];
  /** All nodes, by service and id. */
  readonly nodes?: readonly NodeView[];
  /**
   * If there are too many nodes to poll them all: how many are polled (`asked`) out of how many (`of`). `null` if all
   * nodes are polled.
   */
  readonly sample?: { readonly asked: number; readonly of: number } | null;
  /**
   * The traffic of the last second. A key is a service's name, or a service and an endpoint separated by a space. The
   * name `""` stands for all services. Event deliveries are counted separately from calls, with `events` in place of
   * the endpoint.
   */
  readonly points?: Readonly<Record<string, Point>>;
  /** The `points` of the last two minutes, oldest first. Only the first message to a page has this field. */
  readonly history?: readonly Readonly<Record<string, Point>>[];
  /** The traffic between services during the last ten seconds. */
  readonly edges?: readonly Edge[];
  /** The event topics, with their publishers and handlers. */
  readonly topics?: readonly TopicView[];
  /** How many dead letters there are. */
  readonly letters?: LetterCount;
  /**
   * Counts of the events that are waiting for delivery. It is absent until the first count, and `null` if they cannot be
   * counted. `isPartial` means that a node or a broker has not responded.
   */
  readonly backlog?: Omit<Backlog, "unread"> & { readonly isPartial: boolean } | null;
  /** The problems that `muon doctor` would report. Checks that pass are omitted. */
  readonly findings?: readonly Finding[];
  /** Whether a check has no result yet, so that `findings` may be incomplete. */
  readonly isChecking?: boolean;
  /** The request traces that are new or have changed. */
  readonly traces?: readonly Trace[];
}

/** The number of dead letters. */
export interface LetterCount {
  readonly count: number;
  /** Whether there may be more, because a broker or a node has not shown its dead letters. */
  readonly isPartial: boolean;
}

/** A page of the dead letters. */
export interface LetterPage extends LetterCount {
  /** The time of the newest dead letter of all pages, in ms since the epoch. */
  readonly newest: number;
  /** How many later dead letters come before this page. */
  readonly skip: number;
  /** The dead letters of this page, latest first. */
  readonly letters: readonly ListedDeadLetter[];
}

/**
 * One second's data point in a chart: calls per second, failed calls per second, and the median and 99th percentile of
 * latency in ms. The latencies are `null` if there were no calls.
 */
export type Point = readonly [rate: number, errors: number, p50: number | null, p99: number | null];

/** A service in all its versions. */
export interface ServiceView {
  readonly name: string;
  readonly versions: readonly string[];
  /** The service's metadata, such as `owner`. */
  readonly metadata: Readonly<Record<string, string>>;
  readonly methods: readonly MethodView[];
  /** The topics that the service subscribes to. */
  readonly topics: readonly string[];
  /** Set if the service has no node, but had one or was called in the last ten minutes. */
  readonly isGone?: true;
  /** When the last node of a gone service left, in ms since the epoch. @default {the dashboard has not seen that} */
  readonly leftAt?: number;
}

/** A method, as the registry describes it. */
export interface MethodView {
  /** The endpoint's name in the registry, such as `Orders.Place`. */
  readonly endpoint: string;
  /** The method's name on a client, such as `place`. */
  readonly member: string;
  /** Whether the method is read-only. The page calls a read-only method without asking for confirmation. */
  readonly reads: boolean;
  /** The method's HTTP route, such as `POST /orders`. @default {it has no route} */
  readonly route?: string;
}

/** A node of a service. */
export interface NodeView {
  readonly service: string;
  readonly version: string;
  /** The node's id in the registry. */
  readonly id: string;
  /** The node's id for display, abbreviated as far as possible. */
  readonly short: string;
  readonly address: string;
  /** The metadata that is specific to this node, such as `zone`. */
  readonly labels: Readonly<Record<string, string>>;
  /** Whether the node is a program behind a sidecar. The calls to such a program are not counted. */
  readonly sidecar?: boolean;
  /**
   * The result of polling the node. `ok`: it reports statistics. `down`: it does not respond. `plain`: it responds, but
   * has no statistics. `unknown`: it is not polled.
   */
  readonly state: "ok" | "down" | "plain" | "unknown";
  /** Why the node is down. */
  readonly error?: string;
  /** The node's failing health checks, with their reasons if the node was polled. @default {it is ready} */
  readonly unready?: string;
  /** When the node started, in seconds since the epoch. */
  readonly started?: number;
  /** The number of calls in progress. */
  readonly inflight?: number;
  /** The resident memory of the node's process, in bytes. */
  readonly memory?: number;
  /** The number of calls and event deliveries that the node handled in the last minute, and how many of them failed. */
  readonly recent?: { readonly requests: number; readonly errors: number };
}

/**
 * An edge in the service graph: the calls from one service to another, or the events that one service publishes and
 * another handles.
 */
export interface Edge {
  /** The name of the calling or publishing service. Empty if the traffic comes from outside the services. */
  readonly from: string;
  readonly to: string;
  /** The topic of the events. @default {the edge stands for calls} */
  readonly topic?: string;
  /** Calls or events per second. */
  readonly rate: number;
  /** Failures per second. */
  readonly errors: number;
}

/** An event topic, with its publishers, handlers and traffic. */
export interface TopicView {
  readonly topic: string;
  readonly publishers: readonly string[];
  readonly handlers: readonly { readonly service: string; readonly queue: string }[];
  /** Events per second. */
  readonly rate: number;
  /** Failed deliveries per second. */
  readonly errors: number;
  /** The schema of the topic's events, written as a TypeScript type. */
  readonly type: string;
}

/** The trace of one request, with spans from all the services that it passed through. */
export interface Trace {
  readonly id: string;
  readonly spans: readonly SpanView[];
}

/** A trace for which the nodes were asked. */
export interface FoundTrace extends Trace {
  /** How many processes have not responded, so that their spans may be missing. */
  readonly unreadCount: number;
}

/** A page of the traces that match a query. */
export interface CallPage extends Pick<FoundTrace, "unreadCount"> {
  readonly traces: readonly Trace[];
  /** The cursor of the next page. @default {there is no further trace} */
  readonly next?: string;
}

/** A call or an event, as one process recorded it. */
export interface SpanView extends Omit<Span, "trace" | "peer" | "attempts" | "payload"> {
  /** Whether the call failed through the caller's fault. */
  readonly isMistake?: true;
  /** Whether the call's input and output were recorded. */
  readonly hasPayload?: true;
}

/** The input and output of a call, as readable JSON. A stream has several values. */
export type PayloadView = Readonly<
  Record<"input" | "output", { readonly values: readonly string[]; readonly isCut: boolean }>
>;

/** A page of the log lines that match a query. */
export interface LogPage {
  /** The lines of this page, latest first. */
  readonly lines: readonly Line[];
  /** How many stored lines match, on all pages. */
  readonly count: number;
  /** The cursor of the next page. @default {there is no older line} */
  readonly next?: string;
}

/** A log line. */
export interface Line {
  /** A unique id. The ids sort as the times of the lines do. */
  readonly id: string;
  readonly time: string;
  readonly level: string;
  readonly message: string;
  readonly service: string;
  /** The abbreviated id of the node that wrote the line. */
  readonly node: string;
  /**
   * The remaining fields, one `key=value` per line. A field of a nested object is named by its path, such as
   * `error.cause.code`.
   */
  readonly fields: string;
  readonly trace?: string;
}

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** The details of a method, as its service's page shows them. */
export interface MethodDetails {
  readonly endpoint: string;
  readonly member: string;
  /** Which side streams: `server`, `client`, `bidi` or `unary`. */
  readonly kind: string;
  readonly description: string;
  /** Whether the method is read-only. */
  readonly reads: boolean;
  /** The JSON Schema of the method's input, or `null` if it is unknown. */
  readonly input: Schema | null;
  /** Whether the method is known to refuse a call without an input. */
  readonly needsInput: boolean;
  /** The method's input (`takes`) and output (`returns`), written as TypeScript types. */
  readonly takes: string;
  readonly returns: string;
}

/** A version of a service. */
export interface VersionDetails {
  readonly version: string;
  readonly methods: readonly MethodDetails[];
  readonly subscriptions: readonly SubscriptionDetails[];
  /** The names of the resources that this version uses, such as databases. */
  readonly uses: readonly string[];
}

/** A subscription of a service. */
export interface SubscriptionDetails {
  readonly topic: string;
  readonly queue: string;
  /** The schema of the topic's events, written as a TypeScript type. */
  readonly type: string;
}

export type { Finding };
export type { Usage } from "../../inspect/resources.ts";
