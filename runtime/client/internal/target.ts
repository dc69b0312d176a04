/**
 * The endpoint that a client calls. Finds the endpoint's name on the wire from the strings that the client knows.
 *
 * @module
 */

import { type Marshal, PROTOBUF, typeOf } from "../../codec/codec.ts";
import type { Codecs } from "../../codec/codecs.ts";
import { readingNativeTypes } from "../../codec/native_types.ts";
import { isEndless } from "../../base/model/endless.ts";
import type { Endpoint } from "../../base/model/endpoint.ts";
import { grpcMethodOf, packageOf } from "../../base/model/proto_file.ts";
import type { CallOptions } from "../../base/model/call.ts";
import { endpointOf, isDebug, type Kind, type ServiceDefinition } from "../../base/model/definition.ts";
import { valueText, type Where } from "../../base/model/errors.ts";
import {
  honoursKeys,
  IDEMPOTENCY_KEY,
  IDEMPOTENCY_KEY_RULE,
  isIdempotencyKey,
  KEY_REQUIRED,
} from "../../base/model/idempotency.ts";
import type { PickContext } from "../../base/model/selection.ts";
import { Metadata, type MetadataInit } from "../../base/model/metadata.ts";
import { isUnlisted } from "../../base/model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../../base/model/record/record.ts";
import { RESUME_BY } from "../../base/model/resume.ts";
import { type Upload, uploadOf } from "../../base/model/http_route.ts";
import { isAuthority } from "../../base/system/host_port.ts";
import type { RequestHeader } from "../../transport/transport.ts";
import { unknownName } from "../../base/util/suggest.ts";
import { withoutNull } from "../../base/util/without_null.ts";
import type { MadeStats } from "./made_calls.ts";
import type { Compatibility, EndpointCompatibility } from "./compatibility.ts";

/** What a call needs to know about its endpoint. */
export interface Route {
  /** Name of the endpoint on the wire. */
  readonly endpoint: string;
  /** Whether running it twice does no harm. */
  readonly idempotent: boolean;
  /** Whether it runs only once for each idempotency key. Only a record says so: other versions may not. */
  readonly keyed: boolean;
  /** Whether the key must come from the caller. */
  readonly requiresKey: boolean;
  /** Which side streams, if known. */
  readonly kind: Kind | undefined;
  /** Whether the method has declared its stream endless. @default {false} */
  readonly endless?: boolean;
  /** The field of an item by which the stream resumes. @default {none} */
  readonly resumeBy?: string | undefined;
  /** The upload that the method takes. @default {none} */
  readonly upload?: Upload | undefined;
  /** Timeout of a call in ms, if the definition sets one. */
  readonly timeout: number | undefined;
  /** Whether a record or a definition contains the endpoint. */
  readonly listed: boolean;
  /** Whether the record lists no methods, so that the node has to be asked. @default {false} */
  readonly provisional?: boolean;
}

/**
 * An endpoint that a client calls, by the name of its member or by its own name.
 *
 * A client that has only types knows two strings: the service and the member. The service's record adds the rest: an
 * overridden endpoint name, and whether the endpoint is idempotent.
 */
export class Target {
  readonly service: string;
  /** Name of the endpoint. The service's record can override it: see {@link Target.route}. */
  readonly endpoint: string;
  /** Statistics of the endpoint, once it is known to exist. */
  stats: MadeStats | undefined;
  /** Says which versions are compatible with the caller, if the caller has a definition. */
  readonly versions: EndpointCompatibility | undefined;
  /** Content type that the endpoint's types prefer, if they have their own codec. */
  readonly contentType: string | undefined;
  /** The encoding of the last call that has not chosen its own. */
  lastEncoding: { readonly contentType: string; readonly marshal: Marshal } | undefined = undefined;
  readonly #defined: Endpoint | undefined;
  readonly #hasContract: boolean;
  readonly #package: string | undefined;
  #codec: {
    readonly contentType: string;
    readonly marshal: Marshal;
  } | undefined;
  /** Context for the selector, for calls without options of their own. */
  readonly #pick: PickContext;
  readonly #member: string | undefined;
  readonly #known: Route | undefined;
  readonly #routes = new WeakMap<ServiceRecord, Route>();
  #record: ServiceRecord | undefined;
  #route: Route | undefined;
  #head: RequestHeader | undefined;
  #metadata: Metadata | undefined;

  /** @param what The service, with either the `member` or the name of the `endpoint`. The definition is optional. */
  constructor(
    what: {
      readonly service: string;
      readonly member?: string;
      readonly endpoint?: string;
      readonly definition?: ServiceDefinition;
      readonly compatibility?: Compatibility;
    },
  ) {
    this.service = what.service;
    this.#member = what.member;
    const defined = what.definition?.endpoints.find((endpoint) =>
      what.member === undefined ? endpoint.name === what.endpoint : endpoint.member === what.member
    );
    this.endpoint = defined?.name ?? what.endpoint ?? endpointOf(what.service, what.member ?? "");
    if (defined !== undefined) {
      this.#known = {
        endpoint: defined.name,
        idempotent: defined.idempotent,
        keyed: false,
        requiresKey: false,
        kind: defined.kind,
        ...isEndless(defined.metadata) && { endless: true },
        ...defined.metadata?.[RESUME_BY] && { resumeBy: defined.metadata[RESUME_BY] },
        upload: uploadOf(defined.metadata),
        timeout: defined.timeout,
        listed: true,
      };
    }
    this.#defined = defined;
    this.#hasContract = what.definition?.isContract === true;
    this.#package = what.definition?.type === undefined ? undefined : packageOf(what.definition);
    const isProtobuf = typeOf(defined?.input) !== undefined && typeOf(defined?.output) !== undefined;
    this.contentType = isProtobuf ? PROTOBUF : undefined;
    // In protobuf, field numbers decide what is compatible. JSON Schemas do not have them.
    this.versions = isProtobuf ? undefined : what.compatibility?.endpoint(this.endpoint);
    this.#pick = { service: this.service, endpoint: this.endpoint, filters: [], tried: [] };
  }

  /** Schema of the input, if the caller has a definition. */
  get input(): Endpoint["input"] | undefined {
    return this.#defined?.input;
  }

  /** Returns what the definition says about the endpoint, or, without a definition, the record of the picked node. */
  route(record: ServiceRecord | undefined): Route {
    if (record === undefined) return this.#known ?? this.#computed();
    if (record === this.#record) return this.#route!;
    let route = this.#routes.get(record);
    if (route === undefined) {
      route = this.#lookUp(record);
      if (this.#known !== undefined) {
        route = {
          ...this.#known,
          keyed: route.keyed,
          requiresKey: route.requiresKey,
          ...route.endless && { endless: true },
          ...route.resumeBy && { resumeBy: route.resumeBy },
        };
      }
      if (isUnlisted(record) && this.#needsRecord) route = { ...route, provisional: true };
      this.#routes.set(record, route);
    }
    this.#record = record;
    return this.#route = route;
  }

  /**
   * Returns the context in which the selector picks a node.
   *
   * @param tried Ids of the nodes on which the call has failed.
   */
  pickContext(options: CallOptions | undefined, tried: readonly string[] | undefined): PickContext {
    const pick = this.#pick;
    const fits = this.versions?.fits;
    if (tried === undefined && fits === undefined && (options === undefined || !choosesNode(options))) {
      return pick;
    }
    const { filters = pick.filters, weights, strategy, ejection, explain } = options ?? {};
    return { ...pick, filters, tried: tried ?? pick.tried, weights, strategy, ejection, explain, fits };
  }

  /**
   * Returns the encoder of inputs and decoder of outputs.
   *
   * @throws {MuonError} If there is no codec for the content type.
   */
  marshal(contentType: string, codecs: Codecs): Marshal {
    if (this.#codec?.contentType === contentType) return this.#codec.marshal;
    let marshal = codecs.between(contentType, {
      reads: this.#defined?.output,
      writes: this.#defined?.input,
    });
    if (marshal === undefined) throw codecs.unknown(contentType);
    // The types of a contract promise a date or a bigint, also where the call goes as JSON.
    if (this.#hasContract && codecs.find(contentType) === codecs.find("application/json")) {
      marshal = readingNativeTypes(marshal, this.#defined?.output, "output");
    }
    this.#codec = { contentType, marshal };
    return marshal;
  }

  /** Converts the metadata that a caller passed. Returns the previous object if nothing changed. */
  metadata(init: MetadataInit): Metadata {
    return this.#metadata = Metadata.from(init, this.#metadata);
  }

  /** Returns the request header of a call. Returns the previous object if nothing changed. */
  head(
    route: Route,
    { contentType, timeout, metadata, namespaces }: Pick<
      RequestHeader,
      "contentType" | "timeout" | "metadata" | "namespaces"
    >,
    options?: CallOptions,
  ): RequestHeader {
    const compression = options?.compression;
    const totalTimeout = options?.totalTimeout !== undefined;
    const idempotentOnly = options?.httpGet === true && route.idempotent;
    const head = this.#head;
    if (
      head !== undefined && head.endpoint === route.endpoint && head.timeout === timeout &&
      head.metadata === metadata && head.compression === compression && head.totalTimeout === totalTimeout &&
      head.idempotentOnly === idempotentOnly && head.namespaces === namespaces &&
      head.contentType === contentType && head.idempotent === route.idempotent && head.kind === route.kind
    ) {
      return head;
    }
    return this.#head = {
      service: this.service,
      package: this.#package,
      endpoint: route.endpoint,
      metadata,
      contentType,
      timeout,
      idempotent: route.idempotent,
      kind: route.kind,
      idempotentOnly,
      totalTimeout,
      compression,
      namespaces,
    };
  }

  /** Returns gRPC's name of the method, for the endpoint's name on the wire. */
  grpcMethod(endpoint: string): string {
    return grpcMethodOf(this.#package ?? packageOf({ name: this.service }), endpoint);
  }

  /** A definition has all options, but the node may run a version that ignores keys. A contract says nothing of keys. */
  get #needsRecord(): boolean {
    if (this.#hasContract) return true;
    return this.#defined === undefined ? !isDebug(this.endpoint) : honoursKeys(this.#defined.metadata);
  }

  #lookUp(record: ServiceRecord): Route {
    const { endpoints } = record;
    // Records of other frameworks, such as Go Micro, list no members. There the computed name is looked up.
    const found =
      (this.#member === undefined
        ? undefined
        : endpoints.find(({ metadata }) => metadata.member === this.#member)) ??
        endpoints.find(({ name }) => name === this.endpoint);
    if (found === undefined) return this.#computed();
    const { kind, stream, idempotent, timeout } = found.metadata;
    return {
      endpoint: found.name,
      idempotent: idempotent === "true",
      keyed: honoursKeys(found.metadata),
      requiresKey: found.metadata[IDEMPOTENCY_KEY] === KEY_REQUIRED,
      // Go Micro's records only say whether an endpoint streams, and its streams are bidirectional.
      kind: isKind(kind) ? kind : stream === "true" ? "bidi" : undefined,
      ...isEndless(found.metadata) && { endless: true },
      ...found.metadata[RESUME_BY] && { resumeBy: found.metadata[RESUME_BY] },
      upload: uploadOf(found.metadata),
      timeout: timeout === undefined || !(Number(timeout) > 0) ? undefined : Number(timeout),
      listed: true,
    };
  }

  #computed(): Route {
    return {
      endpoint: this.endpoint,
      idempotent: false,
      keyed: false,
      requiresKey: false,
      kind: undefined,
      timeout: undefined,
      listed: false,
    };
  }
}

/** Whether the options of a call say how its node is chosen. */
export function choosesNode({ filters, weights, strategy, ejection, explain }: CallOptions): boolean {
  return filters !== undefined || weights !== undefined || strategy !== undefined || ejection !== undefined ||
    explain !== undefined;
}

function isKind(kind: string | undefined): kind is Kind {
  return kind === "unary" || kind === "server" || kind === "client" || kind === "bidi";
}

/**
 * Checks the options of a call. Without this, an unknown option or one of the wrong type would go unnoticed.
 *
 * @returns The options without those that are `null`.
 * @throws {TypeError | RangeError} If an option is invalid. The message names the option.
 */
export function checkOptions(options: CallOptions): CallOptions {
  const given = options as Readonly<Record<string, unknown>>;
  for (const key of Object.keys(options)) {
    if (given[key] === null) return checkOptions(withoutNull(options));
    if (!CALL_OPTIONS.has(key)) {
      throw new TypeError(`Unknown call option ${unknownName(options, { names: [...CALL_OPTIONS] })}`);
    }
  }
  const { compression, httpGet, retries, strategy, ejection, filters, weights, signal } = options;
  checkText("address", options.address);
  if (options.authority !== undefined) checkAuthority(options);
  checkText("contentType", options.contentType);
  checkText("transport", options.transport);
  if (options.idempotencyKey !== undefined && !isIdempotencyKey(options.idempotencyKey)) {
    throw new TypeError(
      `Call option "idempotencyKey" must be ${IDEMPOTENCY_KEY_RULE}: current value is ${
        valueText(options.idempotencyKey)
      }`,
    );
  }
  checkTimeout("timeout", options.timeout);
  checkTimeout("totalTimeout", options.totalTimeout);
  if (compression !== undefined && compression !== "gzip") {
    throw new TypeError(
      `Call option "compression" must be "gzip": current value is ${valueText(compression)}`,
    );
  }
  if (httpGet !== undefined && typeof httpGet !== "boolean") {
    throw new TypeError(
      `Call option "httpGet" must be true or false: current value is ${valueText(httpGet)}`,
    );
  }
  if (retries !== undefined && !(Number.isInteger(retries) && retries >= 0)) {
    throw new RangeError(
      `Call option "retries" must be a whole number from 0: current value is ${valueText(retries)}`,
    );
  }
  if (signal !== undefined && typeof signal.addEventListener !== "function") {
    throw new TypeError(
      `Call option "signal" must be an AbortSignal, as the "signal" of an AbortController: current value is ${signal}`,
    );
  }
  if (strategy !== undefined && typeof strategy !== "string" && typeof strategy?.pick !== "function") {
    throw new TypeError(`Call option "strategy" must be a name or a strategy: current value is ${strategy}`);
  }
  if (options.credentials !== undefined && typeof options.credentials !== "function") {
    throw new TypeError(`Call option "credentials" must be a function that returns metadata`);
  }
  checkList("filters", filters, "keep");
  checkList("weights", weights, "of");
  if (ejection !== undefined && ejection !== false) {
    throw new TypeError(
      `Call option "ejection" must be false, when nodes are left out is an option of the mesh: current value is ${
        JSON.stringify(ejection)
      }`,
    );
  }
  return options;
}

function checkAuthority({ authority, address }: CallOptions): void {
  if (typeof authority !== "string" || !isAuthority(authority)) {
    throw new TypeError(
      `Call option "authority" must be host or host:port: current value is ${valueText(authority)}`,
    );
  }
  if (address === undefined) throw new TypeError(`Call option "authority" needs the option "address"`);
}

function checkText(name: string, value: unknown): void {
  if (value === undefined || typeof value === "string") return;
  throw new TypeError(`Call option "${name}" must be a string: current value is ${valueText(value)}`);
}

/** All options of a call. The type makes the compiler report a missing one. */
const EVERY: Readonly<Record<keyof CallOptions, true>> = {
  timeout: true,
  signal: true,
  metadata: true,
  credentials: true,
  retries: true,
  idempotencyKey: true,
  address: true,
  authority: true,
  filters: true,
  weights: true,
  strategy: true,
  ejection: true,
  explain: true,
  contentType: true,
  transport: true,
  totalTimeout: true,
  compression: true,
  httpGet: true,
};
/** Names of the options of a call. */
export const CALL_OPTIONS: ReadonlySet<string> = new Set(Object.keys(EVERY));

function checkTimeout(name: string, ms: unknown): void {
  if (ms === undefined || (typeof ms === "number" && ms > 0)) return;
  throw new RangeError(
    `Call option "${name}" must be a number of ms above 0: current value is ${valueText(ms)}`,
  );
}

function checkList(name: string, list: unknown, method: string): void {
  if (list === undefined) return;
  if (Array.isArray(list) && list.every((item) => typeof item?.[method] === "function")) return;
  throw new TypeError(`Call option "${name}" must be an array of objects with a method "${method}"`);
}

/** Returns where an error of a call happened: the service, the endpoint and, if known, the node. */
export function whereOf(target: Target, node?: Node): Where {
  return {
    service: target.service,
    endpoint: target.endpoint,
    ...(node === undefined ? {} : { node: node.id, address: node.address }),
  };
}
