/**
 * Queries a node for the options of its methods when no registry record has them: with DNS discovery, and for calls by
 * address.
 *
 * @module
 */

import { RESERVED_HANDLER } from "../../base/model/definition.ts";
import { ENDLESS } from "../../base/model/endless.ts";
import { MuonError } from "../../base/model/errors.ts";
import { HTTP_BODY, UPLOAD_MAX_SIZE } from "../../base/model/http_route.ts";
import { IDEMPOTENCY_KEY, KEY_REQUIRED } from "../../base/model/idempotency.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { AUTHORITY } from "../../base/model/record/foreign_nodes.ts";
import type { EndpointRecord, Node, ServiceRecord } from "../../base/model/record/record.ts";
import { RESUME_BY } from "../../base/model/resume.ts";
import { type MethodOptions, ONLY_OPTIONS } from "../../base/schema/description.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Connection, RequestHeader } from "../../transport/transport.ts";
import { looseText, utf8 } from "../../base/util/bytes.ts";
import type { WantedNamespaces } from "./wanted_namespaces.ts";

/** Timeout of the query, in ms. If a node refuses the query or does not respond, its methods have the default options. */
const DESCRIBE_TIMEOUT = 2_000;
/** Time until a node is queried again, in ms, by the outcome of the last query. */
const REQUERY_DELAYS = { declared: 30_000, refused: 300_000, silent: 1_000 };
/** Maximum number of cached results. At the limit, the whole cache is cleared. */
const MAX_RESULTS = 10_000;

/** The result of querying a node for the methods of a service. */
interface DescribeResult {
  /** A record with the methods, or `undefined` if the node has not declared them. */
  readonly record: ServiceRecord | undefined;
  /** When to query the node again, in ms on the monotonic clock. */
  readonly nextQueryAt: number;
}

/** The cached results of queries, by service and address. On the edge, this cache outlives a request. */
export type DeclaredResults = Map<string, DescribeResult>;

/** Options of {@link DeclaredMethods}. */
export interface DeclaredMethodsOptions {
  /**
   * A cache whose results also apply to new connections. It is for the edge, where a connection lasts only for one
   * request. @default {each connection is queried}
   */
  readonly shared?: DeclaredResults | undefined;
  /**
   * Returns the namespaces to which the query is restricted. A node in another namespace may run a different service of
   * the same name. @default {any node may respond}
   */
  readonly namespacesFor?: WantedNamespaces;
}

/** What is known about the methods of one service on one connection. */
interface ServiceQueryState {
  declared: DescribeResult;
  /** The first query on the connection, while it is pending and calls wait for it. */
  pendingFirstQuery: Promise<void> | undefined;
}

/** The first method queries on a connection, and the number of calls that wait for their responses. */
export interface CallsAwaitingMethods {
  /** Resolves when all queries so far have their responses. */
  allResponded: Promise<unknown>;
  /** Number of waiting calls. While it is above 0, each new call waits too, so that calls stay in order. */
  waitingCallCount: number;
}

/**
 * Queries nodes for their method options, and caches the results. Each new connection is queried again, because a new
 * release may run at the same address. The query goes straight to the connection, so interceptors, credentials, metrics
 * and logs do not see it.
 */
export class DeclaredMethods {
  readonly #clock: Clock;
  readonly #namespacesFor: WantedNamespaces | undefined;
  readonly #results: DeclaredResults;
  readonly #outlivesConnections: boolean;
  readonly #statesByConnection = new WeakMap<Connection, Map<string, ServiceQueryState>>();
  readonly #waitingCalls = new WeakMap<Connection, CallsAwaitingMethods>();

  constructor(clock: Clock, { shared, namespacesFor }: DeclaredMethodsOptions = {}) {
    this.#namespacesFor = namespacesFor;
    this.#clock = clock;
    this.#results = shared ?? new Map();
    this.#outlivesConnections = shared !== undefined;
  }

  /**
   * Returns a record with the methods of a service, or `undefined` if the node does not declare them. While the first
   * query is pending, returns a promise that never rejects: call this method again after it has resolved.
   */
  of(connection: Connection, node: Node, service: string): ServiceRecord | Promise<void> | undefined {
    if (connection.isMuon !== true) return undefined;
    let services = this.#statesByConnection.get(connection);
    if (services === undefined) this.#statesByConnection.set(connection, services = new Map());
    let state = services.get(service);
    if (state === undefined) {
      if (services.size >= MAX_RESULTS) services.clear();
      services.set(service, state = this.#createState(connection, node, service));
    }
    if (state.pendingFirstQuery !== undefined) return state.pendingFirstQuery;
    const { record, nextQueryAt } = state.declared;
    if (nextQueryAt !== Infinity && this.#clock.now() >= nextQueryAt) {
      void this.#queryNode(state, { connection, node, service });
    }
    return record;
  }

  /** Returns the waiting calls of a connection, or `undefined` if no call has had to wait on that connection. */
  waitingCallsAt(connection: Connection): CallsAwaitingMethods | undefined {
    return this.#waitingCalls.get(connection);
  }

  #createState(connection: Connection, node: Node, service: string): ServiceQueryState {
    const state: ServiceQueryState = {
      declared: { record: undefined, nextQueryAt: -Infinity },
      pendingFirstQuery: undefined,
    };
    const cachedResult = this.#results.get(keyOf(node, service));
    if (
      this.#outlivesConnections && cachedResult !== undefined && this.#clock.now() < cachedResult.nextQueryAt
    ) {
      state.declared = cachedResult;
    } // Make calls wait for the query, unless an earlier query to this address returned no methods.
    else if (cachedResult === undefined || cachedResult.record !== undefined) {
      state.pendingFirstQuery = this.#queryNode(state, { connection, node, service }).then(() => {
        state.pendingFirstQuery = undefined;
      });
      const waitingCalls = this.#waitingCalls.get(connection) ??
        { allResponded: state.pendingFirstQuery, waitingCallCount: 0 };
      waitingCalls.allResponded = Promise.all([waitingCalls.allResponded, state.pendingFirstQuery]).then(
        () => {},
      );
      this.#waitingCalls.set(connection, waitingCalls);
    }
    return state;
  }

  async #queryNode(
    state: ServiceQueryState,
    { connection, node, service }: {
      readonly connection: Connection;
      readonly node: Node;
      readonly service: string;
    },
  ): Promise<void> {
    const previousRecord = state.declared.record;
    state.declared = { record: previousRecord, nextQueryAt: Infinity };
    const { record, error } = await describe(connection, service, this.#namespacesFor?.(node));
    const isSilent = error?.status === "unavailable" || error?.status === "deadline_exceeded";
    const requeryDelay = isSilent
      ? REQUERY_DELAYS.silent
      : record === undefined
      ? REQUERY_DELAYS.refused
      : REQUERY_DELAYS.declared;
    const describeResult = {
      record: isSilent ? previousRecord : record,
      nextQueryAt: this.#clock.now() + requeryDelay,
    };
    state.declared = !isSilent && connection.reachesOneProcess === true
      ? { record, nextQueryAt: Infinity }
      : describeResult;
    // Do not cache the result of a broken connection, because it says nothing about the next process at that address.
    if (error?.status === "unavailable") return;
    if (this.#results.size >= MAX_RESULTS) this.#results.clear();
    this.#results.set(keyOf(node, service), describeResult);
  }
}

function keyOf({ address, metadata }: Node, service: string): string {
  return `${service} ${address} ${metadata[AUTHORITY] ?? ""}`;
}

/** Calls `Debug.Describe` with {@link ONLY_OPTIONS}. */
function describe(
  connection: Connection,
  service: string,
  namespaces: string | undefined,
): Promise<{ readonly record?: ServiceRecord | undefined; readonly error?: MuonError }> {
  const requestHeader: RequestHeader = {
    service,
    namespaces,
    endpoint: `${RESERVED_HANDLER}.Describe`,
    metadata: Metadata.from({ [ONLY_OPTIONS]: "true" }),
    contentType: "application/json",
    timeout: DESCRIBE_TIMEOUT,
    idempotent: true,
    kind: "unary",
  };
  return new Promise((resolve) => {
    const handle = connection.unary(requestHeader, utf8("{}"), {
      reply(body, _trailer, stream) {
        stream?.cancel();
        resolve({ record: body && parseRecord(body, service) });
      },
      stranded(finding) {
        // Cancel the query if the connection is known to be dead, so that the calls that wait for it can go to another
        // node.
        if (finding === "unknown") return;
        handle.cancel(new MuonError("unavailable", "The connection is silent", { id: "muon.client" }));
      },
      fail: (error) => resolve({ error }),
    });
  });
}

function parseRecord(body: Uint8Array, name: string): ServiceRecord | undefined {
  try {
    const methods: readonly MethodOptions[] = JSON.parse(looseText(body)).endpoints;
    const endpoints = methods.filter((method) => typeof method.name === "string").map(endpointRecordOf);
    return { name, version: "", metadata: {}, endpoints, nodes: [] };
  } catch {
    // Treat an unreadable description as none, because a program in another language may return anything.
    return undefined;
  }
}

function endpointRecordOf(method: MethodOptions): EndpointRecord {
  const { name, member, kind = "", idempotent, once, requiresKey, endless, resumeBy, upload, timeout } =
    method;
  const metadata = {
    member,
    kind,
    idempotent: String(idempotent),
    timeout: String(timeout ?? ""),
    [ENDLESS]: String(endless),
    [RESUME_BY]: String(resumeBy ?? ""),
    [IDEMPOTENCY_KEY]: requiresKey === true ? KEY_REQUIRED : String(once),
    ...upload && { [HTTP_BODY]: String(upload.field), [UPLOAD_MAX_SIZE]: String(upload.maxSize) },
  };
  return { name, request: null, response: null, metadata };
}
