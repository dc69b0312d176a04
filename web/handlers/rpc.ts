/**
 * Go Micro's `POST /rpc`: the body names the service and the method.
 *
 * @module
 */

import { MuonError } from "../../mod.ts";
import { LIMITS, type Limits } from "../../runtime/base/model/policy.ts";
import { formFields, isJsonContentType, type RequestBody } from "../rest/body.ts";
import { fieldTextOf } from "../rest/field_value.ts";
import { readUrlEncodedFields } from "../rest/fields.ts";
import { JSON_CODEC } from "../rest/json.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { looseText } from "../../runtime/base/util/bytes.ts";
import { serviceUnavailableError } from "../routing/missing_services.ts";
import { type GatewayHandler, type Unrouted, withPaths } from "../routing/handler.ts";

/** Serves `/rpc` with `{"service","method","request"}`, or with a form or a query of the same fields. */
export const rpc: GatewayHandler = withPaths(["POST /rpc"], async (unrouted) => {
  const { request, path, routes, absences, limits, query, body, call } = unrouted;
  if (path !== "/rpc" || request.method !== "POST") return undefined;
  const { service, endpoint, input, address } = rpcOf(await body(), { query: query(), limits });
  if (address !== undefined) throw invalidArgument("address is not taken here: the gateway picks the node");
  const exposedMethod = routes.find(service, endpoint);
  if (exposedMethod === undefined) {
    if (absences?.awaited.has(service)) throw serviceUnavailableError(service);
    throw new MuonError("not_found", `${service} ${endpoint} is not exposed, or is not there`, {
      id: "muon.api",
    });
  }
  return await call(exposedMethod, input);
});

/** The call that a request to `/rpc` describes. */
export interface RpcRequest {
  /** Name of the service. */
  readonly service: string;
  /** Name of the method or the endpoint. */
  readonly endpoint: string;
  /** The input. */
  readonly input?: unknown;
  /** Address of the node to call. */
  readonly address?: string | undefined;
}

/**
 * Reads the body of `POST /rpc`.
 *
 * @throws {MuonError} `invalid_argument` if a field is invalid or missing.
 */
export async function readRpc(request: BareRequest): Promise<RpcRequest> {
  const bytes = await readBody(request, { limit: LIMITS.maxMessage, what: "input", id: "muon.api" });
  return rpcOf({ bytes, contentType: request.headers.get("content-type") }, { query: [], limits: LIMITS });
}

function rpcOf(
  body: RequestBody,
  { query, limits }: { readonly query: ReturnType<Unrouted["query"]>; readonly limits: Required<Limits> },
): RpcRequest {
  const fields = { ...Object.fromEntries(query), ...fieldsOf(body, limits) };
  const { service, method, endpoint = method, address = "", request: requestField } = fields;
  if (typeof service !== "string" || service === "") {
    throw invalidArgument("invalid service: name it as service");
  }
  if (typeof endpoint !== "string" || endpoint === "") {
    throw invalidArgument("invalid method: name it as method");
  }
  if (typeof address !== "string") throw invalidArgument("invalid address: write host:port");
  const input = (typeof requestField === "string" ? parseJson(requestField) : requestField) ?? {};
  return { service, endpoint, input, address: address || undefined };
}

function fieldsOf(body: RequestBody, limits: Required<Limits>): Readonly<Record<string, unknown>> {
  const { bytes, contentType } = body;
  const isText = !isJsonContentType(contentType) && !/^\s*\{/.test(looseText(bytes.subarray(0, 64)));
  const form = formFields(body, limits) ??
    (isText || bytes.length === 0 ? readUrlEncodedFields(bytes, limits) : undefined);
  if (form !== undefined) {
    return Object.fromEntries(form.map(([name, value]) => [name, fieldTextOf(value, name)]));
  }
  const value = parseJson(bytes);
  if (typeof value !== "object" || value === null) throw invalidArgument("the body must be a JSON object");
  return value as Readonly<Record<string, unknown>>;
}

function parseJson(text: string | Uint8Array): unknown {
  try {
    return JSON_CODEC.decode(typeof text === "string" ? new TextEncoder().encode(text) : text);
  } catch {
    throw invalidArgument("the request is not JSON");
  }
}

function invalidArgument(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: "muon.api" });
}
