/**
 * Finds the endpoint that a call names.
 *
 * @module
 */

import { honoursKeys } from "../model/idempotency.ts";
import { CBOR, joinMarshals, type Marshal, PACKED_CBOR_FOR_JSON, PROTOBUF, typeOf } from "../codec/codec.ts";
import type { Codecs } from "../codec/codecs.ts";
import { readingNativeTypes } from "../codec/native_types.ts";
import { onDroppedKey } from "../codec/dropped_keys.ts";
import { isDebug, type ServiceDefinition } from "../model/definition.ts";
import { MuonError } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import { checkMergeable, mergeDefinitions } from "../model/merge_definitions.ts";
import { packageOf } from "../model/proto_file.ts";
import type { ProtobufServices } from "../protobuf/protobuf.ts";
import type { Clock } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { IncomingCall, RequestHeader } from "../transport/transport.ts";
import { didYouMean } from "../util/suggest.ts";
import { debugEntries, type DebugInfo } from "./debug.ts";
import type { ServerOptions } from "./server_options.ts";
import { type ServiceEntry, serviceEntry, type TableEntry } from "./table.ts";

/** Loads the code for protobuf. */
export type LoadProtobuf = () => Promise<{ readonly ProtobufServices: typeof ProtobufServices }>;

/** An endpoint, and the codec for its input and output. */
export interface FoundEndpoint {
  /** The header that names it. */
  readonly head: RequestHeader;
  /** The endpoint. */
  readonly entry: TableEntry;
  /** Decodes the input and encodes the output. */
  readonly marshal: Marshal;
}

/** Packages of gRPC's standard services. Like `Debug`, they are in no record, and interceptors do not run for them. */
const STANDARD_PACKAGES = new Set(["grpc.health.v1", "grpc.reflection.v1", "grpc.reflection.v1alpha"]);

const JSON_TYPE = "application/json";

/** The endpoints of all services of a server. */
export class EndpointLookup {
  readonly #codecs: Codecs;
  readonly #clock: Clock;
  readonly #debug: DebugInfo;
  readonly #services = new Map<string, ServiceEntry>();
  /** Definitions as they were added, before they were merged. */
  readonly #definitions: ServiceDefinition[] = [];
  /** Endpoints by protobuf package, for services whose name is not their package. */
  readonly #packages = new Map<string, ReadonlyMap<string, TableEntry>>();
  /** Names of the handlers, by service and by protobuf package. */
  readonly #handlers = new Map<string, ReadonlySet<string>>();
  /** The codec of each endpoint's last call. */
  readonly #marshals = new Map<TableEntry, { readonly contentType: string; readonly marshal: Marshal }>();
  /** The last result: connections pass the same header object for calls with equal headers. */
  #last: FoundEndpoint | undefined;
  #protobuf: ProtobufServices | undefined;
  readonly #log: Logger;
  readonly #loadProtobuf: LoadProtobuf;

  constructor(
    { codecs, clock, debug, log }: Pick<ServerOptions, "codecs" | "clock" | "debug" | "log">,
    loadProtobuf: LoadProtobuf,
  ) {
    this.#loadProtobuf = loadProtobuf;
    this.#codecs = codecs;
    this.#clock = clock;
    this.#log = log;
    this.#debug = debug;
  }

  /** The services, by name. */
  get services(): ReadonlyMap<string, ServiceEntry> {
    return this.#services;
  }

  /**
   * Adds a service and its `Debug` endpoints. If there is a service of that name already, the two become one.
   *
   * @throws {TypeError} If they cannot be one service.
   */
  add({ definition, endpoints: own, unknown }: ServiceEntry): void {
    const { name } = definition;
    checkMergeable(definition, this.#definitions);
    this.#definitions.push(definition);
    const endpoints = new Map([...this.#services.get(name)?.endpoints ?? [], ...own]);
    const [merged] = mergeDefinitions(this.#definitions.filter((one) => one.name === name));
    const service = { definition: merged!, endpoints, unknown };
    for (const [endpoint, entry] of debugEntries(service, this.#debug)) endpoints.set(endpoint, entry);
    this.#services.set(name, service);
    const alias = packageOf(definition);
    if (alias !== name) this.#packages.set(alias, new Map([...this.#packages.get(alias) ?? [], ...own]));
    const handlers = [...endpoints.keys()].map((endpoint) => endpoint.slice(0, endpoint.lastIndexOf(".")));
    for (const key of [name, alias]) {
      this.#handlers.set(key, new Set([...this.#handlers.get(key) ?? [], ...handlers]));
    }
    this.#last = this.#protobuf = undefined;
  }

  /** Loads gRPC's standard services, and protobuf for endpoints with schemas. */
  async loadProtobuf(): Promise<void> {
    const { ProtobufServices } = await this.#loadProtobuf();
    if (this.#protobuf !== undefined) return;
    this.#protobuf = new ProtobufServices(this.#definitions, {
      clock: this.#clock,
      health: () => this.#debug.health(),
      isReady: async () =>
        await this.#debug.isReady?.() ?? Object.keys(await this.#debug.failing?.() ?? {}).length === 0,
    });
    for (const { definition, implementation } of this.#protobuf.standard) {
      // The program may implement a standard service itself.
      if (this.#definitions.some(({ type }) => type === definition.type)) continue;
      const entries = [...serviceEntry(definition, implementation).endpoints];
      this.#packages.set(
        definition.name,
        new Map(entries.map(([name, entry]) => [name, { ...entry, internal: true }])),
      );
    }
  }

  /** Whether a service has this name or this protobuf package, and the handler if one is given. */
  serves(service: string, handler?: string): boolean {
    const handlers = this.#handlers.get(service);
    return handlers !== undefined && (handler === undefined || handlers.has(handler)) ||
      STANDARD_PACKAGES.has(service);
  }

  /** Returns an endpoint. `service` is the name of its service, or its protobuf package. */
  entry(service: string, endpoint: string): TableEntry | undefined {
    return this.#services.get(service)?.endpoints.get(endpoint) ?? this.#packages.get(service)?.get(endpoint);
  }

  /** Whether the input of an endpoint is a stream; `undefined` if there is no such endpoint. */
  takesStream(service: string, endpoint: string): boolean | undefined {
    const definition = this.entry(service === "" ? this.serviceOf(endpoint) : service, endpoint)?.definition;
    return definition && (definition.kind === "client" || definition.kind === "bidi");
  }

  /** Whether an endpoint runs only once for each idempotency key. */
  honoursKeys(service: string, endpoint: string): boolean {
    return honoursKeys(
      this.entry(service === "" ? this.serviceOf(endpoint) : service, endpoint)?.definition.metadata,
    );
  }

  /**
   * Finds the endpoint and the codec of a call.
   *
   * @returns `undefined` if the call needs {@link EndpointLookup.loadProtobuf} first.
   * @throws {MuonError} If there is no such endpoint or codec.
   */
  find({ head, packing }: Pick<IncomingCall, "head" | "packing">): FoundEndpoint | undefined {
    const { packer } = this.#codecs;
    if (packing === undefined || packer === undefined) return this.#find(head, head.contentType);
    const found = this.#find(head, CBOR);
    if (found === undefined) return undefined;
    // This marshal is not cached: connections share their headers, but each has its own limits.
    const json = head.contentType === PACKED_CBOR_FOR_JSON ? "writes" : undefined;
    return { head, entry: found.entry, marshal: packer.marshal(found.marshal, packing, json) };
  }

  #find(head: RequestHeader, contentType: string): FoundEndpoint | undefined {
    if (this.#last?.head === head) return this.#last;
    const service = head.service === "" ? this.serviceOf(head.endpoint) : head.service;
    const entry = this.entry(service, head.endpoint);
    if (entry === undefined && this.#protobuf === undefined && STANDARD_PACKAGES.has(service)) {
      return undefined;
    }
    if (entry === undefined) throw this.#unknown(service, head.endpoint);
    if (head.idempotentOnly === true && !entry.definition.idempotent) throw notIdempotent(head.endpoint);
    const marshal = this.#marshal(entry, contentType);
    return this.#last = marshal && { head, entry, marshal };
  }

  #marshal(entry: TableEntry, contentType: string): Marshal | undefined {
    const last = this.#marshals.get(entry);
    if (last?.contentType === contentType) return last.marshal;
    const { input, output } = entry.definition;
    const report = onDroppedKey(entry.service, this.#log);
    let marshal = this.#codecs.between(contentType, { reads: input, writes: output, report });
    if (marshal === undefined) throw this.#codecs.unknown(contentType);
    const isProtobuf = this.#codecs.find(contentType) === this.#codecs.find(PROTOBUF);
    if (
      isProtobuf && [input, output].some((schema) => schema !== undefined && typeOf(schema) === undefined)
    ) {
      if (this.#protobuf === undefined) return undefined;
      const derived = this.#protobuf.marshals(entry.service, entry.definition);
      marshal = joinMarshals(derived.input ?? marshal, derived.output ?? marshal);
    }
    if (this.#codecs.find(contentType) === this.#codecs.find(JSON_TYPE)) {
      marshal = readingNativeTypes(marshal, input, "input");
    }
    this.#marshals.set(entry, { contentType, marshal });
    return marshal;
  }

  /**
   * Finds the service if the caller left it out, as Go Micro's callers may. It is the only service that has the
   * endpoint, or the only one that is served.
   */
  serviceOf(endpoint: string): string {
    const names = [...this.#services.keys()];
    const having = names.filter((name) => this.#services.get(name)!.endpoints.has(endpoint));
    return (having.length === 1 ? having : names.length === 1 ? names : [])[0] ?? "";
  }

  #unknown(service: string, endpoint: string): MuonError {
    const known = this.#services.get(service)?.endpoints ?? this.#packages.get(service);
    if (known === undefined) {
      const names = [...this.#services.keys()];
      return new MuonError(
        "unimplemented",
        `This node does not serve "${service}"; it serves ${names.join(", ") || "nothing"}` +
          didYouMean(service, names),
        { id: "muon.server", code: 404, notProcessed: true },
      );
    }
    const names = [...known.keys()].filter((name) => !isDebug(name));
    return ownError(
      "unimplemented",
      `Service "${service}" has no endpoint "${endpoint}"; it has ${names.join(", ") || "none"}` +
        (this.#protoAdvice(service, endpoint) ?? (didYouMean(endpoint, names) ||
          ". A public method is an endpoint once it is decorated with @Method, or listed in its service's contract")),
      { id: service, code: 404, notProcessed: true },
    );
  }

  /** Returns what to check if a service from a `.proto` file lacks an endpoint; `undefined` for other services. */
  #protoAdvice(service: string, endpoint: string): string | undefined {
    const parts = this.#definitions.filter((one) => one.name === service || packageOf(one) === service);
    if (parts.some(({ file }) => file === undefined)) return undefined;
    return parts.some(({ handler }) => endpoint.startsWith(`${handler}.`))
      ? ". Check that the caller and this node have the same .proto file"
      : `. Check the address: this node serves only ${parts.map(({ type }) => type).join(", ")}`;
  }
}

function notIdempotent(endpoint: string): MuonError {
  return new MuonError(
    "unimplemented",
    `${endpoint} must be called with POST: GET works only for endpoints with idempotent: true`,
    { id: "muon.server", notProcessed: true },
  );
}
