/**
 * Tells whether a tracer would see a request that passes `node:http`.
 *
 * @module
 */

import type { Server } from "node:http";
import process from "node:process";

const CHANNELS = ["http.server.request.start", "http.server.response.created", "http.server.response.finish"];

/**
 * Returns a function that tells whether something besides muon listens to the requests of a server. Ask it for each
 * request, because a tracer may start at any time.
 *
 * A tracer subscribes to a channel, or wraps `emit` of the server or of its prototype, or adds a listener.
 */
export function watchForTracers(server: Server): () => boolean {
  const { channel } = process.getBuiltinModule("node:diagnostics_channel");
  const { emit } = process.getBuiltinModule("node:events").prototype;
  const channels = CHANNELS.map((name) => channel(name));
  return () =>
    server.emit !== emit || server.listenerCount("request") > 1 ||
    channels.some(({ hasSubscribers }) => hasSubscribers);
}
