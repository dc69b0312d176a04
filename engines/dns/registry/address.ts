/**
 * Parses the address of the `dns` registry: a DNS name with a placeholder for the service, followed by options.
 *
 * @module
 */

import {
  hostAndPort,
  parseAddress,
  TEXT_VALUE,
  WHOLE_NUMBER_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import { FOREIGN_OPTIONS } from "../../../runtime/registry/driver.ts";

const USAGE =
  "_muon._tcp.{service}.example for SRV records, or {service}.example:PORT for A and AAAA records";
const ALLOWED_OPTIONS = {
  ...FOREIGN_OPTIONS,
  server: TEXT_VALUE,
  search: /^[\w.,-]*$/,
  services: TEXT_VALUE,
  interval: WHOLE_NUMBER_VALUE,
};
const PLACEHOLDER = /\{(service|dashed|namespace)\}/g;
const DNS_NAME = /^(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?$/;
const IP_ADDRESS = /^[\d.]+$|:/;
/** Shortest time between two lookups, in ms. */
const MIN_INTERVAL = 50;

/** A parsed address of the `dns` registry. */
export interface DnsAddress {
  /** The DNS name with its placeholders and port, for messages. */
  readonly pattern: string;
  /** The port of all nodes. If `undefined`, the ports come from SRV records. */
  readonly port: number | undefined;
  /** The DNS servers to query, each as `ip:port`. If empty, the machine's servers are used. */
  readonly servers: readonly string[];
  /** The services that the address lists; `undefined` if it has no `services` option. */
  readonly services: readonly string[] | undefined;
  /** Time between two lookups of a service that is watched, in ms. */
  readonly interval: number;
  /** All options. */
  readonly options: ReadonlyMap<string, string>;
  /** Returns the DNS name of a service; `undefined` if the service name does not make a valid DNS name. */
  nameOf(service: string): string | undefined;
}

/**
 * Reads an address.
 *
 * @throws {TypeError} If the address is invalid, if a namespace is set but the address has no `{namespace}`, or if the
 *   address has `{namespace}` but no namespace is set.
 */
export function parseDnsAddress(address: string, namespace: string | undefined): DnsAddress {
  const [, pattern = "", query = ""] = /^([^?]*)(.*)$/s.exec(address)!;
  const [, name = "", portDigits] = /^(.*?)(?::(\d{1,5}))?$/s.exec(pattern)!;
  const invalidAddressError = (reason: string) =>
    new TypeError(`Address of DNS must be ${USAGE}: current value is ${JSON.stringify(pattern)}. ${reason}`);
  const port = portDigits === undefined ? undefined : Number(portDigits);
  if (!/\{(service|dashed)\}/.test(name)) throw invalidAddressError("It has no {service}");
  if (!DNS_NAME.test(name.replace(PLACEHOLDER, "x")) || port === 0 || port! > 65_535) {
    throw invalidAddressError("It is no name of DNS");
  }
  if (name.includes("{namespace}") !== (namespace !== undefined)) {
    throw invalidAddressError(
      namespace === undefined
        ? "It has {namespace}, but --namespace is not set"
        : `It needs {namespace}, to keep the namespace "${namespace}" apart; --namespace= chooses none`,
    );
  }
  const format = { engine: "DNS", usage: USAGE, port: 53, schemes: {} };
  const { options } = parseAddress(`dns${query}`, { ...format, options: ALLOWED_OPTIONS });
  const interval = Number(options.get("interval") ?? 5_000);
  if (interval < MIN_INTERVAL) throw invalidAddressError(`Its interval must be at least ${MIN_INTERVAL} ms`);
  const server = options.get("server");
  const servers = server === undefined
    ? []
    : parseAddress(server, { ...format, usage: "?server=IP:PORT" }).servers;
  if (!servers.every(({ host }) => IP_ADDRESS.test(host))) {
    throw invalidAddressError("Its server must be an IP address");
  }
  return {
    pattern,
    port,
    servers: servers.map(hostAndPort),
    services: options.get("services")?.split(",").filter((service) => service !== ""),
    interval,
    options,
    nameOf(service) {
      const values: Record<string, string | undefined> = {
        service,
        dashed: service.replaceAll(".", "-"),
        namespace,
      };
      const filledName = name.replace(PLACEHOLDER, (_, placeholder: string) => values[placeholder]!);
      return DNS_NAME.test(filledName) && DNS_NAME.test(service) && !service.endsWith(".")
        ? filledName
        : undefined;
    },
  };
}
