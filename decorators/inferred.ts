/**
 * The types that appear in inferred signatures when you use the main entry or `edge`. The compiler refers to them in
 * your declaration files; you do not need to import them.
 *
 * @module
 */

export type * from "./internal/shared_inferred.ts";
export type { ServiceOptions as ServiceClassOptions } from "./options.ts";
export type {
  Advertised,
  ConfiguredPlugin,
  Plugin,
  PluginContext,
  PluginDefinition,
  PluginKind,
  PluginKinds,
} from "../runtime/plugin/plugin.ts";
export type { MethodContract } from "./contract_types.ts";
export type { InterceptDecorator } from "./intercept.ts";
export type {
  AnyClass,
  AnyMethod,
  BidiHandler,
  ClientStreamHandler,
  ExplainedFit,
  Fit,
  FitWith,
  Got,
  MethodDecoratorOf,
  Misfit,
  Opaque,
  Sent,
  ServerStreamHandler,
  ServiceDecorator,
  ServiceOf,
  Shape,
  SubscribeDecoratorOf,
  Subscriber,
  UnaryHandler,
} from "./types.ts";
export type { Difference, DroppedFields } from "./internal/differences.ts";
export type {
  Broker,
  BrokerAbilities,
  DeadLetter,
  DeadLetters,
  Delivery,
  DeliveryResult,
  InSequence,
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
export type { Handed, History, Inbox, MemoryDeadLetters } from "../runtime/broker/inbox.ts";
export type { DeliveryPolicy } from "../runtime/broker/rules.ts";
export type { HttpPublisherOptions } from "../runtime/broker/http/publisher.ts";
export type { Codec, CodecName, Marshal, PackingLimits } from "../runtime/codec/codec.ts";
export type {
  ActionContext,
  Hook,
  MeshOptions,
  MeshTls,
  ServiceOptions,
  ServiceTls,
} from "../runtime/config/options.ts";
export type { Mesh } from "../runtime/mesh/mesh.ts";
export type { Mistakes } from "../runtime/base/model/call_stats.ts";
export type { OwnFlag, OwnFlags, OwnFlagValues } from "../runtime/base/model/custom_flags.ts";
export type { DataOf } from "../runtime/base/model/declared_errors.ts";
export type { CallAsCaller, ImplementedBy } from "../runtime/base/model/definition.ts";
export type { ScheduledQuery, UntypedEvent } from "../runtime/base/model/event.ts";
export type { GuardCredential, GuardDescription } from "../runtime/base/model/guard_description.ts";
export type { Job } from "../runtime/base/model/job.ts";
export type { CallPolicy } from "../runtime/base/model/policy.ts";
export type { PolicyProvider } from "../runtime/base/model/policy_provider.ts";
export type { BucketDescription, DeclaredBucket } from "../runtime/base/schema/declared_buckets.ts";
export type { EndpointDescription, ErrorDescription } from "../runtime/base/schema/description.ts";
export type { Share } from "../runtime/base/model/senders.ts";
export type { ExportedJournal, WorkflowMethod } from "../runtime/server/workflows.ts";
export type { WorkflowDescription } from "../runtime/base/schema/data_changes.ts";
export type { WorkflowContract } from "./workflow_contract.ts";
export type { DenoKvRegistryOptions } from "../runtime/registry/denokv/store.ts";
export type { RecordHub } from "../runtime/registry/driver.ts";
export type { Zlib } from "../interop/go_micro/mdns/payload.ts";
export type {
  ExpiredRecords,
  RegisterOptions,
  RegistryEvent,
  WatchOptions,
} from "../runtime/registry/registry.ts";
export type {
  Arrival,
  EdgeArrival,
  LocalDoor,
  LocalDoorOptions,
  RouteProcess,
  SiteEntryPoint,
  SiteEntryPointOptions,
  Upgrade,
  Web,
} from "../runtime/service/web.ts";
export type { EjectionPolicy } from "../runtime/selector/ejection.ts";
export type { Outcome, Pick, Selector } from "../runtime/selector/selector.ts";
export type { Description, LatencyCounts, Stats, Traffic } from "../runtime/server/debug.ts";
export type { App, FetchApp, RouteEnv, Routes } from "../runtime/service/routes.ts";
export type { Service, SubscribeToOptions } from "../runtime/service/service.ts";
export type { Cors, CorsOptions, Page, PageHeaders } from "../runtime/base/http/cors.ts";
export type { LogFormat } from "../runtime/base/log/logger.ts";
export type { PackageName, Packages } from "../runtime/base/system/packages.ts";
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
  Listener,
  ListenOptions,
  RefusedCall,
  ReplySink,
  RequestHeader,
  ServedProtocol,
  Silence,
  Transport,
} from "../runtime/transport/transport.ts";
export type { CallParent, CallRepeater, SignalCalls } from "../runtime/client/client.ts";
export type { Detachment, DetachmentOptions } from "../runtime/client/detachment.ts";
export type { RecentTotals } from "../runtime/base/model/recent_counts.ts";
export type { SiteReport, SiteStats } from "../runtime/service/site_stats.ts";
export type {
  OpenSpan,
  OverGrpc,
  PayloadRecorder,
  PayloadTap,
  RecordedValues,
  Span,
  SpanEnd,
  SpanKind,
  SpanRecorder,
  SpanStart,
  ValueCodec,
} from "../runtime/base/model/span.ts";
export type { Outgoing, Parent } from "../runtime/server/server_call.ts";
export type {
  NativeConnection,
  NativeOptions,
  SocketAcceptance,
} from "../runtime/base/http/native_server.ts";
export type { SiteNeeds, SiteProtocol } from "../runtime/base/http/protocol_router.ts";
export type {
  ChangeResult,
  QueueControl,
  WaitingMessage,
  WaitingState,
} from "../runtime/broker/queue_control.ts";
export type { Queue, WaitingEvents, WaitingQuery } from "../runtime/mesh/queue.ts";
