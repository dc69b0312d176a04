/**
 * Loads the code of calls. At the first call, `npm ci` may just have removed the files, and the runtime would remember that
 * failure for good.
 *
 * @module
 */

/** Never rejects: the call that needs a module reports its failure. */
export function loadClients(): Promise<unknown> {
  return Promise.allSettled([
    import("../mesh/resolved_name.ts"),
    import("../transport/grpc/dial.ts"),
    import("../transport/grpc/mucp_tunnel.ts"),
    import("../transport/memory/memory.ts"),
    import("../transport/mucp/connection.ts"),
  ]);
}
