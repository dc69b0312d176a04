/**
 * Asks a node for the options of its methods, where no record has them: with DNS, and for calls by address.
 *
 * @module
 */

import { RESERVED_HANDLER } from "../model/definition.ts";
import { ENDLESS } from "../model/endless.ts";
import { MuonError } from "../model/errors.ts";
import { IDEMPOTENCY_KEY, KEY_REQUIRED } from "../model/idempotency.ts";
import { Metadata } from "../model/metadata.ts";
import { AUTHORITY } from "../model/record/foreign_nodes.ts";
import type { EndpointRecord, Node, ServiceRecord } from "../model/record/record.ts";
import { RESUME_BY } from "../model/resume.ts";
import { type MethodOptions, ONLY_OPTIONS } from "../model/schema/description.ts";
import type { Clock } from "../system/clock.ts";
import type { Connection, RequestHeader } from "../transport/transport.ts";
import { looseText, utf8 } from "../util/bytes.ts";
import type { WantedNamespaces } from "./wanted_namespaces.ts";

/** Longest wait for a response, in ms. The methods of a node that refuses or does not respond have the default options. */
const TIMEOUT = 2_000;
/** Time until the next question, in ms, by the outcome of the last one. */
const AGAIN = { declared: 30_000, refused: 300_000, silent: 1_000 };
/** Most results that are kept by address; with more, all are dropped. */
const MAX_RESULTS = 10_000;

/** What a node has said about a service. */
interface Declared {
  /** Has the methods; `undefined` if the node has not told them. */
  readonly record: ServiceRecord | undefined;
  /** When to ask again, in ms on the steady clock. */
  readonly next: number;
}

/** What nodes have said, by service and address. On the edge, it outlives a request. */
export type DeclaredResults = Map<string, Declared>;

/** Options of {@link DeclaredMethods}. */
export interface DeclaredMethodsOptions {
  /** Results that also hold for new connections, because each lasts only for a request. @default {each connection asks} */
  readonly shared?: DeclaredResults | undefined;
  /** A node of another namespace has another service of the same name. @default {any node may respond} */
  readonly namespacesFor?: WantedNamespaces;
}

/** What is known on one connection. */
interface Known {
  declared: Declared;
  /** The first question, while calls wait for it. */
  awaited: Promise<void> | undefined;
}

/** The first questions of a connection, and the calls that wait for their responses. */
export interface WaitingLine {
  /** Resolves when all questions so far have their responses. */
  answered: Promise<unknown>;
  /** Number of calls that wait. While it is above 0, each further call waits, too, so that calls keep their order. */
  calls: number;
}

/**
 * Asks once on each connection, because a new release may run at the same address. The question goes straight to the
 * connection, so interceptors, credentials, metrics and logs do not see it.
 */
export class DeclaredMethods {
  readonly #clock: Clock;
  readonly #namespacesFor: WantedNamespaces | undefined;
  readonly #results: DeclaredResults;
  readonly #outlivesConnections: boolean;
  readonly #known = new WeakMap<Connection, Map<string, Known>>();
  readonly #lines = new WeakMap<Connection, WaitingLine>();

  constructor(clock: Clock, { shared, namespacesFor }: DeclaredMethodsOptions = {}) {
    this.#namespacesFor = namespacesFor;
    this.#clock = clock;
    this.#results = shared ?? new Map();
    this.#outlivesConnections = shared !== undefined;
  }

  /**
   * Returns a record with the methods of a service, or `undefined` if the node does not tell them. Returns a promise while
   * the first response is due: ask again after it. It never rejects.
   */
  of(connection: Connection, node: Node, service: string): ServiceRecord | Promise<void> | undefined {
    if (connection.isMuon !== true) return undefined;
    let services = this.#known.get(connection);
    if (services === undefined) this.#known.set(connection, services = new Map());
    let known = services.get(service);
    if (known === undefined) {
      if (services.size >= MAX_RESULTS) services.clear();
      services.set(service, known = this.#begin(connection, node, service));
    }
    if (known.awaited !== undefined) return known.awaited;
    const { record, next } = known.declared;
    if (next !== Infinity && this.#clock.now() >= next) void this.#ask(known, { connection, node, service });
    return record;
  }

  /** Returns the line of a connection on which a call has had to wait. */
  lineAt(connection: Connection): WaitingLine | undefined {
    return this.#lines.get(connection);
  }

  #begin(connection: Connection, node: Node, service: string): Known {
    const known: Known = { declared: { record: undefined, next: -Infinity }, awaited: undefined };
    const last = this.#results.get(keyOf(node, service));
    if (this.#outlivesConnections && last !== undefined && this.#clock.now() < last.next) {
      known.declared = last;
    } // No call waits a second time for a node that has not told its methods.
    else if (last === undefined || last.record !== undefined) {
      known.awaited = this.#ask(known, { connection, node, service }).then(() => {
        known.awaited = undefined;
      });
      const line = this.#lines.get(connection) ?? { answered: known.awaited, calls: 0 };
      line.answered = Promise.all([line.answered, known.awaited]).then(() => {});
      this.#lines.set(connection, line);
    }
    return known;
  }

  async #ask(
    known: Known,
    { connection, node, service }: {
      readonly connection: Connection;
      readonly node: Node;
      readonly service: string;
    },
  ): Promise<void> {
    const before = known.declared.record;
    known.declared = { record: before, next: Infinity };
    const { record, error } = await describe(connection, service, this.#namespacesFor?.(node));
    const isSilent = error?.status === "unavailable" || error?.status === "deadline_exceeded";
    const again = isSilent ? AGAIN.silent : record === undefined ? AGAIN.refused : AGAIN.declared;
    const declared = { record: isSilent ? before : record, next: this.#clock.now() + again };
    known.declared = !isSilent && connection.reachesOneProcess === true
      ? { record, next: Infinity }
      : declared;
    // A broken connection says nothing about the next process at its address.
    if (error?.status === "unavailable") return;
    if (this.#results.size >= MAX_RESULTS) this.#results.clear();
    this.#results.set(keyOf(node, service), declared);
  }
}

function keyOf({ address, metadata }: Node, service: string): string {
  return `${service} ${address} ${metadata[AUTHORITY] ?? ""}`;
}

/** Calls `Debug.Describe`. Earlier releases ignore {@link ONLY_OPTIONS}, and their description has no timeouts. */
function describe(
  connection: Connection,
  service: string,
  namespaces: string | undefined,
): Promise<{ readonly record?: ServiceRecord | undefined; readonly error?: MuonError }> {
  const head: RequestHeader = {
    service,
    namespaces,
    endpoint: `${RESERVED_HANDLER}.Describe`,
    metadata: Metadata.from({ [ONLY_OPTIONS]: "true" }),
    contentType: "application/json",
    timeout: TIMEOUT,
    idempotent: true,
    kind: "unary",
  };
  return new Promise((resolve) => {
    const handle = connection.unary(head, utf8("{}"), {
      reply(body, _trailer, stream) {
        stream?.cancel();
        resolve({ record: body && recordIn(body, service) });
      },
      stranded(finding) {
        // The calls that wait for the response can then go to another node.
        if (finding === "unknown") return;
        handle.cancel(new MuonError("unavailable", "The connection is silent", { id: "muon.client" }));
      },
      fail: (error) => resolve({ error }),
    });
  });
}

function recordIn(body: Uint8Array, name: string): ServiceRecord | undefined {
  try {
    const methods: readonly MethodOptions[] = JSON.parse(looseText(body)).endpoints;
    const endpoints = methods.filter((method) => typeof method.name === "string").map(endpointRecordOf);
    return { name, version: "", metadata: {}, endpoints, nodes: [] };
  } catch {
    // A program in another language may return anything.
    return undefined;
  }
}

function endpointRecordOf(method: MethodOptions): EndpointRecord {
  const { name, member, kind = "", idempotent, once, requiresKey, endless, resumeBy, timeout } = method;
  const metadata = {
    member,
    kind,
    idempotent: String(idempotent),
    timeout: String(timeout ?? ""),
    [ENDLESS]: String(endless),
    [RESUME_BY]: String(resumeBy ?? ""),
    [IDEMPOTENCY_KEY]: requiresKey === true ? KEY_REQUIRED : String(once),
  };
  return { name, request: null, response: null, metadata };
}
