/**
 * Converts a service that protobuf-es generated to a service definition.
 *
 * @module
 */

import type { DescMethod, DescService, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { GenService, GenServiceMethods } from "@bufbuild/protobuf/codegenv2";
import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { given } from "../../../decorators/bag.ts";
import { contractOf } from "../../../decorators/contract_of.ts";
import type {
  ContextOf,
  Declares,
  WorkflowCalls,
  WorkflowContracts,
  WorkflowEntries,
  WorkflowHandlers,
} from "../../../decorators/contract_types.ts";
import { CALL_OPTIONS, endpointOf } from "../../../decorators/endpoint.ts";
import type { MethodOptions } from "../../../decorators/options.ts";
import { Problems } from "../../../decorators/problems.ts";
import type { Misfit } from "../../../decorators/types.ts";
import {
  checkServiceName,
  type EndpointDefinition,
  type Kind,
  RESERVED_HANDLER,
  type ServiceDefinition,
} from "../../../runtime/base/model/definition.ts";
import { valueText } from "../../../runtime/base/model/errors.ts";
import { checkNames } from "../../../runtime/base/model/policy.ts";
import type { ProtoFile } from "../../../runtime/base/model/proto_file.ts";
import { fileOf, registryOf } from "./files.ts";
import { message, type MessageOptions } from "./message.ts";

/** `T`, or a stream of `T` if the method's kind `K` streams on the side `Side`. */
type Streamed<K, Side, T, Single = T> = K extends Side | "bidi_streaming" ? AsyncIterable<T> : Single;

/** Picks only the declared errors from the options `O` of all methods. */
export type ProtoErrors<O> = {
  readonly [K in keyof O as O[K] extends { readonly errors: object } ? K : never]: Pick<
    O[K],
    "errors" & keyof O[K]
  >;
};

type OptionsOf<E, K> = K extends keyof E ? E[K] : unknown;

/** The parameter through which a typed client learns the declared errors of a method, if it has any. */
type ErrorsParameter<E, K> = K extends keyof E ? [ctx: Declares<E[K]>] : [];

/** Makes the name of an unknown method or option in `O` a compiler error. */
type KnownNames<O, M> = {
  readonly [K in keyof O]: K extends keyof M ? {
      readonly [Option in keyof O[K]]: Option extends keyof ProtoMethodOptions ? unknown
        : Misfit<"a method of a .proto file has no such option">;
    }
    : Misfit<"the service has no such method">;
};

/** Accepts only options that have declared errors or workflows. */
type HasErrorsOrWorkflows<O> = [keyof ProtoErrors<O>] extends [never] ? { readonly workflows: object }
  : unknown;

/** The methods of a service, as its clients see them: they send plain objects and receive complete messages. */
export type ProtoCalls<M extends GenServiceMethods, E = Record<never, never>> = {
  readonly [K in keyof M]: (
    input: Streamed<M[K]["methodKind"], "client_streaming", MessageInitShape<M[K]["input"]>>,
    ...errors: ErrorsParameter<E, K>
  ) => Streamed<M[K]["methodKind"], "server_streaming", MessageShape<M[K]["output"]>>;
};

/** The methods of an implementation: they receive complete messages and return plain objects. */
export type ProtoHandlers<M extends GenServiceMethods, E = Record<never, never>> = {
  readonly [K in keyof M]: (
    input: Streamed<M[K]["methodKind"], "client_streaming", MessageShape<M[K]["input"]>>,
    ctx: ContextOf<OptionsOf<E, K>>,
  ) => Streamed<
    M[K]["methodKind"],
    "server_streaming",
    MessageInitShape<M[K]["output"]>,
    MessageInitShape<M[K]["output"]> | Promise<MessageInitShape<M[K]["output"]>>
  >;
};

/** The definition of a service from a `.proto` file. Pass it to `handle`, `client` or `@Service`. */
export interface ProtoService<M extends GenServiceMethods, E = Record<never, never>>
  extends ServiceDefinition<ProtoCalls<M, E>> {
  /** Full name of the service in its `.proto` file: `acme.shop.v1.Shop`. */
  readonly type: string;
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~implementation"?: ProtoHandlers<M, E>;
}

/** What {@link proto} returns for a service with the declared errors `E` and the workflows `W`. */
export interface ProtoContract<M extends GenServiceMethods, E, W extends WorkflowContracts>
  extends ProtoService<M, E> {
  /** The workflows as they were declared. Each entry can be used as the options of a `@Workflow`. */
  readonly workflows: WorkflowEntries<W>;
  /** Type of the workflows for their callers, for the compiler only. Never has a value. */
  readonly "~workflows"?: WorkflowCalls<W>;
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~implementation"?: ProtoHandlers<M, E> & WorkflowHandlers<W>;
}

/** The options of `@Method` that a `.proto` file cannot express. */
export type ProtoMethodOptions = Pick<MethodOptions, typeof CALL_OPTIONS[number] | "interceptors">;

/** Options of {@link proto}. */
export interface ProtoOptions<M = GenServiceMethods> extends MessageOptions {
  /**
   * Name in the registry. The paths of gRPC and Connect do not change.
   *
   * @default {the package, or the service's name if the file has no package}
   */
  readonly name?: string;
  /** Options for individual methods, by method name: `{ getItem: { idempotent: true } }`. @default {none} */
  readonly methods?: { readonly [K in keyof M]?: ProtoMethodOptions };
}

/** Options of {@link proto} with the options `O` of its methods and the workflows `W`. */
export interface ProtoContractOptions<M, O, W> extends Omit<ProtoOptions<M>, "methods"> {
  /** Options for individual methods, by method name: `{ getItem: { errors } }`. @default {none} */
  readonly methods?: O & ProtoOptions<M>["methods"] & NoInfer<KnownNames<O, M>>;
  /** The workflows that callers can start, as in `contract`. They are not a part of the `.proto` file. @default {none} */
  readonly workflows?: W;
}

const METHOD_OPTIONS: readonly (keyof ProtoMethodOptions)[] = ["interceptors", ...CALL_OPTIONS];

const KIND_BY_METHOD_KIND: Readonly<Record<DescMethod["methodKind"], Kind>> = {
  unary: "unary",
  server_streaming: "server",
  client_streaming: "client",
  bidi_streaming: "bidi",
};

/**
 * Creates the contract of a service that protobuf-es generated, with declared errors or workflows.
 *
 * @example
 * ```ts
 * const ShopService = proto(Shop, { methods: { getItem: { errors } }, workflows: { restock: { input: z.string() } } });
 * ```
 */
export function proto<
  M extends GenServiceMethods,
  const O = unknown,
  const W extends WorkflowContracts = Record<never, never>,
>(
  service: GenService<M>,
  options: ProtoContractOptions<NoInfer<M>, O, W> & NoInfer<HasErrorsOrWorkflows<O>>,
): ProtoContract<M, ProtoErrors<O>, NoInfer<W>>;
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
export function proto(
  service: Omit<DescService, "method">,
  options: ProtoOptions & { readonly workflows?: WorkflowContracts } = {},
): ServiceDefinition {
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
  checkNames(options, { names: ["name", "methods", "workflows", "types"], of: "proto" });
  const { name = service.file.proto.package || service.name, methods = {}, workflows } = options;
  checkServiceName(name);
  checkNames(methods, { names: service.methods.map(({ localName }) => localName), of: `"methods" of proto` });
  const typeRegistry = options.types ?? registryOf(service.file);
  const problems = new Problems();
  const endpoints = service.methods.map((method) =>
    readProtoMethod(method, methods[method.localName] ?? {}, { types: typeRegistry, problems })
  );
  const file = (): ProtoFile => fileOf(service.file);
  return contractOf(
    { name, type: service.typeName, file, handler: service.name, endpoints, workflows },
    problems,
  );
}

function readProtoMethod(
  method: DescMethod,
  methodOptions: ProtoMethodOptions,
  { problems, ...options }: MessageOptions & { readonly problems: Problems },
): EndpointDefinition {
  const name = `${method.parent.name}.${method.name}`;
  checkNames(methodOptions, { names: METHOD_OPTIONS, of: name });
  const { interceptors: _, ...callOptions } = methodOptions;
  // The user's options override those in the `.proto` file, which may belong to somebody else.
  const {
    readOnly = method.idempotency === Idempotency.NO_SIDE_EFFECTS ||
      methodOptions.http?.startsWith("GET ") === true,
    idempotent = readOnly || method.idempotency === Idempotency.IDEMPOTENT,
  } = methodOptions;
  const [input, output] = [message(method.input, options), message(method.output, options)];
  const endpoint = endpointOf(
    { ...callOptions, readOnly, idempotent, kind: KIND_BY_METHOD_KIND[method.methodKind], input, output },
    { name, member: method.localName, at: name, problems },
  );
  // Add the interceptors without validating them: a client does not use them, so only the server checks them.
  return { ...endpoint, ...given(methodOptions, ["interceptors"]) };
}
