/**
 * JSON-RPC 1.0, the envelope for JSON calls in Go Micro's first generation (2016 to 2018). The body names the method.
 * Source: go-micro v5 `codec/jsonrpc`.
 *
 * @module
 */

import { documentText, EMPTY, looseText, utf8 } from "../../../runtime/base/util/bytes.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { readRawJson } from "../../../runtime/base/util/json.ts";
import { JSON_RPC_TYPE, JSON_TYPE } from "./content_types.ts";
import type { RpcEnvelope } from "./envelope.ts";

/**
 * Calls look like `{"method":"Greeter.Hello","params":[{…}],"id":3}`, responses like
 * `{"id":3,"result":{…},"error":null}`.
 * The response repeats the id as it came: the first generation sends a number, later ones a string.
 */
export const JSON_RPC: RpcEnvelope = {
  contentType: JSON_RPC_TYPE,
  payload: JSON_TYPE,

  readCall(body) {
    let parsed: { method?: unknown; params?: unknown; id?: unknown } | null;
    let input: string | undefined;
    try {
      parsed = readRawJson(documentText(body)) as typeof parsed;
      const params = parsed?.params;
      // Some callers of this version have named parameters, too.
      input = JSON.stringify(Array.isArray(params) ? params[0] : params ?? undefined);
    } catch (cause) {
      throw unreadableCall(cause);
    }
    const method = parsed?.method;
    if (typeof method !== "string" || method === "") {
      throw unreadableCall(new TypeError('"method" is not a string'));
    }
    return {
      endpoint: method,
      id: JSON.stringify(parsed?.id ?? null),
      input: input === undefined ? EMPTY : utf8(input),
    };
  },

  writeResult: ({ id }, output) => utf8(`{"id":${id},"result":${looseText(output)},"error":null}\n`),

  writeFailure: (call, error) =>
    utf8(`{"id":${call?.id ?? "null"},"result":null,"error":${JSON.stringify(error)}}\n`),

  // Go Micro's servers panic if a call has no parameter.
  writeCall: ({ endpoint, id, input }) =>
    utf8(
      `{"method":${JSON.stringify(endpoint)},"params":[${
        input.length === 0 ? "{}" : looseText(input)
      }],"id":${id}}\n`,
    ),

  readAnswer(body) {
    let parsed: { result?: unknown; error?: unknown } | null;
    let output: string;
    try {
      parsed = readRawJson(documentText(body)) as typeof parsed;
      output = JSON.stringify(parsed?.result ?? null);
    } catch (cause) {
      throw unreadableAnswer(cause);
    }
    if (typeof parsed !== "object" || parsed === null) {
      throw unreadableAnswer(new TypeError("it is not an object"));
    }
    const { error = null } = parsed;
    if (error === null) return { output: utf8(output), error: undefined };
    if (typeof error !== "string") throw unreadableAnswer(new TypeError('"error" is no string'));
    return { output: EMPTY, error: error || "unspecified error" };
  },
};

function unreadableCall(cause: unknown): MuonError {
  return new MuonError(
    "invalid_argument",
    `cannot read the call: ${messageOf(cause)}; without Micro-Endpoint the body must be JSON-RPC 1.0, as ` +
      `{"method":"Greeter.Hello","params":[{}],"id":1}`,
    { id: "muon.mucp", notProcessed: true, cause },
  );
}

function unreadableAnswer(cause: unknown): MuonError {
  return new MuonError(
    "internal",
    `cannot read the response as JSON-RPC 1.0, the format of Go Micro nodes whose record names no protocol: ${
      messageOf(cause)
    }`,
    { id: "muon.mucp", cause },
  );
}
