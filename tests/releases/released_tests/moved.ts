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
  "engines/googlepubsub/broker/held.ts": "engines/googlepubsub/broker/held_messages.ts",
  "engines/googlepubsub/broker/letters.ts": "engines/googlepubsub/broker/dead_letters.ts",
  "engines/googlepubsub/broker/link.ts": "engines/googlepubsub/broker/api.ts",
  "engines/kafka/broker/births.ts": "engines/kafka/broker/queue_origins.ts",
  "engines/kafka/broker/letters.ts": "engines/kafka/broker/dead_letters.ts",
  "engines/memcached/store/link.ts": "engines/memcached/store/client.ts",
  "engines/mysql/outbox/loans.ts": "engines/mysql/outbox/borrowed_connections.ts",
  "engines/nats/broker/jetstream/later.ts": "engines/nats/broker/jetstream/delayed_events.ts",
  "engines/nats/broker/jetstream/letters.ts": "engines/nats/broker/jetstream/dead_letters.ts",
  "engines/nats/broker/jetstream/notes.ts": "engines/nats/broker/jetstream/event_metadata.ts",
  "engines/nsq/broker/letters.ts": "engines/nsq/broker/dead_letters.ts",
  "engines/postgres/broker/later.ts": "engines/postgres/broker/delayed_events.ts",
  "engines/postgres/broker/letters.ts": "engines/postgres/broker/dead_letters.ts",
  "engines/postgres/broker/member.ts": "engines/postgres/broker/consumer.ts",
  "engines/postgres/client/link_group.ts": "engines/postgres/client/client_group.ts",
  "engines/postgres/client/place.ts": "engines/postgres/client/tables_location.ts",
  "engines/postgres/client/server_room.ts": "engines/postgres/client/server_capacity.ts",
  "engines/postgres/outbox/loans.ts": "engines/postgres/outbox/borrowed_connections.ts",
  "engines/postgres/outbox/strays.ts": "engines/postgres/outbox/stranded_events.ts",
  "engines/rabbitmq/broker/letters.ts": "engines/rabbitmq/broker/dead_letters.ts",
  "engines/rabbitmq/broker/tally.ts": "engines/rabbitmq/broker/attempt_counter.ts",
  "engines/rabbitmq/broker/upkeep.ts": "engines/rabbitmq/broker/maintenance.ts",
  "engines/rabbitmq/transport/switchboard.ts": "engines/rabbitmq/transport/multiplexer.ts",
  "engines/redis/broker/later.ts": "engines/redis/broker/delayed_events.ts",
  "engines/redis/broker/member.ts": "engines/redis/broker/consumer.ts",
  "os/cloudflare/admin/repeating_link.ts": "os/cloudflare/admin/retrying_client.ts",
  "os/cloudflare/kept_events.ts": "os/cloudflare/stored_events.ts",
  "os/cloudflare/link.ts": "os/cloudflare/object_client.ts",
  "os/cloudflare/parcel.ts": "os/cloudflare/queued_event.ts",
  "os/cloudflare/pauses.ts": "os/cloudflare/retry_delays.ts",
  "os/cloudflare/worker_parts.ts": "os/cloudflare/worker_types.ts",
  "os/config/readings.ts": "os/config/conversions.ts",
  "os/db/current_form.ts": "os/db/upgraded_value.ts",
  "os/kv/turns.ts": "os/kv/key_mutexes.ts",
  "os/limits/gate.ts": "os/limits/time_slots.ts",
  "os/limits/gate_store.ts": "os/limits/limiter_store.ts",
  "os/limits/turns.ts": "os/limits/event_slots.ts",
  "os/nodes/places.ts": "os/nodes/registered_nodes.ts",
  "os/outbox/record_form.ts": "os/outbox/record_format.ts",
  "os/outbox/sql/broker_notes.ts": "os/outbox/sql/broker_ids.ts",
  "os/outbox/written_event.ts": "os/outbox/single_event_outbox.ts",
  "os/responses/shelves.ts": "os/responses/cache_partitions.ts",
  "os/store/drivers/deno/absences.ts": "os/store/drivers/deno/empty_read_cache.ts",
  "os/workflow/parts.ts": "os/workflow/dependencies.ts",
  "os/workflow/replay/facts.ts": "os/workflow/replay/journal_entries.ts",
  "os/workflow/restore/mend.ts": "os/workflow/restore/repair.ts",
  "os/workflow/restore/places.ts": "os/workflow/restore/limiter_repair.ts",
  "os/workflow/run/endings.ts": "os/workflow/run/run_end_notifier.ts",
  "os/workflow/run/heads.ts": "os/workflow/run/run_records.ts",
  "os/workflow/run/leaving_log.ts": "os/workflow/run/release_log.ts",
  "os/workflow/run/method_turns.ts": "os/workflow/run/method_ticks.ts",
  "os/workflow/store/gates.ts": "os/workflow/store/run_limiters.ts",
  "os/workflow/store/head.ts": "os/workflow/store/run_record.ts",
  "runtime/rest/empty_answer.ts": "runtime/rest/empty_response.ts",
  "runtime/rest/front_door.ts": "runtime/rest/entry_checks.ts",
  "runtime/rest/route_answer.ts": "runtime/rest/route_response.ts",
  "web/client/route_form.ts": "web/client/route_protocol.ts",
  "web/gateway/asked_methods.ts": "web/gateway/method_poller.ts",
  "web/handlers/seed_request.ts": "web/handlers/go_micro_request.ts",
  "web/routing/absences.ts": "web/routing/missing_services.ts",
  "web/routing/passage.ts": "web/routing/middleware_view.ts",
  "web/site/error_answer.ts": "web/site/error_response.ts",
  "web/site/shown_request.ts": "web/site/app_request.ts",
  "web/site/surprises.ts": "web/site/route_warnings.ts",
  "web/static/spelling.ts": "web/static/canonical_path.ts",
};
