/**
 * Serves {@link https://www.jsonrpc.org/specification | JSON-RPC 2.0}. It uses the same content types as version 1.0,
 * so its requests are recognized by the member `jsonrpc`.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { documentText, EMPTY, looseText, utf8 } from "../../../runtime/base/util/bytes.ts";
import { readRawJson } from "../../../runtime/base/util/json.ts";
import { MAX_DETAILS } from "../../../runtime/transport/http_calls.ts";
import { LONGEST, writeError } from "./errors.ts";

/** Maximum number of requests in a batch. The requests of a batch run concurrently. */
export const MAX_BATCH = 100;

const PARSE_ERROR = -32700;
const INVALID_REQUEST = -32600;
const METHOD_NOT_FOUND = -32601;
const INVALID_PARAMS = -32602;
const INTERNAL_ERROR = -32603;

/** What {@link serveJsonRpc2} needs from its server. */
export interface JsonRpcHost {
  /**
   * Whether a Go Micro client sent the body. Those clients send no batches, so a list or invalid JSON without
   * `"jsonrpc"` is treated as a malformed call of version 1.0.
   */
  readonly fromGoMicro: boolean;
  /** Whether an object without `"jsonrpc": "2.0"` is a call of version 1.0. */
  readonly takesVersion1: boolean;
  /** Maximum total size of the outputs and errors of a batch, in bytes. */
  readonly maxMessage: number;
  /**
   * Runs a call, and returns the result of `write` for its output or its error. It calls `write` as soon as the handler
   * responds, so that an output that will not be sent uses no memory while the rest of the batch runs.
   */
  call(
    endpoint: string,
    input: Uint8Array,
    write: (result: Uint8Array | MuonError) => string,
  ): Promise<string>;
  /** Called for a request that is refused before it reaches a handler. */
  refused(error: MuonError): void;
}

/**
 * Runs a request or a batch, and returns the response body, which is empty if there are only notifications. Returns
 * `undefined` at once if the body is not JSON-RPC 2.0.
 */
export function serveJsonRpc2(body: Uint8Array, host: JsonRpcHost): Promise<Uint8Array> | undefined {
  if (host.fromGoMicro && !looseText(body).includes('"jsonrpc"')) return undefined;
  const refuse = (code: number, detail: string) =>
    Promise.resolve(utf8(refusalResponse(host, { id: "null", code, why: detail })));
  let json: string;
  let parsedBody: unknown;
  try {
    json = documentText(body);
    parsedBody = readRawJson(json);
  } catch (error) {
    return refuse(PARSE_ERROR, `cannot read JSON: ${messageOf(error)}`);
  }
  if (!Array.isArray(parsedBody)) {
    const { jsonrpc } = Object(parsedBody);
    const isVersion1 = /^\s*\{/.test(json) && (jsonrpc === undefined || jsonrpc === "1.0");
    if (isVersion1 && host.takesVersion1) return undefined;
    return respond(parsedBody, host, new ResultWriter(Infinity)).then((response) => utf8(response ?? ""));
  }
  if (parsedBody.length === 0 || parsedBody.length > MAX_BATCH) {
    return refuse(
      INVALID_REQUEST,
      `a batch must have 1 to ${MAX_BATCH} requests, and has ${parsedBody.length}`,
    );
  }
  const writer = new ResultWriter(host.maxMessage);
  return Promise.all(parsedBody.map((request) => respond(request, host, writer))).then((results) => {
    const responses = results.filter((response) => response !== undefined);
    return responses.length === 0 ? EMPTY : utf8(`[${responses.join(",")}]`);
  });
}

/** Returns the response to a body that could not be read. */
export function unreadableBody(error: MuonError): Uint8Array {
  return utf8(errorResponse("null", { code: INVALID_REQUEST, error }));
}

/** Writes the results of calls as responses, and limits their total size. */
class ResultWriter {
  readonly #limit: number;
  #bytesWritten = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /**
   * Returns the response for a result. Once the size limit is reached, an output is replaced with an error, and an
   * error is shortened.
   */
  write(id: string, result: Uint8Array | MuonError): string {
    const remainingBytes = this.#limit - this.#bytesWritten;
    if (result instanceof MuonError) {
      const response = errorResponse(
        id,
        { code: codeOf(result), error: result },
        remainingBytes < MAX_DETAILS ? LONGEST : MAX_DETAILS,
      );
      this.#bytesWritten += response.length;
      return response;
    }
    if (result.length <= remainingBytes) {
      this.#bytesWritten += result.length;
      return `{"jsonrpc":"2.0","id":${id},"result":${looseText(result) || "null"}}`;
    }
    const detail = `the call has run, but its output of ${result.length} bytes was left out: ` +
      `the outputs of a batch may have ${this.#limit} bytes together (limit maxMessage)`;
    const error = new MuonError("resource_exhausted", detail, { id: "muon.mucp", code: 413 });
    return errorResponse(id, { code: error.code, error });
  }
}

/** Returns the response to a request; `undefined` for a notification, once its handler has ended. */
async function respond(
  request: unknown,
  host: JsonRpcHost,
  writer: ResultWriter,
): Promise<string | undefined> {
  const { jsonrpc, method, params, id: requestId } = Object(request) as Readonly<Record<string, unknown>>;
  const id = toJsonText(requestId ?? null);
  const invalidRequest = (detail: string, responseId = "null") =>
    refusalResponse(host, { id: responseId, code: INVALID_REQUEST, why: detail });
  if (id === undefined || !/^["\dn-]/.test(id)) {
    return invalidRequest('"id" must be a string, a number or null');
  }
  if (jsonrpc !== "2.0") return invalidRequest('a request must be an object with "jsonrpc": "2.0"', id);
  if (typeof method !== "string" || method === "") {
    return invalidRequest('"method" must be a name, as "Greeter.Hello"', id);
  }
  if (params !== undefined && typeof params !== "object") {
    return invalidRequest('"params" must be an object or an array', id);
  }

  const inputs = Array.isArray(params) ? params : params === undefined || params === null ? [] : [params];
  const input = inputs.length === 0 ? "" : toJsonText(inputs[0]);
  let response: string;
  if (inputs.length > 1 || input === undefined) {
    const detail = input === undefined
      ? '"params" is nested too deep'
      : `a method has one input, and "params" has ${inputs.length}: give them names`;
    response = refusalResponse(host, { id, code: INVALID_PARAMS, why: detail });
  } else {
    response = await host.call(
      method,
      utf8(input),
      (result) => requestId === undefined ? "" : writer.write(id, result),
    );
  }
  return requestId === undefined ? undefined : response;
}

/** Returns a value as JSON; `undefined` if it is nested so deeply that the stack overflows. */
function toJsonText(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    return undefined;
  }
}

/**
 * Returns the JSON-RPC code for an error: the specification's code if there is one, otherwise the error's own code,
 * such as 404.
 */
function codeOf({ status, code }: MuonError): number {
  if (status === "unimplemented" && code === 404) return METHOD_NOT_FOUND;
  if (status === "invalid_argument") return INVALID_PARAMS;
  return status === "internal" ? INTERNAL_ERROR : code;
}

function refusalResponse(
  host: JsonRpcHost,
  { id, code, why: detail }: { readonly id: string; readonly code: number; readonly why: string },
): string {
  const error = new MuonError("invalid_argument", detail, { id: "muon.mucp", notProcessed: true });
  host.refused(error);
  return errorResponse(id, { code, error });
}

function errorResponse(
  id: string,
  { code, error }: { readonly code: number; readonly error: MuonError },
  maxLength: number = LONGEST,
): string {
  const message = JSON.stringify(error.detail.slice(0, maxLength) || error.status);
  return `{"jsonrpc":"2.0","id":${id},"error":{"code":${code},"message":${message},"data":${
    writeError(error, maxLength)
  }}}`;
}
