/**
 * Parses and checks addresses of the form `host:port`.
 *
 * @module
 */

import type { Platform } from "./platform.ts";
import { MuonError } from "../model/errors.ts";
import type { Node } from "../model/record/record.ts";

const HOST_PORT = /^(?:[A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.%]+\]):\d{1,5}$/;

/**
 * Whether a text is a host name or IP address with a port. Anybody on the network may have sent a record: a path, a
 * query or a user name in its address would end up in a URL.
 *
 * @example
 * ```ts
 * isHostPort("[::1]:8080"); // true
 * isHostPort("10.0.0.1:80/admin?"); // false
 * ```
 */
export function isHostPort(address: string): boolean {
  return HOST_PORT.test(address);
}

/** Whether a text is a host name or IP address, with or without a port. */
export function isAuthority(text: string): boolean {
  return (isHostPort(text) || isHostPort(`${text}:1`)) && URL.canParse(`http://${text}`);
}

/**
 * Returns a node's address for use in a URL.
 *
 * @throws {MuonError} `unavailable` and `notProcessed`, if the address is not `host:port`.
 */
export function authorityOf(node: Node): string {
  if (isHostPort(node.address)) return node.address;
  throw new MuonError("unavailable", `The node's address is no host:port: ${JSON.stringify(node.address)}`, {
    id: "muon.client",
    notProcessed: true,
    where: { node: node.id, address: node.address },
  });
}

/** The parts of `host:port`. */
export interface HostPort {
  /** Name or address; IPv6 without its brackets. */
  readonly hostname: string;
  /** Port; 0 lets the system choose. */
  readonly port: number;
}

/** Loopback, where a service listens by default. */
export const LOOPBACK = "127.0.0.1";

/**
 * Parses `host:port`. `:8080` is a port on loopback; without a port, the system chooses one. A number alone is refused,
 * because it could mean a port on loopback or on all addresses.
 *
 * @param address `host:port`, `host`, `:port` or nothing; IPv6 in brackets.
 * @param from Where the address was set, for the error.
 * @throws {TypeError} If the address is invalid. The message names the value and the reason.
 *
 * @example
 * ```ts
 * parseAddress("[::1]:8080"); // { hostname: "::1", port: 8080 }
 * ```
 */
export function parseAddress(address: string, from = "Address"): HostPort {
  const match = /^(?:\[(?<ip6>[\da-f:.]*:[\da-f:.]*(?:%\w+)?)\]|(?<name>[\w.-]*))(?::(?<port>\d+))?$/i.exec(
    address,
  );
  const { ip6, name = "", port = "0" } = match?.groups ?? {};
  const why = match === null
    ? complaint(address)
    : Number(port) > 65_535
    ? "ports end at 65535"
    : /^\d+$/.test(name)
    ? `a number alone is not a host; write :${name} for that port on loopback, or 0.0.0.0:${name} for it on every address`
    : /^[\d.]+$/.test(name) && !isIPv4(name)
    ? "that is not an IP address"
    : undefined;
  if (why !== undefined) {
    throw new TypeError(
      `${from} must be host:port, as 127.0.0.1:8080 or [::1]:8080: current value is ${
        JSON.stringify(address)
      }; ${why}`,
    );
  }
  return { hostname: ip6 ?? (name === "" ? LOOPBACK : name), port: Number(port) };
}

function complaint(address: string): string {
  if (address.includes("://")) return "remove everything before the host, and any path";
  if (/^[\da-f:.]+$/i.test(address) && address.split(":").length > 2) {
    return "write an IPv6 address in brackets";
  }
  return "that is not an address";
}

function isIPv4(text: string): boolean {
  const parts = text.split(".");
  return parts.length === 4 && parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) <= 255);
}

/** Whether a host is a loopback address, which only this machine can reach. */
export function isLoopback(hostname: string): boolean {
  return hostname === "localhost" || hostname === "::1" || /^127(?:\.\d{1,3}){3}$/.test(hostname);
}

/**
 * Returns the address that muon has chosen for a port on every address, or another one if the machine has lost it. Returns
 * `undefined` if only loopback is left.
 */
export function currentAddress(
  platform: Pick<Platform, "ownAddress">,
  { chosen, listensOn }: { readonly chosen: string; readonly listensOn: string },
): string | undefined {
  try {
    return platform.ownAddress?.(chosen) === chosen ? chosen : platform.ownAddress?.(listensOn);
  } catch {
    // The addresses cannot be read now, which does not show that one is gone.
    return chosen;
  }
}
