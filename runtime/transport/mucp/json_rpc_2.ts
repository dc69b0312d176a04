/**
 * Serves {@link https://www.jsonrpc.org/specification | JSON-RPC 2.0}. It has the content types of version 1.0, and its
 * requests have the member `jsonrpc`.
 *
 * @module
 */

import { messageOf, MuonError } from "../../model/errors.ts";
import { EMPTY, looseText, text, utf8, withoutBom } from "../../util/bytes.ts";
import { readRawJson } from "../../util/json.ts";
import { MAX_DETAILS } from "../http/errors.ts";
import { LONGEST, writeError } from "./errors.ts";

/** Most requests in a batch. They run at the same time. */
export const MAX_BATCH = 100;

const PARSE_ERROR = -32700;
const INVALID_REQUEST = -32600;
const METHOD_NOT_FOUND = -32601;
const INVALID_PARAMS = -32602;
const INTERNAL_ERROR = -32603;

/** What {@link serveJsonRpc2} needs from its server. */
export interface JsonRpcHost {
  /** Whether a client of Go Micro sent the body. Those send no batches, so a bare list, or no JSON, is a wrong call of 1.0. */
  readonly fromGoMicro: boolean;
  /** Whether an object without `"jsonrpc": "2.0"` is a call of version 1.0. */
  readonly takesVersion1: boolean;
  /** Most bytes of the outputs and errors of a batch together. */
  readonly maxMessage: number;
  /**
   * Runs a call, and returns what `write` makes of its output or its error. It calls `write` as soon as the handler
   * responds, so that an output which is not sent takes no memory while the rest of a batch runs.
   */
  call(
    endpoint: string,
    input: Uint8Array,
    write: (result: Uint8Array | MuonError) => string,
  ): Promise<string>;
  /** Told of a request that no handler gets. */
  refused(error: MuonError): void;
}

/**
 * Runs a request or a batch, and returns the response: no bytes if there are only notifications. Returns `undefined` at
 * once if the body is not of version 2.0.
 */
export function serveJsonRpc2(body: Uint8Array, host: JsonRpcHost): Promise<Uint8Array> | undefined {
  if (host.fromGoMicro && !looseText(body).includes('"jsonrpc"')) return undefined;
  const refuse = (code: number, why: string) =>
    Promise.resolve(utf8(refusal(host, { id: "null", code, why })));
  let json: string;
  let parsed: unknown;
  try {
    json = text(withoutBom(body));
    parsed = readRawJson(json);
  } catch (error) {
    return refuse(PARSE_ERROR, `cannot read JSON: ${messageOf(error)}`);
  }
  if (!Array.isArray(parsed)) {
    const { jsonrpc } = Object(parsed);
    const isVersion1 = /^\s*\{/.test(json) && (jsonrpc === undefined || jsonrpc === "1.0");
    if (isVersion1 && host.takesVersion1) return undefined;
    return respond(parsed, host, new ResultWriter(Infinity)).then((response) => utf8(response ?? ""));
  }
  if (parsed.length === 0 || parsed.length > MAX_BATCH) {
    return refuse(INVALID_REQUEST, `a batch must have 1 to ${MAX_BATCH} requests, and has ${parsed.length}`);
  }
  const writer = new ResultWriter(host.maxMessage);
  return Promise.all(parsed.map((request) => respond(request, host, writer))).then((all) => {
    const responses = all.filter((response) => response !== undefined);
    return responses.length === 0 ? EMPTY : utf8(`[${responses.join(",")}]`);
  });
}

/** Returns the response to a body that could not be read. */
export function unreadableBody(error: MuonError): Uint8Array {
  return utf8(failure("null", { code: INVALID_REQUEST, error }));
}

/** Writes the results of calls, within a limit for their sum. */
class ResultWriter {
  readonly #limit: number;
  #written = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Returns the response for a result. Beyond the limit, an output becomes an error, and an error becomes short. */
  write(id: string, result: Uint8Array | MuonError): string {
    const room = this.#limit - this.#written;
    if (result instanceof MuonError) {
      const response = failure(
        id,
        { code: codeOf(result), error: result },
        room < MAX_DETAILS ? LONGEST : MAX_DETAILS,
      );
      this.#written += response.length;
      return response;
    }
    if (result.length <= room) {
      this.#written += result.length;
      return `{"jsonrpc":"2.0","id":${id},"result":${looseText(result) || "null"}}`;
    }
    const detail = `the call has run, but its output of ${result.length} bytes was left out: ` +
      `the outputs of a batch may have ${this.#limit} bytes together (limit maxMessage)`;
    const error = new MuonError("resource_exhausted", detail, { id: "muon.mucp", code: 413 });
    return failure(id, { code: error.code, error });
  }
}

/** Returns the response to a request; `undefined` for a notification, once its handler has ended. */
async function respond(
  request: unknown,
  host: JsonRpcHost,
  writer: ResultWriter,
): Promise<string | undefined> {
  const { jsonrpc, method, params, id: given } = Object(request) as Readonly<Record<string, unknown>>;
  const id = written(given ?? null);
  const invalid = (why: string, to = "null") => refusal(host, { id: to, code: INVALID_REQUEST, why });
  if (id === undefined || !/^["\dn-]/.test(id)) return invalid('"id" must be a string, a number or null');
  if (jsonrpc !== "2.0") return invalid('a request must be an object with "jsonrpc": "2.0"', id);
  if (typeof method !== "string" || method === "") {
    return invalid('"method" must be a name, as "Greeter.Hello"', id);
  }
  if (params !== undefined && typeof params !== "object") {
    return invalid('"params" must be an object or an array', id);
  }

  const inputs = Array.isArray(params) ? params : params === undefined || params === null ? [] : [params];
  const input = inputs.length === 0 ? "" : written(inputs[0]);
  let response: string;
  if (inputs.length > 1 || input === undefined) {
    const why = input === undefined
      ? '"params" is nested too deep'
      : `a method has one input, and "params" has ${inputs.length}: give them names`;
    response = refusal(host, { id, code: INVALID_PARAMS, why });
  } else {
    response = await host.call(
      method,
      utf8(input),
      (result) => given === undefined ? "" : writer.write(id, result),
    );
  }
  return given === undefined ? undefined : response;
}

/** Returns a value as JSON; `undefined` if it is too deep for the stack. */
function written(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    return undefined;
  }
}

/** The specification's code where it has one, otherwise the error's own, such as 404. */
function codeOf({ status, code }: MuonError): number {
  if (status === "unimplemented" && code === 404) return METHOD_NOT_FOUND;
  if (status === "invalid_argument") return INVALID_PARAMS;
  return status === "internal" ? INTERNAL_ERROR : code;
}

function refusal(
  host: JsonRpcHost,
  { id, code, why }: { readonly id: string; readonly code: number; readonly why: string },
): string {
  const error = new MuonError("invalid_argument", why, { id: "muon.mucp", notProcessed: true });
  host.refused(error);
  return failure(id, { code, error });
}

function failure(
  id: string,
  { code, error }: { readonly code: number; readonly error: MuonError },
  longest: number = LONGEST,
): string {
  const message = JSON.stringify(error.detail.slice(0, longest) || error.status);
  return `{"jsonrpc":"2.0","id":${id},"error":{"code":${code},"message":${message},"data":${
    writeError(error, longest)
  }}}`;
}
