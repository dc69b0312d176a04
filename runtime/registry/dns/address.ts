/**
 * The address of the `dns` registry: a name with a place for the service, and options.
 *
 * @module
 */

import { COUNT, hostAndPort, parseAddress, TEXT } from "../../engine_support/address.ts";
import { FOREIGN_OPTIONS } from "../foreign.ts";

const USAGE =
  "_muon._tcp.{service}.example for SRV records, or {service}.example:PORT for A and AAAA records";
const OPTIONS = { ...FOREIGN_OPTIONS, server: TEXT, search: /^[\w.,-]*$/, services: TEXT, interval: COUNT };
const PLACE = /\{(service|dashed|namespace)\}/g;
const NAME = /^(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?$/;
const IP = /^[\d.]+$|:/;
/** Shortest time between two lookups, in ms. */
const MIN_INTERVAL = 50;

/** What the address says. */
export interface DnsAddress {
  /** The name with its places and port, for messages. */
  readonly pattern: string;
  /** The port of all nodes; `undefined`: SRV records have it. */
  readonly port: number | undefined;
  /** The servers to ask, each `ip:port`; none: the machine's. */
  readonly servers: readonly string[];
  /** The services that are listed; `undefined`: there is no list. */
  readonly services: readonly string[] | undefined;
  /** Time between two lookups of a service that is watched, in ms. */
  readonly interval: number;
  /** All options. */
  readonly options: ReadonlyMap<string, string>;
  /** Returns the name of a service in DNS; `undefined` if it cannot have one. */
  nameOf(service: string): string | undefined;
}

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid, or has no place for the namespace that is set, or the other way round.
 */
export function parseDnsAddress(address: string, namespace: string | undefined): DnsAddress {
  const [, pattern = "", query = ""] = /^([^?]*)(.*)$/s.exec(address)!;
  const [, name = "", digits] = /^(.*?)(?::(\d{1,5}))?$/s.exec(pattern)!;
  const wrong = (why: string) =>
    new TypeError(`Address of DNS must be ${USAGE}: current value is ${JSON.stringify(pattern)}. ${why}`);
  const port = digits === undefined ? undefined : Number(digits);
  if (!/\{(service|dashed)\}/.test(name)) throw wrong("It has no {service}");
  if (!NAME.test(name.replace(PLACE, "x")) || port === 0 || port! > 65_535) {
    throw wrong("It is no name of DNS");
  }
  if (name.includes("{namespace}") !== (namespace !== undefined)) {
    throw wrong(
      namespace === undefined
        ? "It has {namespace}, but --namespace is not set"
        : `It needs {namespace}, to keep the namespace "${namespace}" apart; --namespace= chooses none`,
    );
  }
  const form = { engine: "DNS", usage: USAGE, port: 53, schemes: {} };
  const { options } = parseAddress(`dns${query}`, { ...form, options: OPTIONS });
  const interval = Number(options.get("interval") ?? 5_000);
  if (interval < MIN_INTERVAL) throw wrong(`Its interval must be at least ${MIN_INTERVAL} ms`);
  const server = options.get("server");
  const servers = server === undefined
    ? []
    : parseAddress(server, { ...form, usage: "?server=IP:PORT" }).servers;
  if (!servers.every(({ host }) => IP.test(host))) throw wrong("Its server must be an IP address");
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
      const filled = name.replace(PLACE, (_, place: string) => values[place]!);
      return NAME.test(filled) && NAME.test(service) && !service.endsWith(".") ? filled : undefined;
    },
  };
}
