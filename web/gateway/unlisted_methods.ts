/**
 * The methods of services whose registry does not know them, as DNS. Their nodes are asked for `Debug.Describe`.
 *
 * @module
 */

import type { Description, EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { EDITION } from "../../runtime/model/edition.ts";
import { hasProtocol, isUnlisted } from "../../runtime/model/record/foreign_nodes.ts";
import {
  HTTP_BODY,
  HTTP_CROSS_SITE,
  HTTP_DOWNLOAD,
  HTTP_EVENTS,
  HTTP_STATUS,
} from "../../runtime/model/http_route.ts";
import { GUARDS } from "../../runtime/model/guard_description.ts";
import { jsonHash, schemaHash } from "../../runtime/model/schema/description.ts";
import { VALUE_LEVELS, valueRecordOf } from "../../runtime/model/record/value_record.ts";
import { ENDLESS } from "../../runtime/model/endless.ts";
import { RESUME_BY } from "../../runtime/model/resume.ts";
import { MESH_ONLY } from "../../runtime/model/workflow.ts";
import { IGNORES_TOKEN } from "../../runtime/model/authorization.ts";

export { isUnlisted };

/** Says why the methods of such a record stay unknown. */
export function whyUnlisted(record: ServiceRecord): string {
  return `the registry lists no methods of ${record.name}, and ${
    hasProtocol(record)
      ? "its nodes do not respond to Debug.Describe"
      : "does not know its protocol: add ?protocol=muon, grpc or connect to the registry's address"
  }`;
}

/** Returns such a record with the methods that its nodes have described, and any other as it is. */
export function withMethods<T extends ServiceRecord>(
  record: T,
  description: Description | null | undefined,
): T {
  if (!description || !isUnlisted(record)) return record;
  const edition = typeof description.edition === "number" && { [EDITION]: String(description.edition) };
  const endpoints = description.endpoints.filter((one) => typeof one?.name === "string").map((one) => {
    const method = one.name.slice(one.name.indexOf(".") + 1);
    return {
      name: one.name,
      request: valueRecordOf(`${method}Request`, one.input ?? {}, VALUE_LEVELS),
      response: valueRecordOf(`${method}Response`, one.output ?? {}, VALUE_LEVELS),
      metadata: {
        ...metadataOf(one),
        ...edition,
        idempotent: String(one.idempotent),
        ...one.guards && { [GUARDS]: jsonHash(one.guards) },
        schema: schemaHash(one),
      },
    };
  });
  return { ...record, endpoints };
}

/** Returns what the record of an endpoint says about how it is called. */
export function metadataOf(
  {
    member,
    kind = "unary",
    readOnly = false,
    meshOnly,
    ignoresToken,
    http,
    body,
    download,
    httpStatus,
    crossSite,
    endless,
    serverSentEvents,
    resumeBy,
  }: EndpointDescription,
): EndpointRecord["metadata"] {
  return {
    member,
    kind,
    stream: String(kind !== "unary"),
    readOnly: String(readOnly),
    ...meshOnly && { [MESH_ONLY]: "true" },
    ...ignoresToken && { [IGNORES_TOKEN]: "true" },
    ...http !== undefined && { http },
    ...body !== undefined && { [HTTP_BODY]: body },
    ...download && { [HTTP_DOWNLOAD]: "true" },
    ...httpStatus && { [HTTP_STATUS]: String(httpStatus) },
    ...crossSite && { [HTTP_CROSS_SITE]: "true" },
    ...endless && { [ENDLESS]: "true" },
    ...serverSentEvents && { [HTTP_EVENTS]: "true" },
    ...resumeBy !== undefined && { [RESUME_BY]: resumeBy },
  };
}
