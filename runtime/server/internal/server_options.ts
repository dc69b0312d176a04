/**
 * The options of a server, which its components share.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import type { Endpoint } from "../../base/model/endpoint.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Codecs } from "../../codec/codecs.ts";
import type { Interceptor } from "../../base/model/interceptor.ts";
import type { SpanRecorder } from "../../base/model/span.ts";
import type { Entropy } from "../../base/system/entropy.ts";
import type { Platform } from "../../base/system/platform.ts";
import type { InScope } from "../../base/system/scopes.ts";
import type { DebugInfo } from "../debug.ts";
import type { CallQueue } from "../overload/call_queue.ts";
import type { RunningStreams } from "../running_streams.ts";
import type { ServerCallHost } from "../server_call.ts";

/** The protobuf view of one server's services. */
export interface ProtobufServices {
  /** gRPC's standard services: reflection and health checks. */
  readonly standard: readonly { readonly definition: ServiceDefinition; readonly implementation: object }[];
  /** Returns the codecs that are derived from the schemas of an endpoint. */
  marshals(
    service: ServiceDefinition,
    endpoint: Endpoint,
  ): { readonly input?: Marshal; readonly output?: Marshal };
}

/** Imports the class that creates {@link ProtobufServices}. */
export type LoadProtobuf = () => Promise<{
  readonly ProtobufServices: new (
    definitions: readonly ServiceDefinition[],
    options: { readonly clock: Clock; health(): string; isReady(): Promise<boolean> },
  ) => ProtobufServices;
}>;

/** Options of `createServer`. */
export interface ServerOptions extends Pick<ServerCallHost, "clock" | "outgoing" | "log"> {
  /** Captures async contexts. Calls run in the async context in which the server was created. @default {none} */
  readonly platform?: Pick<Platform, "captureContext">;
  /** The codecs that decode inputs and encode outputs. */
  readonly codecs: Codecs;
  /** Imports protobuf, when the first call needs it. */
  readonly loadProtobuf: LoadProtobuf;
  /** The largest output, or item of an output stream, in bytes. @default {no limit} */
  readonly maxMessage?: number;
  /** The longest pause of an upload, in ms. @default {LIMITS.bodyTimeout} */
  readonly bodyTimeout?: number | undefined;
  /** Interceptors that run around every handler, outermost first. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
  /** Runs each call, including the logging of its error, in a new async context. @default {none} */
  readonly inScope?: InScope | undefined;
  /** Maximum number of concurrent calls over all transports. Further calls are refused. @default {Infinity} */
  readonly maxConcurrentCalls?: number;
  /** Holds calls while the thread is busy. @default {each call starts when it arrives} */
  readonly queue?: Pick<CallQueue, "submit" | "ended"> | undefined;
  /** The namespace of the server. See `CallHandler.namespace`. */
  readonly namespace?: string | undefined;
  /** The realm of the server. See `CallHandler.realm`. */
  readonly realm?: string | undefined;
  /** What the `Debug` endpoints report about the process. */
  readonly debug: DebugInfo;
  /** Records the calls of sampled traces, and those that fail or are slow. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** Aborted when the service stops. @default {never} */
  readonly stopping?: AbortSignal;
  /**
   * Tracks the streams that the server sends, so that shutdown can end or report them.
   * @default {the server never stops}
   */
  readonly streams?: RunningStreams;
  /** Random numbers for trace ids, and for the ids of errors whose text is only in the log. */
  readonly entropy: Entropy;
}
