/**
 * Addresses as text.
 *
 * @module
 */

import { withReason } from "../../runtime/base/model/errors.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import { isOutOfFiles, RAISE_FILE_LIMIT } from "../../runtime/base/system/system_error.ts";

/**
 * Returns `host:port`, with an IPv6 address in brackets.
 *
 * @example
 * ```ts
 * hostPort("::1", 80); // "[::1]:80"
 * ```
 */
export function hostPort(host: string, port: number): string {
  // Not a template string: on Bun, its result would keep the parts in memory.
  return [host.includes(":") ? `[${host}]` : host, port].join(":");
}

/** Error codes of the system on Node and Bun, and the names of Deno's error classes for the same. */
const IN_USE = new Set(["EADDRINUSE", "AddrInUse"]);
const DENIED = new Set(["EACCES", "EPERM", "PermissionDenied"]);
// EINVAL: Deno's `node:net` reports it instead of EADDRNOTAVAIL.
const NOT_HERE = new Set(["EADDRNOTAVAIL", "AddrNotAvailable", "ENOTFOUND", "EAI_AGAIN", "EINVAL"]);

/**
 * Creates the error for an address that cannot be listened on. It names the address and says what to do.
 *
 * @param address The address, `host:port`.
 * @param cause What the runtime threw.
 */
export function listenError(address: string, cause: unknown): StartError {
  const { code, name, message } = cause as { code?: string; name?: string; message?: string };
  const known = (names: ReadonlySet<string>) => names.has(code ?? "") || names.has(name ?? "");
  const port = address.slice(address.lastIndexOf(":") + 1);
  const commands = commandsFor(port);
  let why = message ?? String(cause);
  const isInUse = known(IN_USE) || /in use/i.test(why);
  if (isInUse) {
    why = `the address is in use; see who has it with \`${commands.owner}\`, or choose another with ` +
      "--server_address";
  } else if (known(DENIED)) {
    why = Number(port) < 1024 && operatingSystem() === "linux"
      ? "ports below 1024 are the administrator's; choose a higher one with --server_address, or allow it with " +
        "`sysctl net.ipv4.ip_unprivileged_port_start`"
      : `the system does not permit it (${why}); choose another with --server_address`;
  } else if (known(NOT_HERE) || /lookup address/i.test(why)) {
    why =
      `this machine has no such address; see those it has with \`${commands.addresses}\`, and choose one with --server_address`;
  } else if (isOutOfFiles(cause)) why += `; ${RAISE_FILE_LIMIT}`;
  const error = new StartError(`Cannot listen on ${address}: ${why}`, { cause });
  return withReason(error, isInUse ? "address_in_use" : undefined);
}

/** Returns this system's commands that show the owner of a port, and the addresses of the machine. */
function commandsFor(port: string): { readonly owner: string; readonly addresses: string } {
  if (operatingSystem() === "win32") {
    return { owner: `netstat -ano | findstr :${port}`, addresses: "ipconfig" };
  }
  if (operatingSystem() === "darwin") return { owner: `lsof -i :${port}`, addresses: "ifconfig" };
  return { owner: `ss -ltnp 'sport = :${port}'`, addresses: "ip addr" };
}

/** The edge loads this file, too, and may have no `node:process`. */
function operatingSystem(): string | undefined {
  return globalThis.process?.platform;
}
