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
} from "../contract_types.ts";
export type { MethodOptions } from "../options.ts";
export type { MaybeSchema, Parsed, Wire } from "../types.ts";
export type { Credentials, Remote, Result } from "../../runtime/base/model/call.ts";
export type {
  Isolate,
  PluginChoice,
  ResourceContext,
  ResourceFact,
  ResourcePluginKind,
  Values,
} from "../../runtime/base/model/context.ts";
export type {
  DataArgument,
  Declared,
  DeclaredBy,
  ErrorsOf,
  MayFailWith,
} from "../../runtime/base/model/declared_errors.ts";
export type { EndpointDefinition, SubscriptionDefinition } from "../../runtime/base/model/definition.ts";
export type { Endpoint, Kind, ServiceContract } from "../../runtime/base/model/endpoint.ts";
export type { OrTombstone, ReadFrom } from "../../runtime/base/model/event.ts";
export type { HttpOptions } from "../../runtime/base/model/http_route.ts";
export type { JobDefinition, Scheduler } from "../../runtime/base/model/job.ts";
export type { Limits, RetryPolicy } from "../../runtime/base/model/policy.ts";
export type { ProtoFile } from "../../runtime/base/model/proto_file.ts";
export type {
  EndpointRecord,
  Node,
  ServiceRecord,
  ValueRecord,
} from "../../runtime/base/model/record/record.ts";
export type { RecordChange } from "../../runtime/base/model/record/record_set.ts";
export type { RecordReader, RecordSource } from "../../runtime/base/model/record/record_watch.ts";
export type { RecordEvent } from "../../runtime/base/model/record/validate_records.ts";
export type { AnyResource } from "../../runtime/base/model/resource.ts";
export type { Arrived, ArrivedParts } from "../../runtime/base/schema/arrived.ts";
export type { Returned, Sendable, SentAs, Settled, WithBlobs } from "../../runtime/base/schema/input.ts";
export type {
  AnySchema,
  JsonSchemaOptions,
  StandardIssue,
  StandardProps,
  StandardResult,
  StandardSchemaV1,
} from "../../runtime/base/schema/schema.ts";
export type { Traced } from "../../runtime/base/model/trace.ts";
export type {
  WorkflowBacklog,
  WorkflowDefinition,
  WorkflowInspector,
} from "../../runtime/server/workflows.ts";
export type { WorkflowOperation } from "../workflow_contract.ts";
export type { Clock, Timer, TimerOptions } from "../../runtime/base/system/clock.ts";
export type { ConnectionTimes } from "../../runtime/base/http/connection_times.ts";
export type { SqlDatabase, SqlStatement, SqlValue } from "../../runtime/base/system/database.ts";
export type { Dns, DnsOptions, SrvRecord } from "../../runtime/base/system/dns.ts";
export type { Entropy } from "../../runtime/base/system/entropy.ts";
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
  WebAnswer,
} from "../../runtime/base/http/host.ts";
export type {
  DenoKvAtomic,
  DenoKvEntry,
  DenoKvKey,
  DenoKvStore,
} from "../../runtime/base/system/kv_store.ts";
export type { LogLevel } from "../../runtime/base/log/logger.ts";
export type {
  Cipher,
  CipherParameters,
  PeerAddress,
  PeerConnection,
  PeerConnectionEvents,
  PeerPort,
  PeerPortOptions,
  Peers,
} from "../../runtime/base/system/peers.ts";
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
  System,
  TlsFault,
  TlsMaterial,
} from "../../runtime/base/system/platform.ts";
export type { Random } from "../../runtime/base/system/random.ts";
export type { Attempt, MuonErrorOptions, Where } from "../../runtime/base/model/errors.ts";
export type { MetadataInit } from "../../runtime/base/model/metadata.ts";
export type { Candidate, PickContext, Strategy, Weight } from "../../runtime/base/model/selection.ts";
