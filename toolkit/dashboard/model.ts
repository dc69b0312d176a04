/**
 * What the server of `muon web` sends to its pages.
 *
 * @module
 */

import type { ListedLetter } from "../../runtime/model/event.ts";
import type { Span } from "../../runtime/model/span.ts";
import type { Finding } from "../cli/findings.ts";
import type { Backlog } from "../inspect/backlog.ts";

/**
 * One message to the pages, each second. A part that has not changed since the message before is left out; the first
 * message to a page has all of them.
 */
export interface Update {
  /** When it was made, in ms since the epoch. */
  readonly time: number;
  /** The registry; how long it has been unreachable, in ms; and why it cannot be read at all. */
  readonly registry?: { readonly name: string; readonly away: number; readonly error?: string };
  /** All services, by name. */
  readonly services?: readonly ServiceView[];
  /** All nodes, by service and id. */
  readonly nodes?: readonly NodeView[];
  /** How many nodes are asked, where there are too many to ask all. `null`: all. */
  readonly sample?: { readonly asked: number; readonly of: number } | null;
  /**
   * What happened in this second, by service, and by service and endpoint with a space between. `""`: all services. The
   * deliveries of events are apart from the calls, with `events` in place of an endpoint.
   */
  readonly points?: Readonly<Record<string, Point>>;
  /** The points of the last two minutes, the oldest first. Only in the first message. */
  readonly history?: readonly Readonly<Record<string, Point>>[];
  /** Who calls whom, over the last ten seconds. */
  readonly edges?: readonly Edge[];
  /** Topics of events. */
  readonly topics?: readonly TopicView[];
  /** Dead letters, the latest first. `null`: they cannot be read. */
  readonly letters?: readonly ListedLetter[] | null;
  /** The events that wait. `null`: they cannot be counted. */
  readonly backlog?: Omit<Backlog, "unread"> | null;
  /** What `muon doctor` would report, without what is well. */
  readonly findings?: readonly Finding[];
  /** Requests that are new or have changed. */
  readonly traces?: readonly Trace[];
  /** New log lines, the oldest first. */
  readonly lines?: readonly Line[];
}

/** Calls a second, failed ones a second, and the median and the slowest 1 % in ms; `null` where there were no calls. */
export type Point = readonly [rate: number, errors: number, p50: number | null, p99: number | null];

/** A service in all its versions. */
export interface ServiceView {
  readonly name: string;
  readonly versions: readonly string[];
  /** Its metadata, as `owner`. */
  readonly metadata: Readonly<Record<string, string>>;
  readonly methods: readonly MethodView[];
  /** Topics that it subscribes to. */
  readonly topics: readonly string[];
}

/** A method, as the registry has it. */
export interface MethodView {
  /** `Orders.Place` */
  readonly endpoint: string;
  /** `place` */
  readonly member: string;
  /** Whether it changes nothing, so that it is called without asking. */
  readonly reads: boolean;
  /** `POST /orders`. @default {it has no route} */
  readonly route?: string;
}

/** A node of a service. */
export interface NodeView {
  readonly service: string;
  readonly version: string;
  /** Its id in the registry. */
  readonly id: string;
  /** Its id for people: as short as it can be. */
  readonly short: string;
  readonly address: string;
  /** Metadata that is its own, as `zone`. */
  readonly labels: Readonly<Record<string, string>>;
  /** Whether it is a program behind a sidecar, whose calls are not counted. */
  readonly sidecar?: boolean;
  /** `ok`; `down`: it does not respond; `plain`: it responds, but has no statistics; `unknown`: it is not asked. */
  readonly state: "ok" | "down" | "plain" | "unknown";
  /** Why it is down. */
  readonly error?: string;
  /** Its failing checks, with their reasons if it was asked. @default {it is ready} */
  readonly unready?: string;
  /** When it started, in s since the epoch. */
  readonly started?: number;
  /** Calls that run now. */
  readonly inflight?: number;
  /** Resident memory of its process, in bytes. */
  readonly memory?: number;
  /** Its calls and deliveries in the last minute, and how many of them failed. */
  readonly recent?: { readonly requests: number; readonly errors: number };
}

/** Calls from one service to another, or events that one publishes and another handles. */
export interface Edge {
  /** Name of the service; empty: from outside. */
  readonly from: string;
  readonly to: string;
  /** Topic of the events. @default {calls} */
  readonly topic?: string;
  /** How many a second. */
  readonly rate: number;
  /** How many fail a second. */
  readonly errors: number;
}

/** A topic. */
export interface TopicView {
  readonly topic: string;
  readonly publishers: readonly string[];
  readonly handlers: readonly { readonly service: string; readonly queue: string }[];
  /** Events a second. */
  readonly rate: number;
  /** Deliveries that fail a second. */
  readonly errors: number;
  /** An event as a type. */
  readonly type: string;
}

/** A request through all services that it passed. */
export interface Trace {
  readonly id: string;
  readonly spans: readonly SpanView[];
}

/** A call or an event as one process saw it. */
export interface SpanView extends Omit<Span, "trace" | "peer" | "attempts" | "payload"> {
  /** Whether the call failed because of its caller. */
  readonly isMistake?: true;
  /** Whether its input and output were recorded. */
  readonly hasPayload?: true;
}

/** The input and output of a call, as JSON for people. A stream has several values. */
export type PayloadView = Readonly<
  Record<"input" | "output", { readonly values: readonly string[]; readonly isCut: boolean }>
>;

/** A log line. */
export interface Line {
  readonly time: string;
  readonly level: string;
  readonly message: string;
  readonly service: string;
  /** Short id of the node. */
  readonly node: string;
  /** Its other fields, each on a line as `key=value`. Those of an object are named by their path: `error.cause.code`. */
  readonly fields: string;
  readonly trace?: string;
}

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** A method for the page of its service. */
export interface MethodDetails {
  readonly endpoint: string;
  readonly member: string;
  /** Which side streams: `server`, `client`, `bidi` or `unary`. */
  readonly kind: string;
  readonly description: string;
  /** Whether it changes nothing. */
  readonly reads: boolean;
  /** JSON Schema of its input; `null`: nothing is known of it. */
  readonly input: Schema | null;
  /** Its input and output as types. */
  readonly takes: string;
  readonly returns: string;
}

/** A version of a service. */
export interface VersionDetails {
  readonly version: string;
  readonly methods: readonly MethodDetails[];
  readonly subscriptions: readonly SubscriptionDetails[];
  /** Names of the resources that it uses, such as databases. */
  readonly uses: readonly string[];
}

/** A subscription of a service. */
export interface SubscriptionDetails {
  readonly topic: string;
  readonly queue: string;
  /** An event as a type. */
  readonly type: string;
}

export type { Finding };
export type { Usage } from "../inspect/resources.ts";
