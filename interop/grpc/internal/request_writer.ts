/**
 * Creates the headers of gRPC requests.
 *
 * @module
 */

import { indexedField } from "../../../runtime/base/http/http2/fields.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { AUTHORITY } from "../../../runtime/base/model/record/foreign_nodes.ts";
import type { Node } from "../../../runtime/base/model/record/record.ts";
import { TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import type { HeaderField } from "../../../runtime/base/http/host.ts";
import { pathOf } from "../../../runtime/transport/http/paths.ts";
import type { OutboundCall } from "./outbound.ts";
import type { RequestHeader } from "../../../runtime/transport/transport.ts";
import { GRPC_ERROR_ID } from "../context.ts";
import {
  ACCEPT_GZIP,
  appendPairs,
  FIRST_MESSAGE_TIMEOUT,
  GZIP_ENCODING_FIELD,
  INPUT_STREAM,
  metadataRefusal,
  NAMESPACES_HEADER_NAME,
  USER_AGENT,
} from "./headers.ts";
import { formatContentType, formatTimeout, metadataFields } from "../../../runtime/transport/driver.ts";

const POST_METHOD_FIELD = indexedField(":method", "POST");
const TE_TRAILERS = indexedField("te", "trailers");
/**
 * Maximum number of endpoints whose headers are cached. The limit is needed because a gateway may be asked for any
 * name.
 */
const MAX_ENDPOINTS = 1_024;

/** The header fields that all calls of one endpoint share. */
interface HeaderTemplate {
  readonly service: string;
  readonly contentType: string;
  readonly kind: RequestHeader["kind"];
  readonly fields: readonly HeaderField[];
  /**
   * The timeout of the last call, in ms. `timeoutField` caches its header once two consecutive calls have had that
   * timeout.
   */
  timeout: number;
  timeoutField: HeaderField | undefined;
}

/**
 * Creates the request headers of one connection. It reuses the objects of repeated fields, so that header compression
 * sends each of them as one byte.
 */
export class RequestWriter {
  readonly #originFields: readonly HeaderField[];
  readonly #maxMetadata: number;
  #namespacesField: HeaderField | undefined;
  readonly #templatesByEndpoint = new Map<string, HeaderTemplate>();

  constructor({ address, metadata }: Node, maxMetadata: number) {
    const scheme = metadata.secure === "true" ? "https" : "http";
    const authority = metadata[AUTHORITY] ?? address;
    this.#originFields = [
      POST_METHOD_FIELD,
      indexedField(":scheme", scheme),
      indexedField(":authority", authority),
    ];
    this.#maxMetadata = maxMetadata;
  }

  /**
   * Returns the headers of a call.
   *
   * @param timeout Time until the call's deadline, in ms; 0 if it has none.
   * @throws {MuonError} If gRPC cannot carry the call's metadata or content type.
   */
  fields(
    { head, hasInputStream, ownTrace }: OutboundCall,
    timeout: number,
    traceSeed: HeaderField | undefined,
  ): readonly HeaderField[] {
    const template = this.#templateFor(head);
    const fields = template.fields.slice();
    if (timeout > 0) {
      const isTotalTimeout = head.totalTimeout === true;
      fields.push(
        isTotalTimeout
          ? { name: "grpc-timeout", value: formatTimeout(timeout) }
          : timeoutField(template, timeout),
      );
    }
    if (head.namespaces !== undefined) {
      if (this.#namespacesField?.value !== head.namespaces) {
        this.#namespacesField = indexedField(NAMESPACES_HEADER_NAME, head.namespaces);
      }
      fields.push(this.#namespacesField);
    }
    if (hasInputStream) fields.push(INPUT_STREAM);
    if (head.compression === "gzip") fields.push(GZIP_ENCODING_FIELD);
    if (ownTrace !== undefined) fields.push({ name: TRACEPARENT, value: ownTrace });
    else if (traceSeed !== undefined) fields.push(traceSeed);
    const { bare } = head.metadata;
    if (bare.size === 0) return fields;
    const refusal = metadataRefusal(bare, this.#maxMetadata, "request");
    if (refusal !== undefined) throw refusal;
    return appendPairs(fields, metadataFields(bare));
  }

  #templateFor(head: RequestHeader): HeaderTemplate {
    const { service, endpoint, contentType, kind } = head;
    const cachedTemplate = this.#templatesByEndpoint.get(endpoint);
    if (
      cachedTemplate?.service === service && cachedTemplate.contentType === contentType &&
      cachedTemplate.kind === kind
    ) {
      return cachedTemplate;
    }
    // Remove the suffix `+proto`, because some servers accept protobuf only as the default `application/grpc`.
    const type = formatContentType(contentType)?.replace(/\+proto$/, "");
    if (type === undefined) {
      const detail =
        `gRPC carries only content types that begin with application/: current value is "${contentType}"`;
      throw new MuonError("invalid_argument", detail, { id: GRPC_ERROR_ID, notProcessed: true });
    }
    const path = head.package === "" ? `/${endpoint.replace(".", "/")}` : pathOf(head);
    const endpointFields = [indexedField(":path", path), indexedField("content-type", type)];
    const fields = [...this.#originFields, ...endpointFields, TE_TRAILERS, USER_AGENT, ACCEPT_GZIP];
    const template: HeaderTemplate = {
      service,
      contentType,
      kind,
      fields,
      timeout: 0,
      timeoutField: undefined,
    };
    if (this.#templatesByEndpoint.size >= MAX_ENDPOINTS) this.#templatesByEndpoint.clear();
    this.#templatesByEndpoint.set(endpoint, template);
    return template;
  }
}

/**
 * Returns the timeout header of a call. If the response is a stream, it uses muon's own header, because muon's timeout
 * limits only the wait for the first message, while `grpc-timeout` would end the whole stream.
 */
function timeoutField(template: HeaderTemplate, timeout: number): HeaderField {
  const name = template.kind === "server" || template.kind === "bidi"
    ? FIRST_MESSAGE_TIMEOUT
    : "grpc-timeout";
  if (timeout === template.timeout) {
    return template.timeoutField ??= indexedField(name, formatTimeout(timeout));
  }
  template.timeout = timeout;
  template.timeoutField = undefined;
  return { name, value: formatTimeout(timeout) };
}
