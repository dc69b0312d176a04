/**
 * Imports the code for outgoing calls in advance. If it were imported at the first call, `npm ci` might just have
 * removed the files, and the runtime would cache that failed import permanently.
 *
 * @module
 */

/**
 * Imports the modules that outgoing calls need. Never rejects: if an import fails, the call that needs that module
 * reports the failure.
 */
export function loadClients(): Promise<unknown> {
  return Promise.allSettled([
    import("../mesh/resolved_name.ts"),
    import("../transport/grpc/dial.ts"),
    import("../transport/grpc/mucp_tunnel.ts"),
    import("../transport/memory/memory.ts"),
    import("../transport/mucp/connection.ts"),
  ]);
}
