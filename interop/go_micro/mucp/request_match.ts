/**
 * Recognizes the requests of Go Micro's clients. The mucp server itself is loaded only with the first such request.
 *
 * @module
 */

import type { RequestHead } from "../../../runtime/base/http/host.ts";
import {
  BSON_RPC_ALIAS,
  BSON_RPC_TYPE,
  BSON_TYPE,
  BYTES_TYPE,
  essence,
  JSON_RPC_TYPE,
  JSON_TYPE,
  PROTO_RPC_TYPE,
  PROTOBUF_TYPE,
} from "./content_types.ts";
import { ENDPOINT, METHOD, TIMEOUT, TOPIC } from "./headers.ts";

/**
 * Content types that the first generation of Go Micro's protocol uses. Later generations use them too, so they do not
 * identify a request by themselves.
 */
const AMBIGUOUS_CONTENT_TYPES: readonly string[] = [JSON_TYPE, PROTOBUF_TYPE, BYTES_TYPE, BSON_TYPE];
/** Content types whose body names the endpoint. */
const ENVELOPED_CONTENT_TYPES: readonly string[] = [
  JSON_RPC_TYPE,
  PROTO_RPC_TYPE,
  BSON_RPC_TYPE,
  BSON_RPC_ALIAS,
];
/** The headers that name an endpoint or a topic, with and without the prefix of earlier generations. */
const TARGET_HEADERS: readonly string[] = [ENDPOINT, METHOD, TOPIC].flatMap((name) => [name, `x-${name}`]);

/** Whether the protocol `mucp` serves a request. */
export function isServedByMucp(head: RequestHead): boolean {
  return isMucpRequest(head) || isPlainJsonPost(head);
}

/**
 * Whether a request is a plain JSON POST to `/`, so that only its body can show whether it is JSON-RPC. The program's
 * own routes get such a request first.
 */
export function isPlainJsonPost(head: RequestHead): boolean {
  return head.method === "POST" && head.path === "/" && essence(head.header("content-type")) === JSON_TYPE &&
    !isMucpRequest(head);
}

/**
 * Whether a Go Micro client sent the request. If headers name the endpoint, Go Micro ignores the HTTP method and path.
 * muon requires POST, which all clients use.
 */
export function isMucpRequest(head: RequestHead): boolean {
  if (head.method !== "POST") return false;
  for (const name of TARGET_HEADERS) if (head.header(name) !== null) return true;
  if (head.path !== "/") return false;
  const type = essence(head.header("content-type"));
  if (ENVELOPED_CONTENT_TYPES.includes(type)) return true;
  // Recognize a client of the first generation by the timeout header, which those clients always send.
  return AMBIGUOUS_CONTENT_TYPES.includes(type) && head.header(TIMEOUT) !== null;
}
