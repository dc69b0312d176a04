/**
 * Types that the signatures of the main entry and `edge` yield. The compiler names them in your declaration files, so you need not import them.
 *
 * @module
 */

export type { ServiceOptions as ServiceClassOptions } from "./options.ts";
export type { Plugin } from "../runtime/plugin/plugin.ts";
export type {
  ContractCalls,
  ContractHandlers,
  MethodContract,
  MethodContracts,
  WorkflowCalls,
  WorkflowContracts,
  WorkflowEntries,
  WorkflowHandlers,
} from "./contract_types.ts";
export type { InterceptDecorator } from "./intercept.ts";
export type { MethodOptions } from "./options.ts";
export type {
  AnyClass,
  AnyMethod,
  MaybeSchema,
  MethodDecoratorOf,
  Parsed,
  ServiceDecorator,
  ServiceOf,
  SubscribeDecoratorOf,
  Subscriber,
  Wire,
} from "./types.ts";
export type {
  Broker,
  BrokerAbilities,
  DeadLetter,
  DeadLetters,
  Delivery,
  DeliveryResult,
  InSequence,
  LegacyBroker,
  LegacyDeadLetters,
  Message,
  PublishMessageOptions,
  QueueState,
  ScheduledMessage,
  ScheduledMessages,
  ScheduledState,
  StoredMessage,
  SubscribeOptions,
  Subscription,
} from "../runtime/broker/broker.ts";
export type { MemoryDeadLetters } from "../runtime/broker/dead_letters.ts";
export type { DeliveryPolicy } from "../runtime/broker/delivery_policy.ts";
export type { HttpPublisherOptions } from "../runtime/broker/http/publisher.ts";
export type { Inbox } from "../runtime/broker/inbox.ts";
export type { Handed, History } from "../runtime/broker/inbox_options.ts";
export type { CodecName, PackingLimits } from "../runtime/codec/codec.ts";
export type {
  ActionContext,
  Hook,
  MeshOptions,
  MeshTls,
  ServiceOptions,
  ServiceTls,
} from "../runtime/config/options.ts";
export type { Mesh } from "../runtime/mesh/mesh.ts";
export type { Credentials, Remote, Result } from "../runtime/model/call.ts";
export type { Mistakes } from "../runtime/model/call_stats.ts";
export type {
  Isolate,
  PluginChoice,
  ResourceContext,
  ResourceFact,
  ResourcePluginKind,
} from "../runtime/model/context.ts";
export type { OwnFlag, OwnFlags, OwnFlagValues } from "../runtime/model/custom_flags.ts";
export type {
  DataArgument,
  DataOf,
  Declared,
  DeclaredBy,
  ErrorsOf,
  MayFailWith,
} from "../runtime/model/declared_errors.ts";
export type {
  EndpointDefinition,
  ImplementedBy,
  SubscriptionDefinition,
} from "../runtime/model/definition.ts";
export type { Endpoint, Kind, ServiceContract } from "../runtime/model/endpoint.ts";
export type { OrTombstone, ReadFrom, ScheduledQuery, UntypedEvent } from "../runtime/model/event.ts";
export type { GuardCredential, GuardDescription } from "../runtime/model/guard_description.ts";
export type { HttpOptions } from "../runtime/model/http_route.ts";
export type { Job, JobDefinition, Scheduler } from "../runtime/model/job.ts";
export type { CallPolicy, Limits, RetryPolicy } from "../runtime/model/policy.ts";
export type { PolicyProvider } from "../runtime/model/policy_provider.ts";
export type { ProtoFile } from "../runtime/model/proto_file.ts";
export type { ValueRecord } from "../runtime/model/record/record.ts";
export type { RecordChange } from "../runtime/model/record/record_set.ts";
export type { RecordReader, RecordSource } from "../runtime/model/record/record_watch.ts";
export type { RecordEvent } from "../runtime/model/record/validate_records.ts";
export type { AnyResource } from "../runtime/model/resource.ts";
export type { Arrived, ArrivedParts } from "../runtime/model/schema/arrived.ts";
export type { BucketDescription, DeclaredBucket } from "../runtime/model/schema/declared_buckets.ts";
export type { EndpointDescription, ErrorDescription } from "../runtime/model/schema/description.ts";
export type { Returned, Sendable, SentAs, Settled } from "../runtime/model/schema/input.ts";
export type {
  AnySchema,
  JsonSchemaOptions,
  StandardIssue,
  StandardProps,
  StandardResult,
  StandardSchemaV1,
} from "../runtime/model/schema/schema.ts";
export type { Share } from "../runtime/model/senders.ts";
export type { Traced } from "../runtime/model/trace.ts";
export type {
  ExportedJournal,
  WorkflowBacklog,
  WorkflowContract,
  WorkflowDefinition,
  WorkflowDescription,
  WorkflowInspector,
  WorkflowMethod,
  WorkflowOperation,
} from "../runtime/model/workflow.ts";
export type {
  Advertised,
  ConfiguredPlugin,
  PluginContext,
  PluginDefinition,
  PluginKind,
  PluginKinds,
} from "../runtime/plugin/plugin.ts";
export type { DenoKvRegistryOptions } from "../runtime/registry/denokv/store.ts";
export type { RecordHub } from "../runtime/registry/hub.ts";
export type { Zlib } from "../runtime/registry/mdns/payload.ts";
export type { ExpiredRecords, RegisterOptions } from "../runtime/registry/registry.ts";
export type { Arrival } from "../runtime/rest/front_door.ts";
export type { ServiceRoutesOptions } from "../runtime/rest/service_routes.ts";
export type { EdgeArrival, LocalDoor, LocalDoorOptions, Upgrade, Web } from "../runtime/rest/web.ts";
export type { EjectionPolicy } from "../runtime/selector/ejection.ts";
export type { Outcome, Pick, Selector } from "../runtime/selector/selector.ts";
export type { Description, LatencyCounts, Stats, Traffic } from "../runtime/server/debug.ts";
export type { App, FetchApp, RouteEnv, Routes } from "../runtime/service/routes.ts";
export type { Service, SubscribeToOptions } from "../runtime/service/service.ts";
export type { TimerOptions } from "../runtime/system/clock.ts";
export type { ConnectionTimes } from "../runtime/system/connection_times.ts";
export type { Cors, CorsOptions, Page, PageHeaders } from "../runtime/system/cors.ts";
export type { SqlDatabase, SqlStatement, SqlValue } from "../runtime/system/database.ts";
export type { Dns, DnsOptions, SrvRecord } from "../runtime/system/dns.ts";
export type { Entropy } from "../runtime/system/entropy.ts";
export type {
  BareAnswer,
  BareHeaders,
  BareRequest,
  BareSignal,
  ByteSocket,
  ByteSocketEvents,
  ByteStream,
  HeaderField,
  Host,
  HostOptions,
  HttpStream,
  HttpStreamEvents,
  MessageSocket,
  MessageSocketEvents,
  Peer,
  Protocol,
  ProxyAnswer,
  RequestHead,
  TlsOptions,
} from "../runtime/system/host.ts";
export type { DenoKvAtomic, DenoKvEntry, DenoKvKey, DenoKvStore } from "../runtime/system/kv_store.ts";
export type { LogFormat, LogLevel } from "../runtime/system/logger.ts";
export type { PackageName, Packages } from "../runtime/system/packages.ts";
export type {
  Cipher,
  CipherParameters,
  PeerAddress,
  PeerConnection,
  PeerConnectionEvents,
  PeerPort,
  PeerPortOptions,
  Peers,
} from "../runtime/system/peers.ts";
export type {
  ContainedTurn,
  DatagramOptions,
  Datagrams,
  DatagramSocket,
  DatagramSource,
  DialSocketOptions,
  DialTlsOptions,
  DialWebSocketOptions,
  FileInfo,
  Files,
  FlagSpec,
  ParsedArgs,
  PeerTlsOptions,
  Platform,
  Processes,
  RunInContext,
  StopSignal,
  TlsFault,
  TlsMaterial,
} from "../runtime/system/platform.ts";
export type { Random } from "../runtime/system/random.ts";
export type { RequestRecorder } from "../runtime/tracing/requests.ts";
export type { MuonOptions } from "../runtime/transport/muon_v1/connections.ts";
export type { WireOptions } from "../runtime/transport/muon_v1/limits.ts";
export type {
  CallHandle,
  CallHandler,
  CallWatcher,
  ClientStream,
  Connection,
  DialOptions,
  ExtraDial,
  Finding,
  IncomingCall,
  Lender,
  Listener,
  ListenOptions,
  RefusedCall,
  ReplySink,
  RequestHeader,
  ServedProtocol,
  Silence,
  Transport,
} from "../runtime/transport/transport.ts";
export type { UnknownOption } from "../runtime/util/unknown_options.ts";
