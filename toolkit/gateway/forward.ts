/**
 * Passes calls from outside on to the mesh.
 *
 * @module
 */

import { type CallOptions, type Logger, type Mesh, Metadata, MuonError } from "../../mod.ts";
import { toNode } from "../../os/nodes/places.ts";
import type { Clock } from "../../plugin.ts";
import { repeatCheck } from "../../runtime/server/rechecks.ts";
import {
  headersForRoute,
  type HttpCall,
  isStream,
  jsonForOutputs,
  jsonWithin,
  LIMITS,
  type Limits,
  refusal,
  Shape,
  statusOf,
  withNativeTypes,
  withoutInternal,
} from "../serving/rest.ts";
import { tag, untag } from "../browser/tagged_json.ts";
import { errorForOutside, LOGGED, redactedError } from "../serving/outside_error.ts";
import { RETRY_AFTER } from "./absences.ts";
import { checkInputSize, errorForBrowser } from "./browser_calls.ts";
import type { ExposedMethod } from "./routes.ts";

/** Options of {@link forwarder}. */
export interface ForwardOptions {
  /** Makes the calls. */
  readonly mesh: Pick<Mesh, "call">;
  /** Log for the errors whose text callers do not get. */
  readonly log: Logger;
  /** Whether callers get the whole text of every error. */
  readonly details: boolean;
  /** Limits of this process. @default {LIMITS} */
  readonly limits?: Required<Limits>;
  /** Clock for {@link FIRST_EVENT}, and for the `recheck` of a method. @default {neither applies} */
  readonly clock?: Clock;
}

/** Longest timeout that a caller from outside can ask for, in ms, unless the method's own timeout is longer. */
const MAX_TIMEOUT = 60_000;
/**
 * How long server-sent events wait for their first item before they begin, in ms. A service sends its headers with that
 * item, and an error that comes earlier can still have its HTTP status.
 */
export const FIRST_EVENT = 500;
/** The headers of a response for a service that is away. */
const RETRY_SOON = Metadata.from({ "retry-after": String(RETRY_AFTER) });

/** Creates the function that handles the gateway's calls. */
export function forwarder(options: ForwardOptions): (call: HttpCall, target: ExposedMethod) => void {
  const { mesh, clock, log, limits = LIMITS } = options;
  const json = jsonWithin(limits);
  const outputs = jsonForOutputs(limits);
  return (call, target) => {
    const { metadata, timeout } = call.head;
    const longest = Math.max(MAX_TIMEOUT, Number(target.method.metadata.timeout) || 0);
    const how: CallOptions = {
      metadata,
      ...(timeout > 0 ? { timeout: Math.min(timeout, longest) } : target.streams && patienceFor(target)),
      ...(target.node && toNode(target.node)),
      ...(target.weights && { weights: target.weights }),
    };
    const decoded = json.decode(call.body!);
    const value = target.tagged ? untagged(decoded) : withNativeTypes(Shape.of(target.input), decoded);
    if (target.tagged) checkInputSize(value, call.body!.length, limits);
    const encode = (output: unknown) => outputs.encode(target.tagged ? tag(output) : output);
    const sent = mesh.call(target.service, target.endpoint, takesStream(target) ? single(value) : value, how);
    const cancel = () => sent.cancel(call.signal.reason);
    call.signal.addEventListener("abort", cancel, { once: true });
    const waiting = target.streams
      ? clock?.after(FIRST_EVENT, () => call.begin()) ?? void call.begin()
      : undefined;
    const passHeader = (header: Metadata | undefined) => {
      waiting?.cancel();
      const outside = header?.size ? headersForRoute(header) : undefined;
      if (!outside?.size) return;
      if (!call.begun) return call.header(outside);
      const { service, member: method } = target;
      log.warn("the headers of a stream came after it had begun: send a first item at once", {
        service,
        method,
      });
    };
    const stop = (error: MuonError) =>
      call.stop(target.tagged ? errorForBrowser(error, { target, metadata }) : error);
    const beginChecks = () => clock && target.recheck && repeatCheck(clock, target.recheck, stop);
    let checks = target.streams ? beginChecks() : undefined;
    const respond = async (output: unknown) => {
      passHeader(await sent.header);
      if (!isStream(output)) return call.reply(encode(output), withoutInternal(await sent.trailer));
      checks ??= beginChecks();
      call.begin();
      for await (const item of output) {
        if (call.over) return;
        await call.send(encode(item));
      }
      call.end(withoutInternal(await sent.trailer));
    };
    sent.then(respond).then(() => checks?.cancel(), (thrown) => {
      checks?.cancel();
      const { header, trailer } = MuonError.from(thrown);
      const visible = errorForClient(thrown, { ...options, target });
      const error = target.tagged
        ? errorForBrowser(visible, { target, metadata }, MuonError.from(thrown))
        : visible;
      if (!call.begun) passHeader(isAway(thrown) ? RETRY_SOON : header);
      const outside = trailer && withoutInternal(trailer);
      if (call.begun) call.fail(error, outside);
      else call.refuse(error, statusOf(error), outside);
    });
  };
}

/** Whether a call has found no node that serves, as while the registry still lists a node that has crashed. */
function isAway(thrown: unknown): boolean {
  const { status, answered, notProcessed, header } = MuonError.from(thrown);
  return status === "unavailable" && (!answered || notProcessed) && !header?.size;
}

function untagged(input: unknown): unknown {
  try {
    return untag(input);
  } catch (error) {
    throw refusal("invalid_argument", `cannot read the input: ${(error as Error).message}`);
  }
}

/** Whether the input of a method is a stream. */
export function takesStream({ method: { metadata: { kind } } }: ExposedMethod): boolean {
  return kind === "client" || kind === "bidi";
}

/** A stream may wait for something to happen for as long as its client stays, unless its method has a timeout. */
export function patienceFor({ method }: ExposedMethod): CallOptions {
  return method.metadata.timeout === undefined ? { timeout: Infinity } : {};
}

async function* single(value: unknown): AsyncGenerator<unknown> {
  yield value;
}

/** Returns the error that a client may see, and logs the original if that says more. */
export function errorForClient(
  thrown: unknown,
  { log, details, target: { service, member } }: ForwardOptions & { readonly target: ExposedMethod },
): MuonError {
  const error = MuonError.from(thrown);
  const refused = refusedInput(error);
  if (refused !== undefined) return refused;
  const fault = isOutputTooLarge(error) ? new MuonError("internal", error.detail, { id: error.id }) : error;
  const outside = details ? redactedError(fault) : errorForOutside(fault, service);
  // A deadline may be the caller's own.
  if (outside !== error && error.status !== "deadline_exceeded") {
    log.warn("a call from outside failed", { service, method: member, error });
    LOGGED.add(outside);
  }
  return outside;
}

/** Whether an output exceeds `maxMessage`. That is no fault of the client, and trying again does not help. */
function isOutputTooLarge({ status, detail, answered }: MuonError): boolean {
  return status === "resource_exhausted" && detail.endsWith("limit maxMessage)") &&
    (detail.startsWith("the output has ") || !answered && detail.startsWith("a message has "));
}

/** Returns the error for an input that this process could not pass on. Its text is only about what the client sent. */
function refusedInput({ id, status, detail, answered, notProcessed }: MuonError): MuonError | undefined {
  const isOwn = id === "muon.rest" || id === "muon.codec" ||
    /^(?:Cannot encode |the input has \d+ bytes)/.test(detail) ||
    notProcessed && detail.startsWith("the metadata has ");
  const isWrong = status === "invalid_argument" || status === "resource_exhausted";
  return !answered && isOwn && isWrong ? refusal(status, detail) : undefined;
}
