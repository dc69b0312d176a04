/**
 * muon: typed distributed services for Deno, Bun and Node.
 *
 * ```ts
 * import { type Context, Method, run, Service } from "@muon/muon";
 * import * as z from "zod";
 *
 * const HelloRequest = z.object({ name: z.string() });
 * const HelloReply = z.object({ greeting: z.string() });
 *
 * @Service("greeter", { version: "1.0.0" })
 * export class Greeter {
 *   @Method({ input: HelloRequest, output: HelloReply, idempotent: true })
 *   hello({ name }: z.infer<typeof HelloRequest>, _ctx: Context) {
 *     return { greeting: `Hello ${name}` };
 *   }
 * }
 *
 * if (import.meta.main) await run(Greeter);
 * ```
 *
 * @module
 */

import { Service as serviceDecorator } from "./decorators/service.ts";
import type { Runnable } from "./decorators/types.ts";
import { assembler } from "./assembler.ts";
import type { System } from "./runtime/base/system/platform.ts";
import { connectMesh } from "./runtime/service/connect.ts";
import type { Mesh } from "./runtime/mesh/mesh.ts";
import type { ConnectOptions, ServiceOptions } from "./runtime/config/options.ts";
import type { OwnFlags } from "./runtime/base/model/custom_flags.ts";
import type { FetchHandler, Service as ServiceInterface } from "./runtime/service/service.ts";
import { ServiceCore } from "./runtime/service/service_core.ts";

/**
 * Connects a process that calls services and publishes events, and serves nothing itself. Dispose the mesh to close its
 * connections; idle ones do not keep the process alive.
 *
 * @param options Options. Environment variables (`MICRO_REGISTRY` …) override them; the command line is not read.
 * @throws {TypeError} If an option is unknown, or an implementation lacks a method.
 *
 * @example
 * ```ts
 * await using mesh = await connect();
 * const greeter = mesh.client<Greeter>("greeter");
 * console.log((await greeter.hello({ name: "John" })).greeting);
 * ```
 */
export function connect(options: ConnectOptions = {}): Promise<Mesh> {
  return connectMesh(assembler, options);
}

/**
 * Creates a service. Add handlers to it, then start it.
 *
 * @param options Options. Environment variables override them, and with `service.run()` the command line overrides both.
 * @throws {TypeError} If an option is unknown, or an implementation lacks a method.
 *
 * @example
 * ```ts
 * const service = createService({ registry: "memory" }).handle(Greeter);
 * await service.start();
 * await service.stop();
 * ```
 */
export function createService<const F extends OwnFlags = Record<never, never>>(
  options: ServiceOptions<F> = {},
): Service {
  return new ServiceCore(assembler, options);
}

/**
 * Returns a function that serves a service inside another server, such as Express or AWS Lambda. It serves what the public
 * port would serve, and needs no port. Call this before the start.
 *
 * @throws {MuonError} `failed_precondition` if the service has been started.
 *
 * @example
 * ```ts
 * const service = createService().handle(Greeter);
 * const handler = fetchHandler(service);
 * await service.start();
 * Deno.serve((request, { remoteAddr }) => handler(request, { clientAddress: remoteAddr.hostname }));
 * ```
 */
export function fetchHandler(service: Service): FetchHandler {
  return ServiceCore.fetchHandlerOf(service);
}

/**
 * Runs a service, or a list of services, with the options of {@link createService}.
 *
 * @example
 * ```ts
 * await run([Users, Orders], { web });
 * ```
 */
export function run<const T, const F extends OwnFlags = Record<never, never>>(
  services: T extends readonly unknown[] ? { [K in keyof T]: Runnable<T[K]> } : Runnable<T>,
  options: ServiceOptions<F>,
): Promise<void>;
/**
 * Runs services until SIGINT or SIGTERM. It reads the command line, listens, and registers the services. The first signal
 * stops them gracefully: calls in progress finish first. A second signal ends the process at once.
 *
 * @param services Decorated classes, or instances of them.
 *
 * @example
 * ```ts
 * if (import.meta.main) await run(Greeter);
 * ```
 */
export function run<const T extends readonly unknown[]>(
  ...services: { [K in keyof T]: Runnable<T[K]> }
): Promise<void>;
export async function run(...args: readonly unknown[]): Promise<void> {
  // A service is a class or its instance, so a plain object can only be the options.
  const hasOptions = args.length > 1 && args.at(-1)?.constructor === Object;
  const service = new ServiceCore(assembler, hasOptions ? args.at(-1) as ServiceOptions : {});
  const services = (hasOptions ? args.slice(0, -1) : args)
    .flatMap((target) => target?.constructor === Array ? target : [target]);
  ServiceCore.handleAll(service, services as readonly object[]);
  await service.run();
}

/**
 * Clock, random numbers, files and network of this runtime, for implementations that you create yourself.
 *
 * @example
 * ```ts
 * import { createFileRegistry } from "@muon/muon/registry/file";
 *
 * const registry = createFileRegistry({ system: await system(), directory: "/srv/nodes" });
 * ```
 */
export function system(): Promise<System> {
  return assembler.system();
}

/**
 * Makes a class a service: its methods with `@Method` can be called, those with `@Subscribe` handle events.
 *
 * @example
 * ```ts
 * @Service("greeter", { version: "1.0.0" })
 * class Greeter {}
 * ```
 */
export const Service: typeof serviceDecorator = serviceDecorator;
/** A service that {@link createService} made. */
// Not an alias: TypeScript could not name one in the declarations of a library that exports a service.
export interface Service extends ServiceInterface {}

export type { FetchHandler, FetchOptions } from "./runtime/service/service.ts";
export { type Contract, contract } from "./decorators/contract.ts";
export { Intercept } from "./decorators/intercept.ts";
export { Method } from "./decorators/method.ts";
export { Subscribe } from "./decorators/subscribe.ts";
export { topic } from "./decorators/topic.ts";
export { definitionOf } from "./decorators/scan.ts";

export type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  Stream,
  StreamCall,
  UnaryCall,
  UntypedCall,
} from "./runtime/base/model/call.ts";
export {
  type Caller,
  type Context,
  type Topic,
  type ValueKey,
  valueKey,
} from "./runtime/base/model/context.ts";
export { lastEventIdOf } from "./runtime/base/model/resume.ts";
export {
  type ErrorDeclaration,
  type ErrorDeclarations,
  isDeclared,
  safe,
  type SafeResult,
  type Throws,
} from "./runtime/base/model/declared_errors.ts";
export type { ServiceDefinition } from "./runtime/base/model/definition.ts";
export { type ErrorDetail, MuonError, type Status } from "./runtime/base/model/errors.ts";
export type { ReadOptions, RecordOptions, StoredEvent } from "./runtime/base/model/event.ts";
export { bytesOfText, textOfBytes } from "./runtime/base/util/binary_text.ts";
export type { Input } from "./runtime/base/schema/input.ts";
export type { Handler, Interceptor, Invocation } from "./runtime/base/model/interceptor.ts";
export type { Resource } from "./runtime/base/model/resource.ts";
export { bind } from "./runtime/base/model/bind.ts";
export { declared } from "./runtime/server/server.ts";
export { recheck } from "./runtime/server/guard.ts";
export { Metadata } from "./runtime/base/model/metadata.ts";
export { httpStatusOf as httpStatus } from "./runtime/transport/http_calls.ts";

export type { MeshOptions, ServiceOptions } from "./runtime/config/options.ts";
export type { Mesh } from "./runtime/mesh/mesh.ts";
export type { Queue, WaitingEvents } from "./runtime/mesh/queue.ts";
export type { Peer } from "./runtime/base/http/host.ts";
export { jsonLogger, type LogFields, type Logger, SILENT } from "./runtime/base/log/log.ts";
export type { Registry } from "./runtime/registry/registry.ts";
export { byLabel, byVersion } from "./runtime/selector/filters.ts";
export type { Decision, Filter } from "./runtime/selector/selector.ts";

export { ipOf } from "./runtime/base/http/peer_address.ts";

// Loads the names that declaration files need for inferred types.
export type {} from "./decorators/inferred.ts";
