/**
 * The files that have moved or gone since the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * ```ts
 * "os/outbox/relay.ts": "os/outbox/relay/relay.ts",
 * "runtime/broker/nats/": "engines/nats/broker/",
 * "runtime/util/unused.ts": null,
 * ```
 *
 * Each source file that is no longer at its place needs an entry. Tests and their helpers need none, because the task runs
 * the release's own copies.
 *
 * @module
 */

import type { Moves } from "./places.ts";

/** The new path for each path of the release, sorted by the old path. */
export const MOVED: Moves = {
  "runtime/transport/muon_v1/reassembly.ts": "runtime/util/reassembly.ts",
  "web/calls/method_calls.ts": null,
  "web/gateway/publishing.ts": "web/access/publishing.ts",
  "web/openapi/value_schema.ts": "web/routing/value_schema.ts",
  "web/routing/api_door.ts": null,
  "web/routing/recorded_requests.ts": "web/dispatch/recorded_requests.ts",
  "web/routing/route_name.ts": "web/gateway/route_name.ts",
  "web/site/passage.ts": "web/routing/passage.ts",
};
