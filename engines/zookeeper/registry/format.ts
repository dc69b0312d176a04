/**
 * How records are stored in ZooKeeper. As in Go Micro, `/micro-registry/SERVICE/NODE` holds the service with that one
 * node, as JSON. Apache Curator, which Spring Cloud uses, has the same layout under another path, but its own JSON
 * format.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { isObject, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { foreignRecord, hashOf } from "../../../runtime/registry/driver.ts";

/**
 * Returns the path of a service below a root. Different services may get the same path, because special characters are
 * replaced.
 */
export function pathOfService(root: string, service: string): string {
  return `${root}/${pathSegmentOf(service)}`;
}

/**
 * Returns the two paths that a node may have: Go Micro's path, and a path with a hash for a node that also serves
 * another version.
 */
export function pathsOfNode(
  root: string,
  { name, version, nodes }: ServiceRecord,
): readonly [string, string] {
  const { id } = nodes[0]!;
  const plainPath = `${pathOfService(root, name)}/${pathSegmentOf(id)}`;
  return [plainPath, `${plainPath}@${hashOf(name, version, id)}`];
}

/**
 * Parses a `ServiceInstance` of Curator. Returns no record for an instance that is disabled.
 *
 * @param options The query options of the registry's address.
 * @throws {TypeError | SyntaxError} If the JSON is not a valid `ServiceInstance`.
 */
export function parseCurator(json: string, options: ReadonlyMap<string, string>): ServiceRecord[] {
  const { name, id, address: host, port, sslPort, payload, enabled } = Object(JSON.parse(json));
  if (
    ![name, id, host].every((text) => typeof text === "string" && text !== "") || !((port ?? sslPort) > 0)
  ) {
    throw new TypeError("it lacks a name, an id, an address or a port");
  }
  const metadataEntries = Object.entries(isObject(payload?.metadata) ? payload.metadata : {})
    .filter((entry): entry is [string, string] => typeof entry[1] === "string");
  const { version, ...metadata } = Object.fromEntries(metadataEntries);
  if (enabled === false || (metadata.instance_status ?? "UP") !== "UP") return [];
  if (sslPort > 0) metadata.secure = "true";
  const address = hostAndPort({ host, port: sslPort > 0 ? sslPort : port });
  return [
    foreignRecord({ service: name, version, id, address, metadata, hints: [metadata.protocol] }, options),
  ];
}

/**
 * Converts a name to a valid path segment. A slash becomes `-`, as in Go Micro. Control characters and the names `.`
 * and `..`, which ZooKeeper refuses, become `_`.
 */
function pathSegmentOf(text: string): string {
  return text.replaceAll("/", "-").replace(/[^ -~\u00a0-\ud7ff]|^\.\.?$|^$/g, "_");
}
