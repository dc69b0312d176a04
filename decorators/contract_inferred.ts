/**
 * Types that the signatures of `contract` yield. The compiler names them in your declaration files, so you need not import them.
 *
 * @module
 */

export type {
  ContractCalls,
  ContractHandlers,
  MethodContracts,
  WorkflowCalls,
  WorkflowContracts,
  WorkflowEntries,
  WorkflowHandlers,
} from "./contract_types.ts";
export type { MethodOptions } from "./options.ts";
export type { MaybeSchema, Parsed, Wire } from "./types.ts";
export type {
  CallOptions,
  Client,
  ClientOptions,
  Credentials,
  PublishOptions,
  Receipt,
  Remote,
  Result,
  Stream,
  StreamCall,
  UnaryCall,
  UntypedCall,
} from "../runtime/model/call.ts";
export type {
  Caller,
  Context,
  Isolate,
  PluginChoice,
  Resource,
  ResourceContext,
  ResourceFact,
  ResourcePluginKind,
  Topic,
  ValueKey,
  Values,
} from "../runtime/model/context.ts";
export type {
  DataArgument,
  Declared,
  DeclaredBy,
  ErrorDeclaration,
  ErrorDeclarations,
  ErrorsOf,
  MayFailWith,
} from "../runtime/model/declared_errors.ts";
export type {
  EndpointDefinition,
  ServiceDefinition,
  SubscriptionDefinition,
} from "../runtime/model/definition.ts";
export type { Edition } from "../runtime/model/edition.ts";
export type { Endpoint, Kind, ServiceContract } from "../runtime/model/endpoint.ts";
export type { Attempt, ErrorDetail, MuonError, MuonErrorOptions, Where } from "../runtime/model/errors.ts";
export type {
  OrTombstone,
  ReadFrom,
  ReadOptions,
  RecordOptions,
  StoredEvent,
} from "../runtime/model/event.ts";
export type { HttpOptions } from "../runtime/model/http_route.ts";
export type { Handler, Interceptor, Invocation } from "../runtime/model/interceptor.ts";
export type { JobDefinition, Scheduler } from "../runtime/model/job.ts";
export type { Metadata, MetadataInit } from "../runtime/model/metadata.ts";
export type { Limits, RetryPolicy } from "../runtime/model/policy.ts";
export type { ProtoFile } from "../runtime/model/proto_file.ts";
export type { EndpointRecord, Node, ServiceRecord, ValueRecord } from "../runtime/model/record/record.ts";
export type { RecordChange } from "../runtime/model/record/record_set.ts";
export type { RecordReader, RecordSource } from "../runtime/model/record/record_watch.ts";
export type { RecordEvent } from "../runtime/model/record/validate_records.ts";
export type { AnyResource } from "../runtime/model/resource.ts";
export type { Arrived, ArrivedParts } from "../runtime/model/schema/arrived.ts";
export type { Returned, Sendable, SentAs, Settled } from "../runtime/model/schema/input.ts";
export type {
  AnySchema,
  JsonSchemaOptions,
  StandardIssue,
  StandardProps,
  StandardResult,
  StandardSchemaV1,
} from "../runtime/model/schema/schema.ts";
export type {
  Candidate,
  Decision,
  Filter,
  PickContext,
  Strategy,
  Weight,
} from "../runtime/model/selection.ts";
export type { Status } from "../runtime/model/status.ts";
export type { Traced } from "../runtime/model/trace.ts";
export type {
  WorkflowBacklog,
  WorkflowDefinition,
  WorkflowInspector,
  WorkflowOperation,
} from "../runtime/model/workflow.ts";
export type { Clock, Timer, TimerOptions } from "../runtime/system/clock.ts";
export type { ConnectionTimes } from "../runtime/system/connection_times.ts";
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
export type { LogFields, Logger, LogLevel } from "../runtime/system/logger.ts";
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
  System,
  TlsFault,
  TlsMaterial,
} from "../runtime/system/platform.ts";
export type { Random } from "../runtime/system/random.ts";
export type { UnknownOption } from "../runtime/util/unknown_options.ts";
