/**
 * Checks that processes can share a port.
 *
 * @module
 */

import type { AddressInfo } from "node:net";
import process from "node:process";
import { StartError } from "../../runtime/base/system/start_error.ts";

/**
 * Checks that `reusePort` works, by listening twice on one free port. A runtime may silently ignore the option, which
 * would otherwise be noticed only at the next upgrade of the service.
 *
 * @throws {StartError} If this system or runtime cannot share a port.
 */
export async function checkPortSharing(): Promise<void> {
  const sharingError = (reason: string, cause?: unknown): StartError =>
    new StartError(
      `Cannot share the public port: ${reason}; leave out publicReusePort (--public_reuse_port), and upgrade behind a proxy`,
      { cause },
    );
  // macOS accepts the option, but gives all connections to one process.
  if (process.platform !== "linux") {
    throw sharingError(`that needs Linux, and this system is ${process.platform}`);
  }
  const { once } = process.getBuiltinModule("node:events");
  const { createServer } = process.getBuiltinModule("node:net");
  const servers = [createServer(), createServer()];
  try {
    let port = 0;
    for (const server of servers) {
      await once(server.listen({ host: "127.0.0.1", port, exclusive: true, reusePort: true }), "listening");
      ({ port } = server.address() as AddressInfo);
    }
  } catch (cause) {
    throw sharingError(`SO_REUSEPORT does not work here (${(cause as Error).message})`, cause);
  } finally {
    for (const server of servers) server.close();
  }
}
