/**
 * Finds the endpoint that a call names.
 *
 * @module
 */

import { honoursKeys } from "../../base/model/idempotency.ts";
import {
  CBOR,
  joinMarshals,
  type Marshal,
  PACKED_CBOR_FOR_JSON,
  PROTOBUF,
  typeOf,
} from "../../codec/codec.ts";
import type { Codecs } from "../../codec/codecs.ts";
import { readingNativeTypes } from "../../codec/native_types.ts";
import { isDebug, type ServiceDefinition } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { ownError } from "../../base/model/own_errors.ts";
import { checkMergeable, mergeDefinitions } from "../../base/model/merge_definitions.ts";
import { packageOf } from "../../base/model/proto_file.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { IncomingCall, RequestHeader } from "../../transport/transport.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import { debugEntries, type DebugInfo } from "../debug.ts";
import type { LoadProtobuf, ProtobufServices, ServerOptions } from "./server_options.ts";
import { type ServiceEntry, serviceEntry, type TableEntry } from "./table.ts";

/** An endpoint, and the codec for its input and output. */
export interface FoundEndpoint {
  /** The request header that names the endpoint. */
  readonly head: RequestHeader;
  /** The endpoint. */
  readonly entry: TableEntry;
  /** Decodes the input and encodes the output. */
  readonly marshal: Marshal;
}

/**
 * Packages of gRPC's standard services. Like `Debug`, they are not listed in registry records, and interceptors do not
 * run for them.
 */
const STANDARD_PACKAGES = new Set(["grpc.health.v1", "grpc.reflection.v1", "grpc.reflection.v1alpha"]);

const JSON_TYPE = "application/json";

/** The services of a server, indexed for calls. */
interface EndpointIndex {
  /** The services by name. Those that were added under one name are merged. */
  readonly services: ReadonlyMap<string, ServiceEntry>;
  /** Endpoints by protobuf package, for services whose name is not their package. */
  readonly endpointsByPackage: Map<string, ReadonlyMap<string, TableEntry>>;
  /** Names of the handlers, by service and by protobuf package. */
  readonly handlerNames: ReadonlyMap<string, ReadonlySet<string>>;
}

/** The endpoints of all services of a server. */
export class EndpointLookup {
  readonly #codecs: Codecs;
  readonly #clock: Clock;
  readonly #debugInfo: DebugInfo;
  /** The services as they were added, before they were merged. */
  readonly #added: ServiceEntry[] = [];
  /** Built at the first lookup, so that a service of many classes is merged only once. */
  #builtIndex: EndpointIndex | undefined;
  /** Caches, for each endpoint, the codec of its last call. */
  readonly #lastMarshalByEntry = new Map<
    TableEntry,
    { readonly contentType: string; readonly marshal: Marshal }
  >();
  /**
   * Caches the last result of a lookup. Connections pass the same header object for calls with equal headers, so
   * comparing identity is enough.
   */
  #lastFound: FoundEndpoint | undefined;
  #protobuf: ProtobufServices | undefined;
  readonly #loadProtobuf: LoadProtobuf;

  constructor(
    { codecs, clock, debug }: Pick<ServerOptions, "codecs" | "clock" | "debug">,
    loadProtobuf: LoadProtobuf,
  ) {
    this.#loadProtobuf = loadProtobuf;
    this.#codecs = codecs;
    this.#clock = clock;
    this.#debugInfo = debug;
  }

  /** The services, by name. */
  get services(): ReadonlyMap<string, ServiceEntry> {
    return this.#index.services;
  }

  /**
   * Adds a service and its `Debug` endpoints. If there already is a service of that name, the two are merged.
   *
   * @throws {TypeError} If the two services cannot be merged.
   */
  add(service: ServiceEntry): void {
    checkMergeable(service.definition, this.#definitions);
    this.#added.push(service);
    this.#builtIndex = this.#lastFound = this.#protobuf = undefined;
  }

  get #definitions(): readonly ServiceDefinition[] {
    return this.#added.map(({ definition }) => definition);
  }

  get #index(): EndpointIndex {
    return this.#builtIndex ??= indexOf(this.#added, this.#debugInfo);
  }

  /** Loads gRPC's standard services, and protobuf for endpoints with schemas. */
  async loadProtobuf(): Promise<void> {
    const { ProtobufServices } = await this.#loadProtobuf();
    if (this.#protobuf !== undefined) return;
    this.#protobuf = new ProtobufServices(this.#definitions, {
      clock: this.#clock,
      health: () => this.#debugInfo.health(),
      isReady: async () =>
        await this.#debugInfo.isReady?.() ??
          Object.keys(await this.#debugInfo.failing?.() ?? {}).length === 0,
    });
    for (const { definition, implementation } of this.#protobuf.standard) {
      // Skip a standard service that the program implements itself.
      if (this.#definitions.some(({ type }) => type === definition.type)) continue;
      const entries = [...serviceEntry(definition, implementation).endpoints];
      this.#index.endpointsByPackage.set(
        definition.name,
        new Map(entries.map(([name, entry]) => [name, { ...entry, internal: true }])),
      );
    }
  }

  /**
   * Whether a service with this name or protobuf package is served. If `handler` is given, the service must also have
   * that handler.
   */
  serves(service: string, handler?: string): boolean {
    const handlerNames = this.#index.handlerNames.get(service);
    return handlerNames !== undefined && (handler === undefined || handlerNames.has(handler)) ||
      STANDARD_PACKAGES.has(service);
  }

  /** Returns an endpoint. `service` is the name of its service, or its protobuf package. */
  entry(service: string, endpoint: string): TableEntry | undefined {
    return this.#index.services.get(service)?.endpoints.get(endpoint) ??
      this.#index.endpointsByPackage.get(service)?.get(endpoint);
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
    if (packing === undefined || packer === undefined) return this.#findEndpoint(head, head.contentType);
    const foundEndpoint = this.#findEndpoint(head, CBOR);
    if (foundEndpoint === undefined) return undefined;
    // Do not cache this marshal, because connections share header objects but each has its own limits.
    const jsonMode = head.contentType === PACKED_CBOR_FOR_JSON ? "writes" : undefined;
    return {
      head,
      entry: foundEndpoint.entry,
      marshal: packer.marshal(foundEndpoint.marshal, packing, jsonMode),
    };
  }

  #findEndpoint(head: RequestHeader, contentType: string): FoundEndpoint | undefined {
    if (this.#lastFound?.head === head) return this.#lastFound;
    const service = head.service === "" ? this.serviceOf(head.endpoint) : head.service;
    const entry = this.entry(service, head.endpoint);
    if (entry === undefined && this.#protobuf === undefined && STANDARD_PACKAGES.has(service)) {
      return undefined;
    }
    if (entry === undefined) throw this.#unknownEndpointError(service, head.endpoint);
    if (head.idempotentOnly === true && !entry.definition.idempotent) throw notIdempotentError(head.endpoint);
    const marshal = this.#marshalFor(entry, contentType);
    return this.#lastFound = marshal && { head, entry, marshal };
  }

  #marshalFor(entry: TableEntry, contentType: string): Marshal | undefined {
    const cachedMarshal = this.#lastMarshalByEntry.get(entry);
    if (cachedMarshal?.contentType === contentType) return cachedMarshal.marshal;
    const { input, output } = entry.definition;
    let marshal = this.#codecs.between(contentType, { reads: input, writes: output });
    if (marshal === undefined) throw this.#codecs.unknown(contentType);
    const isProtobuf = this.#codecs.find(contentType) === this.#codecs.find(PROTOBUF);
    if (
      isProtobuf && [input, output].some((schema) => schema !== undefined && typeOf(schema) === undefined)
    ) {
      if (this.#protobuf === undefined) return undefined;
      const protobufMarshals = this.#protobuf.marshals(entry.service, entry.definition);
      marshal = joinMarshals(protobufMarshals.input ?? marshal, protobufMarshals.output ?? marshal);
    }
    if (this.#codecs.find(contentType) === this.#codecs.find(JSON_TYPE)) {
      marshal = readingNativeTypes(marshal, input, "input");
    }
    this.#lastMarshalByEntry.set(entry, { contentType, marshal });
    return marshal;
  }

  /**
   * Finds the service of an endpoint if the caller has not named one, as Go Micro's callers may do. Returns the only
   * service that has the endpoint, or else the only service that is served, or else an empty string.
   */
  serviceOf(endpoint: string): string {
    const serviceNames = [...this.#index.services.keys()];
    const servicesWithEndpoint = serviceNames.filter((name) =>
      this.#index.services.get(name)!.endpoints.has(endpoint)
    );
    return (servicesWithEndpoint.length === 1
      ? servicesWithEndpoint
      : serviceNames.length === 1
      ? serviceNames
      : [])[0] ??
      "";
  }

  #unknownEndpointError(service: string, endpoint: string): MuonError {
    const endpoints = this.#index.services.get(service)?.endpoints ??
      this.#index.endpointsByPackage.get(service);
    if (endpoints === undefined) {
      const serviceNames = [...this.#index.services.keys()];
      return new MuonError(
        "unimplemented",
        `This node does not serve "${service}"; it serves ${serviceNames.join(", ") || "nothing"}` +
          didYouMean(service, serviceNames),
        { id: "muon.server", code: 404, notProcessed: true },
      );
    }
    const endpointNames = [...endpoints.keys()].filter((name) => !isDebug(name));
    return ownError(
      "unimplemented",
      `Service "${service}" has no endpoint "${endpoint}"; it has ${endpointNames.join(", ") || "none"}` +
        (this.#protoAdvice(service, endpoint) ?? (didYouMean(endpoint, endpointNames) ||
          ". A public method is an endpoint once it is decorated with @Method, or listed in its service's contract")),
      { id: service, code: 404, notProcessed: true },
    );
  }

  /**
   * Returns a hint for the error message if a service from a `.proto` file lacks an endpoint; `undefined` for other
   * services.
   */
  #protoAdvice(service: string, endpoint: string): string | undefined {
    const definitions = this.#definitions.filter((added) =>
      added.name === service || packageOf(added) === service
    );
    if (definitions.some(({ file }) => file === undefined)) return undefined;
    return definitions.some(({ handler }) => endpoint.startsWith(`${handler}.`))
      ? ". Check that the caller and this node have the same .proto file"
      : `. Check the address: this node serves only ${definitions.map(({ type }) => type).join(", ")}`;
  }
}

function indexOf(added: readonly ServiceEntry[], debugInfo: DebugInfo): EndpointIndex {
  const endpointsOf = (entries: readonly ServiceEntry[]): Map<string, TableEntry> =>
    new Map(entries.flatMap(({ endpoints }) => [...endpoints]));
  const services = new Map<string, ServiceEntry>();
  for (const [name, entries] of Map.groupBy(added, ({ definition }) => definition.name)) {
    const [definition] = mergeDefinitions(entries.map((entry) => entry.definition));
    const endpoints = endpointsOf(entries);
    const service = { definition: definition!, endpoints, unknown: entries.at(-1)!.unknown };
    for (const [endpoint, entry] of debugEntries(service, debugInfo)) endpoints.set(endpoint, entry);
    services.set(name, service);
  }
  const endpointsByPackage = new Map<string, ReadonlyMap<string, TableEntry>>();
  const renamed = added.filter(({ definition }) => packageOf(definition) !== definition.name);
  for (const [name, entries] of Map.groupBy(renamed, ({ definition }) => packageOf(definition))) {
    endpointsByPackage.set(name, endpointsOf(entries));
  }
  const handlerNames = new Map<string, Set<string>>();
  for (const [name, { endpoints }] of services) {
    const packages = renamed.filter(({ definition }) => definition.name === name).map(({ definition }) =>
      packageOf(definition)
    );
    for (const key of new Set([name, ...packages])) {
      const names = handlerNames.get(key) ?? new Set();
      for (const endpoint of endpoints.keys()) names.add(endpoint.slice(0, endpoint.lastIndexOf(".")));
      handlerNames.set(key, names);
    }
  }
  return { services, endpointsByPackage, handlerNames };
}

function notIdempotentError(endpoint: string): MuonError {
  return new MuonError(
    "unimplemented",
    `${endpoint} must be called with POST: GET works only for endpoints with idempotent: true`,
    { id: "muon.server", notProcessed: true },
  );
}
