/**
 * The types that appear in inferred signatures when you use `contract`. The compiler refers to them in your declaration
 * files; you do not need to import them.
 *
 * @module
 */

export type * from "./internal/shared_inferred.ts";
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
} from "../runtime/base/model/call.ts";
export type { Caller, Context, Resource, Topic, ValueKey } from "../runtime/base/model/context.ts";
export type { ErrorDeclaration, ErrorDeclarations } from "../runtime/base/model/declared_errors.ts";
export type { ServiceDefinition } from "../runtime/base/model/definition.ts";
export type { ErrorDetail, MuonError } from "../runtime/base/model/errors.ts";
export type { ReadOptions, RecordOptions, StoredEvent } from "../runtime/base/model/event.ts";
export type { Handler, Interceptor, Invocation } from "../runtime/base/model/interceptor.ts";
export type { Metadata } from "../runtime/base/model/metadata.ts";
export type { Decision, Filter } from "../runtime/base/model/selection.ts";
export type { Status } from "../runtime/base/model/status.ts";
export type { LogFields, Logger } from "../runtime/base/log/logger.ts";
