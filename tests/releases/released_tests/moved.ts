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
export const MOVED: Moves = {};
