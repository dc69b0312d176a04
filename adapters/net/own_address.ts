/**
 * Finds the address at which other machines can reach this machine.
 *
 * @module
 */

import { networkInterfaces } from "node:os";
import process from "node:process";
import { PRIVATE_ADDRESS } from "../../runtime/base/system/private_network.ts";

/** An address of one of the machine's network interfaces. */
export interface InterfaceAddress {
  /** Name of the interface, such as `eth0`. */
  readonly name: string;
  /** IPv4 or IPv6 address. */
  readonly address: string;
  /** Address family. */
  readonly family: "IPv4" | "IPv6";
  /** Whether it is a loopback address. */
  readonly internal: boolean;
}

/** Link-local addresses. IPv6 ones are useless without the name of an interface. */
const LINK_LOCAL = /^(?:169\.254\.|fe[89ab])/i;
/** Networks for containers and virtual machines on this host. */
const BRIDGE_INTERFACE = /^(?:docker|br-|veth|virbr|podman|cni|lxc|lxd|vmnet|vboxnet)/;

/**
 * Chooses the address at which other machines can reach this machine. Private addresses are preferred to public ones,
 * as in Go Micro. Among equally good addresses, the interface of the default route wins, and otherwise the first
 * address.
 *
 * @param addresses The machine's addresses.
 * @param options `listensOn`: the unspecified address that the server listens on. `0.0.0.0` accepts only IPv4, `::`
 * both. `defaultRoute`: the interface of the default route, if known.
 * @returns `undefined`, if there are only loopback addresses.
 *
 * @example
 * ```ts
 * const eth0 = { name: "eth0", address: "10.0.0.5", family: "IPv4", internal: false } as const;
 * chooseAddress([eth0], { listensOn: "0.0.0.0" }); // "10.0.0.5"
 * ```
 */
export function chooseAddress(
  addresses: readonly InterfaceAddress[],
  { listensOn, defaultRoute }: { readonly listensOn: string; readonly defaultRoute?: string | undefined },
): string | undefined {
  const rankOf = ({ name, address, family }: InterfaceAddress) =>
    (family === "IPv6" ? 16 : 0) + (LINK_LOCAL.test(address) ? 8 : 0) +
    (BRIDGE_INTERFACE.test(name) ? 4 : 0) +
    (PRIVATE_ADDRESS.test(address) ? 0 : 2) + (name === defaultRoute ? 0 : 1);
  const usableAddresses = addresses.filter(({ address, family, internal }) =>
    !internal && (family === "IPv4" || (listensOn === "::" && !LINK_LOCAL.test(address)))
  );
  return usableAddresses.toSorted((a, b) => rankOf(a) - rankOf(b))[0]?.address;
}

/**
 * Returns the address at which other machines can reach this machine, or `undefined` if it has only loopback addresses.
 *
 * @param listensOn `0.0.0.0` or `::`. It may also be an earlier result of this function, which is returned again if the
 *   machine still has that address.
 * @throws {Error} If there is no permission to read the network interfaces.
 */
export function ownAddress(listensOn: string): string | undefined {
  const addresses = Object.entries(networkInterfaces()).flatMap(([name, ofInterface]) =>
    (ofInterface ?? []).map(({ address, family, internal }) => ({ name, address, family, internal }))
  );
  if (addresses.some(({ address }) => address === listensOn)) return listensOn;
  return chooseAddress(addresses, { listensOn, defaultRoute: defaultRoute() });
}

/**
 * Returns the addresses of the network interfaces, without those of loopback, which is connected to no network.
 *
 * @throws {Error} If there is no permission to read them.
 */
export function interfaceAddresses(): readonly string[] {
  return Object.values(networkInterfaces()).flatMap((addresses = []) =>
    addresses.filter(({ internal }) => !internal).map(({ address }) => address)
  );
}

/** Returns the interface of the default route, on Linux. */
function defaultRoute(): string | undefined {
  try {
    const table = process.getBuiltinModule("node:fs").readFileSync("/proc/net/route", "latin1");
    return /^(\S+)\t00000000\t/m.exec(table)?.[1];
  } catch {
    return undefined;
  }
}
