/**
 * Forwards calls from outside to the services of the mesh.
 *
 * @module
 */

import { withOrigin } from "../../runtime/base/model/errors.ts";
import { type CallOptions, type Logger, type Mesh, Metadata, MuonError } from "../../mod.ts";
import { pinToNodeOptions } from "../../os/shared/registered_nodes.ts";
import type { Clock } from "../../plugin.ts";
import {
  endlessStreamStoppedError,
  isEndlessStreamStop,
  leftEndless,
  NO_STREAM_RECONNECT,
} from "../../runtime/base/model/endless.ts";
import type { RunningStream, RunningStreams } from "../../runtime/server/running_streams.ts";
import { repeatCheck } from "../../runtime/server/guard.ts";
import { LIMITS, type Limits } from "../../runtime/base/model/policy.ts";
import { withNativeTypes } from "../../runtime/base/schema/json_input.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import type { UploadSource } from "../../runtime/transport/upload.ts";
import { restStatusOf } from "../rest/errors.ts";
import { jsonForInputs, jsonForOutputs } from "../rest/json.ts";
import { headersForRoute, withoutInternalMetadata } from "../rest/rest_server.ts";
import { isStream, single } from "../../runtime/base/util/async.ts";
import { MappedStream } from "../../runtime/base/util/map_stream.ts";
import { errorForOutside } from "../../runtime/base/model/outside_error.ts";
import { RETRY_AFTER_SECONDS } from "../routing/missing_services.ts";
import { taggedJson, withRetryHints, withSocketRetryHints } from "../calls/typed_call_policy.ts";
import { jsonOfOutput, jsonOutputOptionFor } from "./internal/json_outputs.ts";
import type { Forward } from "./internal/queued_calls.ts";
import { type ExposedMethod, takesStream } from "../routing/routes.ts";
import type { SocketCall } from "../calls/sockets.ts";
import { alwaysReconnects, isResumed } from "../rest/route_events.ts";
import { ENDED_BY_STOP } from "../../runtime/base/model/http_response.ts";

/** Options of {@link createForwarder}. */
export interface ForwardOptions {
  /** Makes the calls. */
  readonly mesh: Pick<Mesh, "call">;
  /** Logs the errors whose text is hidden from callers. */
  readonly log: Logger;
  /** Whether callers get the whole text of every error. */
  readonly details: boolean;
  /** Limits of this process. @default {LIMITS} */
  readonly limits?: Required<Limits>;
  /** The timeout in ms for a method that has no timeout of its own and returns no stream. @default {that of the mesh} */
  readonly timeout?: number | undefined;
  /** The clock for {@link FIRST_EVENT_WAIT}, and for the `recheck` of a method. @default {neither applies} */
  readonly clock?: Clock;
  /**
   * Tracks the running streams, so that they can be ended when the gateway stops.
   * @default {the mesh reopens an endless or resumable stream, and its reader does not notice}
   */
  readonly streams?: RunningStreams;
  /** Throws to refuse the input of a request. @default {only the service checks it} */
  readonly checkInput?: (input: unknown, target: ExposedMethod) => void;
}

/** Longest timeout that a caller from outside can ask for, in ms, unless the method's own timeout is longer. */
const MAX_TIMEOUT = 60_000;
/**
 * How long a stream of server-sent events waits for its first item before the response begins, in ms. The wait lets the
 * response have the headers that a service sends with that item, or the HTTP status of an earlier error.
 */
export const FIRST_EVENT_WAIT = 500;
/** The headers of the error response for a service that is unreachable. */
const RETRY_AFTER_HEADERS = Metadata.from({ "retry-after": String(RETRY_AFTER_SECONDS) });

/**
 * The call option that stops the mesh from reopening a stream. The client reconnects itself, so that its new call
 * passes through the middleware and is admitted again.
 */
const NO_REOPEN_OPTION = { [NO_STREAM_RECONNECT]: true } as CallOptions;

/** Creates the function that handles the gateway's calls. */
export function createForwarder(options: ForwardOptions): Forward {
  const { mesh, clock, log, streams, limits = LIMITS } = options;
  const inputCodec = jsonForInputs(limits);
  const outputCodec = jsonForOutputs(limits);
  const taggedCodec = taggedJson(limits);
  return (call, target, responded) => {
    const { metadata, timeout } = call.head;
    const defaultTimeout = target.streams || call.upload ? Infinity : options.timeout;
    const maxTimeout = Math.max(
      MAX_TIMEOUT,
      options.timeout ?? 0,
      Number(target.method.metadata.timeout) || 0,
    );
    const callOptions: CallOptions = {
      metadata,
      ...(timeout > 0
        ? { timeout: Math.min(timeout, maxTimeout) }
        : isResumed(target, metadata)
        ? { timeout: Infinity }
        : defaultTimeout !== undefined && timeoutOptionFor(target, defaultTimeout)),
      ...(target.node && pinToNodeOptions(target.node)),
      ...(target.weights && { weights: target.weights }),
      // Request ready-made JSON only without `resumeBy`, because the mesh must read the id of each item in case it
      // reopens the stream.
      ...(!target.tagged && target.resumeBy === undefined && jsonOutputOptionFor(mesh)),
      ...(streams && alwaysReconnects(target) && NO_REOPEN_OPTION),
    };
    const value = target.tagged
      ? taggedCodec.decode(call.body!)
      : withNativeTypes(Shape.of(target.input), inputCodec.decode(call.body!));
    options.checkInput?.(value, target);
    const encodeOutput = (output: unknown) => jsonOfOutput(output, target.tagged ? taggedCodec : outputCodec);
    const input = call.upload ? withUpload(value, target.upload!.field, call.upload) : value;
    const meshCall = mesh.call(
      target.service,
      target.endpoint,
      takesStream(target) ? single(input) : input,
      callOptions,
    );
    call.forwarded = meshCall as typeof call.forwarded;
    const cancel = () =>
      meshCall.cancel(isEndlessStreamStop(call.signal.reason) ? leftEndless() : call.signal.reason);
    call.signal.addEventListener("abort", cancel, { once: true });
    // The client may have disconnected while the call was queued. Cancel the stream then, or it would stay open without
    // a reader.
    if ((target.streams || call.upload) && call.signal.aborted) cancel();
    const firstEventTimer = target.streams
      ? clock?.after(FIRST_EVENT_WAIT, () => call.begin()) ?? void call.begin()
      : undefined;
    const passHeader = (header: Metadata | undefined) => {
      firstEventTimer?.cancel();
      const visibleHeader = header?.size ? headersForRoute(header) : undefined;
      if (!visibleHeader?.size) return;
      if (!call.begun) return call.header(visibleHeader);
      const { service, member: method } = target;
      log.warn("the headers of a stream came after it had begun: send a first item at once", {
        service,
        method,
      });
    };
    const stop = (error: MuonError) =>
      call.stop(target.tagged ? withRetryHints(error, { target, metadata }) : error);
    const beginChecks = () => clock && target.recheck && repeatCheck(clock, target.recheck, stop);
    let repeatedCheck = target.streams || call.upload ? beginChecks() : undefined;
    if (target.streams || target.endless) streams?.add(call, streamOf(target, stop));
    const respond = async (output: unknown) => {
      passHeader(await meshCall.header);
      if (!isStream(output)) {
        return call.reply(encodeOutput(output), withoutInternalMetadata(await meshCall.trailer));
      }
      repeatedCheck ??= beginChecks();
      streams?.add(call, streamOf(target, stop));
      call.begin();
      for await (const item of output) {
        if (call.over) return;
        await call.send(encodeOutput(item));
      }
      const trailer = await meshCall.trailer;
      call.end(withoutInternalMetadata(trailer).with([...trailer].filter(([key]) => key === ENDED_BY_STOP)));
    };
    const cleanUp = () => {
      repeatedCheck?.cancel();
      streams?.delete(call);
    };
    meshCall.then(respond).then(cleanUp, (thrown) => {
      cleanUp();
      const { header, trailer } = MuonError.from(thrown);
      const visibleError = logAndHideError(thrown, { ...options, target });
      const error = target.tagged
        ? withRetryHints(visibleError, { target, metadata }, MuonError.from(thrown))
        : visibleError;
      if (!call.begun) passHeader(isServiceUnreachable(thrown) ? RETRY_AFTER_HEADERS : header);
      const publicTrailer = trailer && withoutInternalMetadata(trailer);
      if (call.begun) call.fail(error, publicTrailer);
      else call.refuse(error, restStatusOf(error), publicTrailer);
    });
    if (responded !== undefined) meshCall.then(responded, responded);
  };
}

/** Adds the body of a request to its other fields. Its `Content-Type` overrides the query, because a guard may have read it. */
function withUpload(fields: unknown, field: string, upload: UploadSource): object {
  const input: Record<string, unknown> = { ...fields as object, [field]: upload };
  if (upload.type !== undefined) delete input.contentType;
  return input;
}

/**
 * Describes a stream for the gateway's shutdown. The shutdown ends it only if all versions of its method are endless,
 * because a call may reach any version.
 */
function streamOf(target: ExposedMethod, end: (error: MuonError) => void): RunningStream {
  const { service, endpoint, versions = [target] } = target;
  return { service, endpoint, end: versions.every(({ endless }) => endless) ? end : undefined };
}

/** Whether a call has found no working node, for example while the registry still lists a node that has crashed. */
function isServiceUnreachable(thrown: unknown): boolean {
  const { status, answered, notProcessed, header } = MuonError.from(thrown);
  return status === "unavailable" && (!answered || notProcessed) && !header?.size;
}

/** Creates the function that handles the gateway's calls over WebSockets. */
export function createSocketForwarder(options: ForwardOptions): (call: SocketCall) => Promise<void> {
  const { mesh, streams, limits = LIMITS } = options;
  const [inputCodec, outputCodec] = [jsonForInputs(limits), jsonForOutputs(limits)];
  const taggedCodec = taggedJson(limits);
  return async ({ target, metadata, input, signal, send }) => {
    const decodeInput = (bytes: Uint8Array): unknown =>
      target.tagged
        ? taggedCodec.decode(bytes)
        : withNativeTypes(Shape.of(target.input), inputCodec.decode(bytes));
    const stopController = new AbortController();
    const call = {};
    streams?.add(call, streamOf(target, () => stopController.abort(leftEndless())));
    const callOptions = {
      metadata,
      signal: target.endless ? AbortSignal.any([signal, stopController.signal]) : signal,
      ...streams && alwaysReconnects(target) && NO_REOPEN_OPTION,
      ...timeoutOptionFor(target),
      ...target.weights && { weights: target.weights },
      ...!target.tagged && target.resumeBy === undefined && jsonOutputOptionFor(mesh),
    };
    try {
      const value = input instanceof Uint8Array ? decodeInput(input) : new MappedStream(input, decodeInput);
      for await (const item of mesh.call(target.service, target.endpoint, value, callOptions)) {
        if (target.tagged) await send(jsonOfOutput(item, taggedCodec));
        else if (item !== undefined) await send(jsonOfOutput(item, outputCodec));
      }
    } catch (error) {
      const thrown = stopController.signal.reason ?? error;
      const visibleError = logAndHideError(thrown, { ...options, target });
      throw target.tagged
        ? withSocketRetryHints(visibleError, { target, metadata }, MuonError.from(thrown))
        : visibleError;
    } finally {
      streams?.delete(call);
    }
  };
}

/**
 * Returns the call option with a default timeout, unless the method declares its own. By default there is no limit,
 * because a stream may wait for events as long as its client stays connected.
 */
function timeoutOptionFor({ method }: ExposedMethod, timeout: number = Infinity): CallOptions {
  return method.metadata.timeout === undefined ? { timeout } : {};
}

/** Returns the error that a client may see, and logs the original error if no other log has it. */
function logAndHideError(
  thrown: unknown,
  { log, details, target: { service, member, method } }: ForwardOptions & { readonly target: ExposedMethod },
): MuonError {
  if (isEndlessStreamStop(thrown)) return endlessStreamStoppedError();
  const error = MuonError.from(thrown);
  const publicError = errorForOutside(error, service, { details });
  // Do not log what the caller may have caused itself: a deadline, a cancellation, or an input that was refused here.
  const isEndedEarly = error.status === "deadline_exceeded" || error.status === "canceled";
  if (publicError !== error && !isEndedEarly && publicError.id !== "muon.rest") {
    // A node of muon logs the errors of its handlers, which have the service's id. Only its methods have the metadata
    // `schema`.
    const isLoggedByNode = error.answered && error.id === service && method.metadata.schema !== undefined;
    if (!isLoggedByNode) log.warn("a call from outside failed", { service, method: member, error });
    withOrigin(publicError, { isLogged: true });
  }
  return publicError;
}
