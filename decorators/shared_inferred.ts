/**
 * The types that both `inferred.ts` and `contract_inferred.ts` export.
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
export type { Credentials, Remote, Result } from "../runtime/model/call.ts";
export type {
  Isolate,
  PluginChoice,
  ResourceContext,
  ResourceFact,
  ResourcePluginKind,
} from "../runtime/model/context.ts";
export type {
  DataArgument,
  Declared,
  DeclaredBy,
  ErrorsOf,
  MayFailWith,
} from "../runtime/model/declared_errors.ts";
export type { EndpointDefinition, SubscriptionDefinition } from "../runtime/model/definition.ts";
export type { Endpoint, Kind, ServiceContract } from "../runtime/model/endpoint.ts";
export type { OrTombstone, ReadFrom } from "../runtime/model/event.ts";
export type { HttpOptions } from "../runtime/model/http_route.ts";
export type { JobDefinition, Scheduler } from "../runtime/model/job.ts";
export type { Limits, RetryPolicy } from "../runtime/model/policy.ts";
export type { ProtoFile } from "../runtime/model/proto_file.ts";
export type { ValueRecord } from "../runtime/model/record/record.ts";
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
export type { Traced } from "../runtime/model/trace.ts";
export type {
  WorkflowBacklog,
  WorkflowDefinition,
  WorkflowInspector,
  WorkflowOperation,
} from "../runtime/model/workflow.ts";
export type { TimerOptions } from "../runtime/system/clock.ts";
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
export type { LogLevel } from "../runtime/system/logger.ts";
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
  PeerTlsOptions,
  Platform,
  Processes,
  RunInContext,
  StopSignal,
  TlsFault,
  TlsMaterial,
} from "../runtime/system/platform.ts";
export type { Random } from "../runtime/system/random.ts";
