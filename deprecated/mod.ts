/**
 * Deprecated exports of `@muon/muon`.
 *
 * @module
 */

export * from "./edge.ts";
export * from "./registries.ts";
export type * from "./types.ts";

export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  BrokerAbilities,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  DeadLetter,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Delivery,
  /** @deprecated Use `DeliveryResult` of `@muon/muon/plugin`. */
  DeliveryResult as Verdict,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  LegacyBroker as Broker,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  LegacyDeadLetters as DeadLetters,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Message,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  SubscribeOptions,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Subscription,
} from "../runtime/broker/broker.ts";
export {
  /** @deprecated Import it from `@muon/muon/broker/http`. */
  createHttpBroker,
  /** @deprecated Import it from `@muon/muon/broker/http`. */
  type HttpBroker,
  /** @deprecated Import it from `@muon/muon/broker/http`. */
  type HttpBrokerOptions,
} from "../runtime/broker/http/http.ts";
export {
  /** @deprecated Import it from `@muon/muon/broker/memory`. */
  createMemoryBroker,
  /** @deprecated Import it from `@muon/muon/broker/memory`. */
  type MemoryBroker,
  /** @deprecated Import it from `@muon/muon/broker/memory`. */
  type MemoryBrokerOptions,
  /** @deprecated Import it from `@muon/muon/broker/memory`. */
  MemoryBus,
} from "../runtime/broker/memory.ts";
export type {
  /** @deprecated It has no public successor. */
  ActionContext,
  /** @deprecated It has no public successor. */
  Hook,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  MeshTls,
  /** @deprecated It has no public successor. */
  ServiceTls,
} from "../runtime/config/options.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  OwnFlag,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  OwnFlags,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  OwnFlagValues,
} from "../runtime/model/custom_flags.ts";
export type {
  /** @deprecated It has no public successor. */
  EndpointDefinition,
  /** @deprecated It has no public successor. */
  SubscriptionDefinition,
} from "../runtime/model/definition.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  EndpointDescription,
} from "../runtime/model/schema/description.ts";
export type {
  /** @deprecated It has no public successor. */
  Kind,
} from "../runtime/model/endpoint.ts";
export {
  /** @deprecated It has no public successor. */
  CALL_POLICY,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type CallPolicy,
  /** @deprecated It has no public successor. */
  LIMITS,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type Limits,
} from "../runtime/model/policy.ts";
export {
  /** @deprecated It has no public successor. */
  fixedPolicy,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type PolicyProvider,
} from "../runtime/model/policy_provider.ts";
export {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  parseRecord,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  type ValueRecord,
} from "../runtime/model/record/record.ts";
export {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  mergeRecords,
} from "../runtime/model/record/record_set.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  AnySchema,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  StandardSchemaV1,
} from "../runtime/model/schema/schema.ts";
export {
  /** @deprecated Import it from `@muon/muon/registry/cache`. */
  type CachedRegistry,
  /** @deprecated Import it from `@muon/muon/registry/cache`. */
  type CachedRegistryOptions,
  /** @deprecated Import it from `@muon/muon/registry/cache`. */
  createCachedRegistry,
} from "../runtime/registry/cache.ts";
export {
  /** @deprecated Import it from `@muon/muon/registry/file`. */
  createFileRegistry,
  /** @deprecated Import it from `@muon/muon/registry/file`. */
  type FileRegistryOptions,
} from "../runtime/registry/file/file.ts";
export type {
  /** @deprecated Import it from `@muon/muon/registry/mdns`. */
  MdnsRegistryOptions,
} from "../runtime/registry/mdns/mdns.ts";
export {
  /** @deprecated Import it from `@muon/muon/registry/memory`. */
  createMemoryRegistry,
  /** @deprecated Import it from `@muon/muon/registry/memory`. */
  type MemoryRegistryOptions,
  /** @deprecated Import it from `@muon/muon/registry/memory`. */
  MemoryRegistryStore,
} from "../runtime/registry/memory.ts";
export {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  checkDeregistration,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  checkRegistration,
} from "../runtime/registry/registration.ts";
export {
  /** @deprecated It has no public successor. */
  EJECTION,
  /** @deprecated It has no public successor. */
  type EjectionPolicy,
} from "../runtime/selector/ejection.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  createLeastConn,
} from "../runtime/selector/leastconn.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  createRandom,
} from "../runtime/selector/random.ts";
export {
  /** @deprecated It has no public successor. */
  createSelector,
  /** @deprecated It has no public successor. */
  type SelectorOptions,
} from "../runtime/selector/registry_selector.ts";
export {
  /** @deprecated Import it from `@muon/muon/selector`. */
  createRoundRobin,
} from "../runtime/selector/roundrobin.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Outcome,
  /** @deprecated It has no public successor. */
  Pick,
} from "../runtime/selector/selector.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Description,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Health,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Stats,
} from "../runtime/server/debug.ts";
export type {
  /** @deprecated It has no public successor. */
  App,
  /** @deprecated It has no public successor. */
  FetchApp,
  /** @deprecated It has no public successor. */
  RouteEnv,
  /** @deprecated It has no public successor. */
  Routes,
} from "../runtime/service/routes.ts";
export type {
  /** @deprecated It has no public successor. */
  SubscribeToOptions,
} from "../runtime/service/service.ts";
export type {
  /** @deprecated It has no public successor. */
  ByteStream,
  /** @deprecated It has no public successor. */
  Host,
  /** @deprecated It has no public successor. */
  HostOptions,
  /** @deprecated It has no public successor. */
  MessageSocket,
  /** @deprecated It has no public successor. */
  MessageSocketEvents,
  /** @deprecated It has no public successor. */
  Protocol,
  /** @deprecated It has no public successor. */
  RequestHead,
  /** @deprecated It has no public successor. */
  TlsOptions,
} from "../runtime/system/host.ts";
export type {
  /** @deprecated It has no public successor. */
  DenoKvEntry as KvEntry,
  /** @deprecated It has no public successor. */
  DenoKvKey as KvKey,
} from "../runtime/system/kv_store.ts";
export {
  /** @deprecated Import it from `@muon/muon/log`. */
  lineLogger,
  /** @deprecated Import it from `@muon/muon/log`. */
  type LoggerOptions,
} from "../runtime/system/log.ts";
export {
  /** @deprecated Import it from `@muon/muon/log`. */
  type LogTapeLogger,
  /** @deprecated Import it from `@muon/muon/log`. */
  logTapeLogger,
} from "../runtime/system/log_tape.ts";
export type {
  /** @deprecated Import it from `@muon/muon/log`. */
  LogFormat,
  /** @deprecated Import it from `@muon/muon/log`. */
  LogLevel,
} from "../runtime/system/logger.ts";
export type {
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Platform,
} from "../runtime/system/platform.ts";
export {
  /** @deprecated Import it from `@muon/muon/log`. */
  redactFields,
} from "../runtime/system/redact.ts";
export {
  /** @deprecated Import it from `@muon/muon/transport/http`. */
  createHttpTransport,
  /** @deprecated Use `HttpOptions` of `@muon/muon/transport/http`. */
  type HttpOptions as HttpTransportOptions,
} from "../runtime/transport/http/http.ts";
export {
  /** @deprecated Import it from `@muon/muon/transport/memory`. */
  createMemoryTransport,
  /** @deprecated Import it from `@muon/muon/transport/memory`. */
  MemoryNetwork,
  /** @deprecated Use `MemoryOptions` of `@muon/muon/transport/memory`. */
  type MemoryOptions as MemoryTransportOptions,
} from "../runtime/transport/memory/memory.ts";
export {
  /** @deprecated Import it from `@muon/muon/transport/mucp`. */
  createMucpTransport,
  /** @deprecated Use `MucpOptions` of `@muon/muon/transport/mucp`. */
  type MucpOptions as MucpTransportOptions,
} from "../runtime/transport/mucp/mucp.ts";
export type {
  /** @deprecated It has no public successor. */
  CallHandle,
  /** @deprecated It has no public successor. */
  CallHandler as Accept,
  /** @deprecated It has no public successor. */
  ClientStream as Exchange,
  /** @deprecated It has no public successor. */
  Connection as Link,
  /** @deprecated It has no public successor. */
  DialOptions,
  /** @deprecated It has no public successor. */
  IncomingCall as Incoming,
  /** @deprecated It has no public successor. */
  Listener,
  /** @deprecated It has no public successor. */
  ListenOptions,
  /** @deprecated It has no public successor. */
  ReplySink,
  /** @deprecated It has no public successor. */
  RequestHeader as CallHead,
  /** @deprecated It has no public successor. */
  ServedProtocol,
  /** @deprecated Import it from `@muon/muon/plugin`. */
  Transport,
} from "../runtime/transport/transport.ts";
export {
  /** @deprecated Import it from `@muon/muon/transport/ws`. */
  createWsTransport,
  /** @deprecated Use `WsOptions` of `@muon/muon/transport/ws`. */
  type WsOptions as WsTransportOptions,
} from "../runtime/transport/ws/ws.ts";
