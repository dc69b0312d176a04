/**
 * Everything that a plugin needs: a registry, broker, transport, selector or codec of your own. Tools find the types of
 * records and descriptions here.
 *
 * ```ts
 * import { createPolledRegistry, definePlugin } from "@muon/muon/plugin";
 *
 * export default definePlugin({
 *   kind: "registry",
 *   name: "acme",
 *   create: ({ address, system }) => createPolledRegistry(new AcmeBackend(address), { clock: system.clock }),
 * });
 * ```
 *
 * @module
 */

export {
  type ConfiguredPlugin,
  definePlugin,
  type Plugin,
  type PluginContext,
  type PluginDefinition,
  type PluginKind,
  type PluginKinds,
  type PluginSettings,
} from "./runtime/plugin/plugin.ts";
export type { OwnFlag, OwnFlags, OwnFlagValues } from "./runtime/base/model/custom_flags.ts";
export type { MeshTls } from "./runtime/config/options.ts";

// Registries, and the records that they hold.
export type {
  ExpiredRecords,
  RegisterOptions,
  Registry,
  RegistryEvent,
  WatchOptions,
} from "./runtime/registry/registry.ts";
export {
  checkDeregistration,
  checkRegistration,
  createPolledRegistry,
  type PolledBackend,
  type PolledRegistryOptions,
} from "./runtime/registry/driver.ts";
export {
  type EndpointRecord,
  type Node,
  parseRecord,
  type ServiceRecord,
  type ValueRecord,
} from "./runtime/base/model/record/record.ts";
export { mergeRecords } from "./runtime/base/model/record/record_set.ts";

// Brokers.
export {
  checkSubscribe,
  type LetterStore,
  type ScheduledMessage,
  type ScheduledMessages,
  type ScheduledQuery,
  type StoredLetter,
} from "./runtime/broker/rules.ts";
export {
  type Broker,
  type BrokerAbilities,
  type DeadLetter,
  type DeadLetters,
  type Delivery,
  type DeliveryResult,
  type InSequence,
  type Message,
  type PublishMessageOptions,
  type QueueState,
  type ReadOptions,
  RefusedMessage,
  type RetryPolicy,
  type ScheduledState,
  type StoredMessage,
  type SubscribeOptions,
  type Subscription,
  verdictOf,
} from "./runtime/broker/broker.ts";
export type { QueueControl, WaitingMessage } from "./runtime/broker/queue_control.ts";
export {
  type BrokerContext,
  Consumer,
  type ConsumerOptions,
  createBroker,
  type Member,
  type Reserved,
  type ScheduleStore,
} from "./runtime/broker/create_broker.ts";
export type {
  BrokerDriver,
  JoinOptions,
  ListenDriver,
  Listener,
  QueueDriver,
  TopicMessage,
} from "./runtime/broker/driver.ts";
export type { Receipt } from "./runtime/base/model/call.ts";

// Selectors.
export type {
  Candidate,
  Decision,
  Filter,
  Outcome,
  PickContext,
  Strategy,
  Weight,
} from "./runtime/selector/selector.ts";

// Codecs.
export type { Codec, Marshal } from "./runtime/codec/codec.ts";

// Transports.
export type {
  MessageBody,
  RequestHandler,
  RequestListener,
  RequestTransport,
  TransportRequest,
  TransportResponse,
} from "./runtime/transport/requests/request_transport.ts";
export { type TransportContext, transportOverRequests } from "./runtime/transport/requests/requests.ts";
export { parseError, stringifyError } from "./runtime/transport/requests/errors.ts";
export type {
  SocketListener,
  SocketTransport,
  TransportSocket,
} from "./runtime/transport/sockets/socket_transport.ts";
export { transportOverSockets } from "./runtime/transport/sockets/sockets.ts";
export type { Transport } from "./runtime/transport/transport.ts";
export type { Peer } from "./runtime/base/http/host.ts";

// What the endpoints `Debug.Describe`, `Debug.Health` and `Debug.Stats` of every service return.
export type { Description, EndpointDescription, Health, Stats } from "./runtime/server/debug.ts";
export { type BreakingChange, breakingChanges } from "./runtime/base/schema/breaking_changes.ts";

// What plugins of every kind use.
export { type Clock, sleep, type Timer, type TimerOptions } from "./runtime/base/system/clock.ts";
export {
  type ErrorDetail,
  MuonError,
  type MuonErrorOptions,
  type Status,
} from "./runtime/base/model/errors.ts";
export type { LogFields, Logger } from "./runtime/base/log/log.ts";
export { Metadata, type MetadataInit } from "./runtime/base/model/metadata.ts";
export type { Files, Platform, System } from "./runtime/base/system/platform.ts";
export type { CallPolicy, Limits } from "./runtime/base/model/policy.ts";
export type { PolicyProvider } from "./runtime/base/model/policy_provider.ts";
export type { AnySchema, StandardSchemaV1 } from "./runtime/base/schema/schema.ts";
export type { ResourceFact, ResourceReport } from "./runtime/base/model/resource.ts";

// Users' declaration files need these names for inferred types.
export type { DriverBase } from "./runtime/broker/driver.ts";
export type { Upload } from "./runtime/base/model/http_route.ts";
