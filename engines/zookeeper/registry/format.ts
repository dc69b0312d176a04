/**
 * Records in ZooKeeper. As in Go Micro, `/micro-registry/SERVICE/NODE` holds the service with that one node, as JSON.
 * Apache Curator, which Spring Cloud uses, has the same layout under another path, with JSON of its own.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { isObject, type ServiceRecord } from "../../../runtime/model/record/record.ts";
import { foreignRecord } from "../../../runtime/registry/foreign.ts";
import { hashOf } from "../../../runtime/registry/stored/format.ts";

/** Returns the path of a service below a root. Services may share it. */
export function pathOfService(root: string, service: string): string {
  return `${root}/${segmentOf(service)}`;
}

/** Returns the paths that a node may have: Go Micro's, and one for a node that also serves another version. */
export function pathsOfNode(
  root: string,
  { name, version, nodes }: ServiceRecord,
): readonly [string, string] {
  const { id } = nodes[0]!;
  const usual = `${pathOfService(root, name)}/${segmentOf(id)}`;
  return [usual, `${usual}@${hashOf(name, version, id)}`];
}

/**
 * Reads a `ServiceInstance` of Curator. Returns no record for one that is disabled.
 *
 * @param options Those of the registry's address.
 * @throws {TypeError | SyntaxError} If it is none.
 */
export function parseCurator(json: string, options: ReadonlyMap<string, string>): ServiceRecord[] {
  const { name, id, address: host, port, sslPort, payload, enabled } = Object(JSON.parse(json));
  if (
    ![name, id, host].every((text) => typeof text === "string" && text !== "") || !((port ?? sslPort) > 0)
  ) {
    throw new TypeError("it lacks a name, an id, an address or a port");
  }
  const labels = Object.entries(isObject(payload?.metadata) ? payload.metadata : {})
    .filter((entry): entry is [string, string] => typeof entry[1] === "string");
  const { version, ...metadata } = Object.fromEntries(labels);
  if (enabled === false || (metadata.instance_status ?? "UP") !== "UP") return [];
  if (sslPort > 0) metadata.secure = "true";
  const address = hostAndPort({ host, port: sslPort > 0 ? sslPort : port });
  return [
    foreignRecord({ service: name, version, id, address, metadata, hints: [metadata.protocol] }, options),
  ];
}

/** Go Micro writes `-` for a slash. ZooKeeper refuses control characters, `.` and `..`. */
function segmentOf(text: string): string {
  return text.replaceAll("/", "-").replace(/[^ -~\u00a0-\ud7ff]|^\.\.?$|^$/g, "_");
}
