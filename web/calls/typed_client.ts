/**
 * What is special to the calls of the browser's client: whether they may be repeated, how long they may take, and their size.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { LARGEST_MESSAGE, type Limits } from "../../runtime/model/policy.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import type { Metadata } from "../../runtime/model/metadata.ts";
import { isInterruption } from "../../runtime/rest/reconnect.ts";
import { alwaysReconnects } from "../../runtime/rest/route_events.ts";
import { HANDLER_STARTED } from "../../runtime/server/handler_start.ts";
import type { Repeat } from "../client/route_form.ts";
import { TIMEOUT_PATH } from "../client/silence.ts";
import { refusal } from "../../runtime/rest/errors.ts";
import { jsonForOutputs, jsonWithin } from "../../runtime/rest/json.ts";
import { type GatewayHandler, servingGet } from "../routing/handler.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { tag, untag } from "../client/tagged_json.ts";
import type { Marshal } from "../../runtime/codec/codec.ts";

/** What the typed client reads in an error, beside its usual members. */
interface Facts {
  readonly notProcessed?: boolean;
  /** Whether the call may be repeated even if its handler has run. */
  readonly idempotent?: true;
  readonly repeat?: Repeat;
}

/** An error whose JSON has further members. A header would not do: a stream may have sent its headers already. */
export class ErrorWithFacts extends MuonError {
  readonly #facts: Facts;

  constructor({ status, detail, id, code, details, notProcessed }: MuonError, facts: Facts) {
    super(status, detail, {
      id,
      code,
      notProcessed: facts.notProcessed ?? notProcessed,
      ...details && { details },
    });
    this.#facts = facts;
  }

  override toJSON(): ReturnType<MuonError["toJSON"]> & Facts {
    return { ...super.toJSON(), ...this.#facts };
  }
}

/** What an error says about how far its call has come. */
type Progress = Pick<MuonError, "trailer" | "id" | "answered" | "notProcessed">;

/** A call of the browser client. */
interface BrowserCall {
  readonly target: ExposedMethod;
  readonly metadata: Metadata;
}

/**
 * Adds to an `unauthenticated` error whether the handler certainly did not run, and whether the method is idempotent.
 * Tells the reader of a stream that is endless or resumes that an error is not the handler's own.
 *
 * @param error The error that the client may see.
 * @param original The error of the gateway's call. @default {the gateway itself ends a running call}
 */
export function withProgress(
  error: MuonError,
  { target, metadata }: BrowserCall,
  original?: Progress,
): MuonError {
  if (error.status !== "unauthenticated") {
    return alwaysReconnects(target) && isInterruption(error)
      ? new ErrorWithFacts(error, { repeat: "later" })
      : error;
  }
  const notProcessed = original !== undefined && isRefusedBeforeHandler(original);
  // The call and its repeat may each reach any version. `once` has stored the refusal under the browser's key.
  const idempotent = (target.versions ?? [target]).every(({ method }) =>
    method.metadata.idempotent === "true" &&
    !(IDEMPOTENCY_KEY in method.metadata && metadata.has(IDEMPOTENCY_KEY))
  );
  return new ErrorWithFacts(error, { notProcessed, ...idempotent && { idempotent } });
}

/**
 * As {@link withProgress}, for a WebSocket. If the call has reached no node, the error says so, and the client sends its items
 * again on its next socket.
 */
export function withSocketProgress(error: MuonError, call: BrowserCall, original: Progress): MuonError {
  if (original.answered || !original.notProcessed) return withProgress(error, call, original);
  return new ErrorWithFacts(error, { notProcessed: true, ...isInterruption(error) && { repeat: "later" } });
}

function isRefusedBeforeHandler({ trailer, id, answered, notProcessed }: Progress): boolean {
  if (!answered) return notProcessed;
  const started = trailer.get(HANDLER_STARTED);
  // Older services send no trailer. The errors of their `allow` have this id, and lose it when they are passed on.
  return started === undefined ? id === "muon.auth" : started === "false";
}

/**
 * Creates the handler that serves `{ timeout }`: how long a call of a method may take, in ms. JSON writes no limit as
 * `null`, and leaves out a limit that is not known.
 */
export function methodTimeouts(defaultTimeout: number | undefined): GatewayHandler {
  return servingGet(TIMEOUT_PATH, ({ query, routes }) => {
    const { service = "", method = "" } = Object.fromEntries(query());
    const declared = routes.find(service, method)?.method.metadata.timeout;
    return {
      status: 200,
      headers: { "content-type": "application/json", "cache-control": "no-store" },
      body: JSON.stringify({ timeout: declared === undefined ? defaultTimeout : Number(declared) }),
    };
  });
}

/** Returns limits with room for the third that base64 adds to bytes. {@link checkInputSize} applies the real limit. */
export function withRoomForBase64(limits: Required<Limits>): Required<Limits> {
  return { ...limits, maxMessage: Math.min(Math.ceil(limits.maxMessage * 4 / 3), LARGEST_MESSAGE) };
}

/**
 * Returns the codec for the values of the browser client. It refuses an input that has a wrong tag, or is too large, with
 * a {@link MuonError}.
 */
export function taggedJson(limits: Required<Limits>): Marshal {
  const [inputs, outputs] = [jsonWithin(limits), jsonForOutputs(limits)];
  return {
    encode: (output) => outputs.encode(tag(output)),
    decode(bytes) {
      const input = untagged(inputs.decode(bytes));
      checkInputSize(input, bytes.length, limits);
      return input;
    },
  };
}

/** @throws {MuonError} `invalid_argument` if a tag is wrong. */
export function untagged(input: unknown): unknown {
  try {
    return untag(input);
  } catch (error) {
    throw refusal("invalid_argument", `cannot read the input: ${(error as Error).message}`);
  }
}

/**
 * Checks the size of an input, in which a file counts with its own size.
 *
 * @param sent Bytes of the input as tagged JSON.
 * @throws {MuonError} `resource_exhausted` if the input is too large.
 */
function checkInputSize(input: unknown, sent: number, { maxMessage }: Limits): void {
  if (sent <= maxMessage) return;
  const size = sent - Math.ceil(fileBytesIn(input) / 3);
  if (size <= maxMessage) return;
  throw refusal(
    "resource_exhausted",
    `the input has ${size} bytes: at most ${maxMessage} are taken (limit maxMessage)`,
  );
}

function fileBytesIn(value: unknown): number {
  if (ArrayBuffer.isView(value)) return value.byteLength;
  if (typeof value !== "object" || value === null) return 0;
  return Object.values(value).reduce<number>((sum, item) => sum + fileBytesIn(item), 0);
}
