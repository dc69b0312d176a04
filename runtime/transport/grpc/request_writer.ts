/**
 * Creates the headers of gRPC requests.
 *
 * @module
 */

import { indexedField } from "../../http2/fields.ts";
import { MuonError } from "../../model/errors.ts";
import { AUTHORITY } from "../../model/record/foreign_nodes.ts";
import type { Node } from "../../model/record/record.ts";
import { TRACEPARENT } from "../../model/trace.ts";
import type { HeaderField } from "../../system/host.ts";
import { pathOf } from "../http/paths.ts";
import type { OutboundCall } from "./outbound.ts";
import type { RequestHeader } from "../transport.ts";
import { ID } from "./context.ts";
import {
  ACCEPT_GZIP,
  appendPairs,
  FIRST_MESSAGE_TIMEOUT,
  GZIP,
  INPUT_STREAM,
  metadataRefusal,
  NAMESPACES,
  USER_AGENT,
} from "./headers.ts";
import { formatContentType, formatTimeout, metadataFields } from "./wire.ts";

const POST = indexedField(":method", "POST");
const TRAILERS = indexedField("te", "trailers");
/** Most endpoints in the cache. A gateway may be asked for any name. */
const MAX_ENDPOINTS = 1_024;

/** The fields that calls of one endpoint share. */
interface Template {
  readonly service: string;
  readonly contentType: string;
  readonly kind: RequestHeader["kind"];
  readonly fields: readonly HeaderField[];
  /** The last timeout in ms, and its field once two calls in a row had it. */
  timeout: number;
  timeoutField: HeaderField | undefined;
}

/** Creates the request headers of one connection. Repeated fields are the same objects, and take one byte each. */
export class RequestWriter {
  readonly #origin: readonly HeaderField[];
  readonly #maxMetadata: number;
  #namespaces: HeaderField | undefined;
  readonly #templates = new Map<string, Template>();

  constructor({ address, metadata }: Node, maxMetadata: number) {
    const scheme = metadata.secure === "true" ? "https" : "http";
    const authority = metadata[AUTHORITY] ?? address;
    this.#origin = [POST, indexedField(":scheme", scheme), indexedField(":authority", authority)];
    this.#maxMetadata = maxMetadata;
  }

  /**
   * Returns the headers of a call.
   *
   * @param timeout Time that is left, in ms; 0: no limit.
   * @throws {MuonError} If gRPC cannot carry its metadata or content type.
   */
  fields(
    { head, hasInputStream, ownTrace }: OutboundCall,
    timeout: number,
    traceSeed: HeaderField | undefined,
  ): readonly HeaderField[] {
    const template = this.#template(head);
    const fields = template.fields.slice();
    if (timeout > 0) {
      const total = head.totalTimeout === true;
      fields.push(
        total ? { name: "grpc-timeout", value: formatTimeout(timeout) } : timeoutField(template, timeout),
      );
    }
    if (head.namespaces !== undefined) {
      if (this.#namespaces?.value !== head.namespaces) {
        this.#namespaces = indexedField(NAMESPACES, head.namespaces);
      }
      fields.push(this.#namespaces);
    }
    if (hasInputStream) fields.push(INPUT_STREAM);
    if (head.compression === "gzip") fields.push(GZIP);
    if (ownTrace !== undefined) fields.push({ name: TRACEPARENT, value: ownTrace });
    else if (traceSeed !== undefined) fields.push(traceSeed);
    const { bare } = head.metadata;
    if (bare.size === 0) return fields;
    const refusal = metadataRefusal(bare, this.#maxMetadata, "request");
    if (refusal !== undefined) throw refusal;
    return appendPairs(fields, metadataFields(bare));
  }

  #template(head: RequestHeader): Template {
    const { service, endpoint, contentType, kind } = head;
    const known = this.#templates.get(endpoint);
    if (known?.service === service && known.contentType === contentType && known.kind === kind) return known;
    // Some servers know protobuf only as the default, without its suffix.
    const type = formatContentType(contentType)?.replace(/\+proto$/, "");
    if (type === undefined) {
      const detail =
        `gRPC carries only content types that begin with application/: current value is "${contentType}"`;
      throw new MuonError("invalid_argument", detail, { id: ID, notProcessed: true });
    }
    const path = head.package === "" ? `/${endpoint.replace(".", "/")}` : pathOf(head);
    const own = [indexedField(":path", path), indexedField("content-type", type)];
    const fields = [...this.#origin, ...own, TRAILERS, USER_AGENT, ACCEPT_GZIP];
    const template: Template = { service, contentType, kind, fields, timeout: 0, timeoutField: undefined };
    if (this.#templates.size >= MAX_ENDPOINTS) this.#templates.clear();
    this.#templates.set(endpoint, template);
    return template;
  }
}

/** `grpc-timeout` would end a stream of responses, for which muon's timeout limits only the first message. */
function timeoutField(template: Template, timeout: number): HeaderField {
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
