/**
 * Builds the method records of services whose registry, such as DNS, does not list methods. The methods come from
 * `Debug.Describe` of their nodes.
 *
 * @module
 */

import type { Description, EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { hasProtocol, isUnlisted } from "../../runtime/base/model/record/foreign_nodes.ts";
import {
  HTTP_BODY,
  HTTP_CROSS_SITE,
  HTTP_DOWNLOAD,
  HTTP_EVENTS,
  HTTP_STATUS,
  MESH_ONLY,
  UPLOAD_MAX_SIZE,
} from "../../runtime/base/model/http_route.ts";
import { GUARDS } from "../../runtime/base/model/guard_description.ts";
import { jsonHash, schemaHash } from "../../runtime/base/schema/description.ts";
import { VALUE_LEVELS, valueRecordOf } from "../../runtime/base/model/record/value_record.ts";
import { ENDLESS } from "../../runtime/base/model/endless.ts";
import { RESUME_BY } from "../../runtime/base/model/resume.ts";
import { IGNORES_TOKEN } from "../../runtime/server/guard.ts";

export { isUnlisted };

/** Explains why the methods of a service are unknown, for a record that lists no methods. */
export function unlistedReasonOf(record: ServiceRecord): string {
  return `the registry lists no methods of ${record.name}, and ${
    hasProtocol(record)
      ? "its nodes do not respond to Debug.Describe"
      : "does not know its protocol: add ?protocol=muon, grpc or connect to the registry's address"
  }`;
}

/**
 * Adds the methods that the nodes have described to a record that lists no methods. Any other record is returned
 * unchanged.
 */
export function withDescribedMethods<T extends ServiceRecord>(
  record: T,
  description: Description | null | undefined,
): T {
  if (!description || !isUnlisted(record)) return record;
  const endpoints = description.endpoints.filter((endpoint) => typeof endpoint?.name === "string").map(
    (endpoint) => {
      const method = endpoint.name.slice(endpoint.name.indexOf(".") + 1);
      return {
        name: endpoint.name,
        request: valueRecordOf(`${method}Request`, endpoint.input ?? {}, VALUE_LEVELS),
        response: valueRecordOf(`${method}Response`, endpoint.output ?? {}, VALUE_LEVELS),
        metadata: {
          ...metadataOf(endpoint),
          idempotent: String(endpoint.idempotent),
          ...endpoint.guards && { [GUARDS]: jsonHash(endpoint.guards) },
          schema: schemaHash(endpoint),
        },
      };
    },
  );
  return { ...record, endpoints };
}

/** Returns the registry metadata of an endpoint, which says how the endpoint is called. */
export function metadataOf(
  {
    member,
    kind = "unary",
    readOnly = false,
    meshOnly,
    ignoresToken,
    http,
    body,
    upload,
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
    ...upload && { [UPLOAD_MAX_SIZE]: upload.maxSize },
    ...download && { [HTTP_DOWNLOAD]: "true" },
    ...httpStatus && { [HTTP_STATUS]: String(httpStatus) },
    ...crossSite && { [HTTP_CROSS_SITE]: "true" },
    ...endless && { [ENDLESS]: "true" },
    ...serverSentEvents && { [HTTP_EVENTS]: "true" },
    ...resumeBy !== undefined && { [RESUME_BY]: resumeBy },
  };
}
