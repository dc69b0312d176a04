/**
 * The types that appear in inferred signatures when you use `contract`. The compiler refers to them in your declaration
 * files; you do not need to import them.
 *
 * @module
 */

export type * from "./shared_inferred.ts";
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
} from "../runtime/model/call.ts";
export type { Caller, Context, Resource, Topic, ValueKey, Values } from "../runtime/model/context.ts";
export type { ErrorDeclaration, ErrorDeclarations } from "../runtime/model/declared_errors.ts";
export type { ServiceDefinition } from "../runtime/model/definition.ts";
export type { Edition } from "../runtime/model/edition.ts";
export type { Attempt, ErrorDetail, MuonError, MuonErrorOptions, Where } from "../runtime/model/errors.ts";
export type { ReadOptions, RecordOptions, StoredEvent } from "../runtime/model/event.ts";
export type { Handler, Interceptor, Invocation } from "../runtime/model/interceptor.ts";
export type { Metadata, MetadataInit } from "../runtime/model/metadata.ts";
export type { EndpointRecord, Node, ServiceRecord } from "../runtime/model/record/record.ts";
export type {
  Candidate,
  Decision,
  Filter,
  PickContext,
  Strategy,
  Weight,
} from "../runtime/model/selection.ts";
export type { Status } from "../runtime/model/status.ts";
export type { Clock, Timer } from "../runtime/system/clock.ts";
export type { LogFields, Logger } from "../runtime/system/logger.ts";
export type { System } from "../runtime/system/platform.ts";
