/**
 * The server's special handling of calls from the browser client: whether they may be repeated, their timeouts, and
 * their size limit.
 *
 * @module
 */

import { MuonError, withReason } from "../../runtime/base/model/errors.ts";
import { LARGEST_MESSAGE, type Limits } from "../../runtime/base/model/policy.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/base/model/idempotency.ts";
import type { Metadata } from "../../runtime/base/model/metadata.ts";
import { isStreamInterruption } from "../rest/reconnect.ts";
import { alwaysReconnects } from "../rest/route_events.ts";
import { HANDLER_STARTED } from "../../runtime/server/server.ts";
import type { RepeatHint } from "../client/route_protocol.ts";
import { TIMEOUT_PATH } from "../client/silence.ts";
import { refusal } from "../rest/errors.ts";
import { jsonForInputs, jsonForOutputs } from "../rest/json.ts";
import { createGetHandler, type GatewayHandler, withPublicRequests } from "../routing/handler.ts";
import { belowPrefix } from "../routing/prefix.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { tag, untag } from "../client/tagged_json.ts";
import type { Marshal } from "../../runtime/codec/codec.ts";
import { sizeWithoutBase64 } from "../../runtime/base/http/body.ts";

/** The additional fields of an error from which the typed client decides whether to repeat a call. */
interface RetryHints {
  readonly notProcessed?: boolean;
  /** Whether the call may be repeated even if its handler has run. */
  readonly idempotent?: true;
  readonly repeat?: RepeatHint;
}

/**
 * An error whose JSON also tells the typed client whether it may repeat the call. A header cannot carry this, because a
 * stream may already have sent its headers.
 */
export class ErrorWithFacts extends MuonError {
  readonly #retryHints: RetryHints;

  constructor({ status, detail, id, code, details, notProcessed }: MuonError, retryHints: RetryHints) {
    super(status, detail, {
      id,
      code,
      notProcessed: retryHints.notProcessed ?? notProcessed,
      ...details && { details },
    });
    this.#retryHints = retryHints;
  }

  override toJSON(): ReturnType<MuonError["toJSON"]> & RetryHints {
    return { ...super.toJSON(), ...this.#retryHints };
  }
}

/** The fields of an error that show how far its call has progressed. */
type CallProgress = Pick<MuonError, "trailer" | "answered" | "notProcessed">;

/** A call of the browser client. */
interface BrowserCall {
  readonly target: ExposedMethod;
  readonly metadata: Metadata;
}

/**
 * Adds hints for a retry to an error. An `unauthenticated` error says whether the handler certainly did not run, and
 * whether the method is idempotent. For a stream that is endless or resumable, an interruption that the handler did not
 * cause says that the call can be repeated later.
 *
 * @param error The error that the client may see.
 * @param original The original error of the gateway's call to the service.
 *   @default {the gateway itself ends a running call}
 */
export function withRetryHints(
  error: MuonError,
  { target, metadata }: BrowserCall,
  original?: CallProgress,
): MuonError {
  if (error.status !== "unauthenticated") {
    return alwaysReconnects(target) && isStreamInterruption(error)
      ? new ErrorWithFacts(error, { repeat: "later" })
      : error;
  }
  const notProcessed = original !== undefined && isRefusedBeforeHandler(original);
  // Require that all versions are idempotent, because the call and its repeat may each reach any version. A repeat is
  // useless with `once` and an idempotency key, because `once` has stored the refusal under that key.
  const isIdempotent = (target.versions ?? [target]).every(({ method }) =>
    method.metadata.idempotent === "true" &&
    !(IDEMPOTENCY_KEY in method.metadata && metadata.has(IDEMPOTENCY_KEY))
  );
  return new ErrorWithFacts(error, { notProcessed, ...isIdempotent && { idempotent: isIdempotent } });
}

/**
 * Like {@link withRetryHints}, for a WebSocket. If the call has reached no node, the error says so, and the client sends
 * its items again on its next socket.
 */
export function withSocketRetryHints(error: MuonError, call: BrowserCall, original: CallProgress): MuonError {
  if (original.answered || !original.notProcessed) return withRetryHints(error, call, original);
  return new ErrorWithFacts(error, {
    notProcessed: true,
    ...isStreamInterruption(error) && { repeat: "later" },
  });
}

function isRefusedBeforeHandler({ trailer, answered, notProcessed }: CallProgress): boolean {
  return answered ? trailer.get(HANDLER_STARTED) === "false" : notProcessed;
}

/**
 * Creates the handler that serves `{ timeout }`: how long a call of a method may take, in ms. The value is `null` if
 * there is no limit.
 */
export function methodTimeoutsHandler(defaultTimeout: number): GatewayHandler {
  const handler = createGetHandler(TIMEOUT_PATH, ({ query, routes }) => {
    const { service = "", method = "" } = Object.fromEntries(query());
    const declaredTimeout = routes.find(service, method)?.method.metadata.timeout;
    return {
      status: 200,
      headers: { "content-type": "application/json", "cache-control": "no-store" },
      body: JSON.stringify({
        timeout: declaredTimeout === undefined ? defaultTimeout : Number(declaredTimeout),
      }),
    };
  });
  // The request is a probe of a waiting client, which sends no token with it.
  return withPublicRequests(({ path, prefix = "" }) => path === prefix + TIMEOUT_PATH, belowPrefix(handler));
}

/**
 * Returns limits whose `maxMessage` is a third higher, because base64 makes bytes that much larger.
 * {@link checkInputSize} applies the real limit.
 */
export function limitsForBase64(limits: Required<Limits>): Required<Limits> {
  return { ...limits, maxMessage: Math.min(Math.ceil(limits.maxMessage * 4 / 3), LARGEST_MESSAGE) };
}

/**
 * Returns the tagged JSON codec for the values of the browser client. It throws a {@link MuonError} for an input that
 * has an invalid tag, or is too large.
 */
export function taggedJson(limits: Required<Limits>): Marshal {
  const [inputCodec, outputCodec] = [jsonForInputs(limits), jsonForOutputs(limits)];
  return {
    encode: (output) => outputCodec.encode(tag(output)),
    decode(bytes) {
      const input = untagInput(inputCodec.decode(bytes));
      checkInputSize(input, bytes.length, limits);
      return input;
    },
  };
}

/** @throws {MuonError} `invalid_argument` if a tag is invalid. */
export function untagInput(input: unknown): unknown {
  try {
    return untag(input);
  } catch (error) {
    throw refusal("invalid_argument", `cannot read the input: ${(error as Error).message}`);
  }
}

/**
 * Checks the size of an input. A file counts with its decoded size, not with the size of its base64.
 *
 * @param encodedSize The size of the input as tagged JSON, in bytes.
 * @throws {MuonError} `resource_exhausted` if the input is too large.
 */
function checkInputSize(input: unknown, encodedSize: number, { maxMessage }: Limits): void {
  if (encodedSize <= maxMessage) return;
  const size = sizeWithoutBase64(input, encodedSize);
  if (size <= maxMessage) return;
  const detail = `the input has ${size} bytes: at most ${maxMessage} are taken (limit maxMessage)`;
  throw withReason(refusal("resource_exhausted", detail), "input_too_large");
}
