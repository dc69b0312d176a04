/**
 * Converts a service that protobuf-es generated to a service definition.
 *
 * @module
 */

import type { DescMethod, DescService, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { GenService, GenServiceMethods } from "@bufbuild/protobuf/codegenv2";
import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { readable } from "../decorators/readable.ts";
import type { Context } from "../runtime/model/context.ts";
import {
  checkServiceName,
  DEFAULT_VERSION,
  type EndpointDefinition,
  type Kind,
  RESERVED_HANDLER,
  type ServiceDefinition,
  timeoutProblem,
} from "../runtime/model/definition.ts";
import { valueText } from "../runtime/model/errors.ts";
import { type HttpOptions, withHttpOptions } from "../runtime/model/http_route.ts";
import { checkNames } from "../runtime/model/policy.ts";
import { fileOf, registryOf } from "./files.ts";
import { message, type MessageOptions } from "./message.ts";

/** `T`, or a stream of `T` if the method's kind `K` streams on the side `Side`. */
type Streamed<K, Side, T, Single = T> = K extends Side | "bidi_streaming" ? AsyncIterable<T> : Single;

/** The methods of a service, as its clients see them: they send plain objects and receive complete messages. */
export type ProtoCalls<M extends GenServiceMethods> = {
  readonly [K in keyof M]: (
    input: Streamed<M[K]["methodKind"], "client_streaming", MessageInitShape<M[K]["input"]>>,
  ) => Streamed<M[K]["methodKind"], "server_streaming", MessageShape<M[K]["output"]>>;
};

/** The methods of an implementation: they receive complete messages and return plain objects. */
export type ProtoHandlers<M extends GenServiceMethods> = {
  readonly [K in keyof M]: (
    input: Streamed<M[K]["methodKind"], "client_streaming", MessageShape<M[K]["input"]>>,
    ctx: Context,
  ) => Streamed<
    M[K]["methodKind"],
    "server_streaming",
    MessageInitShape<M[K]["output"]>,
    MessageInitShape<M[K]["output"]> | Promise<MessageInitShape<M[K]["output"]>>
  >;
};

/** The definition of a service from a `.proto` file. Pass it to `handle`, `client` or `@Service`. */
export interface ProtoService<M extends GenServiceMethods> extends ServiceDefinition<ProtoCalls<M>> {
  /** Full name of the service in its `.proto` file: `acme.shop.v1.Shop`. */
  readonly type: string;
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~implementation"?: ProtoHandlers<M>;
}

/** The options of `@Method` that a `.proto` file cannot express. */
export type ProtoMethodOptions =
  & Pick<
    EndpointDefinition,
    "interceptors" | "timeout" | "http" | "description" | "metadata"
  >
  & HttpOptions;

/** Options of {@link proto}. */
export interface ProtoOptions<M = GenServiceMethods> extends MessageOptions {
  /**
   * Name in the registry. The paths of gRPC and Connect do not change.
   *
   * @default {the package, or the service's name if the file has no package}
   */
  readonly name?: string;
  /** Options of single methods, by member: `{ getItem: { timeout: 500 } }`. @default {none} */
  readonly methods?: { readonly [K in keyof M]?: ProtoMethodOptions };
}

const METHOD_OPTIONS: readonly (keyof ProtoMethodOptions)[] = [
  "interceptors",
  "timeout",
  "http",
  "body",
  "download",
  "httpStatus",
  "crossSite",
  "description",
  "metadata",
];

const KINDS: Readonly<Record<DescMethod["methodKind"], Kind>> = {
  unary: "unary",
  server_streaming: "server",
  client_streaming: "client",
  bidi_streaming: "bidi",
};

/**
 * Creates the definition of a service that protobuf-es generated. Its clients send protobuf. It also accepts the JSON
 * form of its messages, as JSON or in any other codec.
 *
 * Methods with an `idempotency_level` are retried. `NO_SIDE_EFFECTS` also marks them as read-only.
 *
 * @throws {TypeError} If `service` is not a generated service, or an option is invalid.
 *
 * @example
 * ```ts
 * const ShopService = proto(Shop, { name: "shop" });
 * const item = await mesh.client(ShopService).getItem({ id: 5n });
 * ```
 */
export function proto<M extends GenServiceMethods>(
  service: GenService<M>,
  options?: ProtoOptions<NoInfer<M>>,
): ProtoService<M>;
export function proto(service: Omit<DescService, "method">, options: ProtoOptions = {}): ServiceDefinition {
  if (service?.kind !== "service") {
    throw new TypeError(
      `proto takes a service from a *_pb.ts file of protobuf-es 2: current value is ${valueText(service)}`,
    );
  }
  if (service.name === RESERVED_HANDLER) {
    throw new TypeError(
      `Cannot use ${service.typeName}: muon reserves the name "${RESERVED_HANDLER}". Rename it`,
    );
  }
  checkNames(options, { names: ["name", "methods", "types"], of: "proto" });
  const { name = service.file.proto.package || service.name, methods = {} } = options;
  checkServiceName(name);
  checkNames(methods, { names: service.methods.map(({ localName }) => localName), of: `"methods" of proto` });
  const types = options.types ?? registryOf(service.file);
  return readable({
    name,
    type: service.typeName,
    file: () => fileOf(service.file),
    version: DEFAULT_VERSION,
    handler: service.name,
    metadata: {},
    forward: [],
    subscriptions: [],
    endpoints: service.methods.map((method) =>
      endpointOf(method, methods[method.localName] ?? {}, { types })
    ),
  });
}

function endpointOf(
  method: DescMethod,
  own: ProtoMethodOptions,
  options: MessageOptions,
): EndpointDefinition {
  const name = `${method.parent.name}.${method.name}`;
  checkNames(own, { names: METHOD_OPTIONS, of: name });
  const problem = timeoutProblem(own.timeout);
  if (problem !== undefined) throw new TypeError(`${name}: ${problem}`);
  const readOnly = method.idempotency === Idempotency.NO_SIDE_EFFECTS ||
    own.http?.startsWith("GET ") === true;
  const { body: _body, download: _download, httpStatus: _httpStatus, crossSite: _crossSite, ...rest } = own;
  const [input, output] = [message(method.input, options), message(method.output, options)];
  const metadata = withHttpOptions({ ...own, input, output });
  return {
    ...rest,
    ...(metadata && { metadata }),
    name,
    member: method.localName,
    kind: KINDS[method.methodKind],
    input,
    output,
    idempotent: readOnly || method.idempotency === Idempotency.IDEMPOTENT,
    ...(readOnly ? { readOnly } : {}),
  };
}
