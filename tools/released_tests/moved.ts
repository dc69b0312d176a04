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
  "os/store/drivers/cassandra/": "engines/cassandra/store/",
  "os/store/drivers/consul.ts": "engines/consul/store/consul.ts",
  "os/store/drivers/elasticsearch/": "engines/elasticsearch/store/",
  "os/store/drivers/etcd.ts": "engines/etcd/store/etcd.ts",
  "os/store/drivers/memcached/": "engines/memcached/store/",
  "os/store/drivers/mysql/": "engines/mysql/store/",
  "os/store/drivers/nats/": "engines/nats/store/",
  "os/store/drivers/postgres/": "engines/postgres/store/",
  "os/store/drivers/redis/": "engines/redis/store/",
  "runtime/broker/googlepubsub/": "engines/googlepubsub/broker/",
  "runtime/broker/jetstream/": "engines/nats/broker/jetstream/",
  "runtime/broker/kafka/": "engines/kafka/broker/",
  "runtime/broker/nats/": "engines/nats/broker/",
  "runtime/broker/nsq/": "engines/nsq/broker/",
  "runtime/broker/postgres/": "engines/postgres/broker/",
  "runtime/broker/rabbitmq/": "engines/rabbitmq/broker/",
  "runtime/broker/redis/": "engines/redis/broker/",
  "runtime/engine/consul.ts": "engines/consul/client/consul.ts",
  "runtime/engine/consul_watches.ts": "engines/consul/client/watches.ts",
  "runtime/engine/early_alerts.ts": "engines/nats/client/early_alerts.ts",
  "runtime/engine/etcd.ts": "engines/etcd/client/etcd.ts",
  "runtime/engine/jetstream.ts": "engines/nats/client/jetstream.ts",
  "runtime/engine/kubernetes.ts": "engines/kubernetes/client/kubernetes.ts",
  "runtime/engine/mysql.ts": "engines/mysql/client/mysql.ts",
  "runtime/engine/mysql_address.ts": "engines/mysql/client/address.ts",
  "runtime/engine/mysql_connection.ts": "engines/mysql/client/connection.ts",
  "runtime/engine/mysql_pool.ts": "engines/mysql/client/pool.ts",
  "runtime/engine/nats.ts": "engines/nats/client/nats.ts",
  "runtime/engine/nats_login.ts": "engines/nats/client/login.ts",
  "runtime/engine/nats_socket.ts": "engines/nats/client/socket.ts",
  "runtime/engine/postgres.ts": "engines/postgres/client/postgres.ts",
  "runtime/engine/postgres_address.ts": "engines/postgres/client/address.ts",
  "runtime/engine/postgres_client.ts": "engines/postgres/client/pool.ts",
  "runtime/engine/postgres_place.ts": "engines/postgres/client/place.ts",
  "runtime/engine/postgres_plans.ts": "engines/postgres/client/plans.ts",
  "runtime/engine/postgres_polls.ts": "engines/postgres/client/polls.ts",
  "runtime/engine/postgres_sockets.ts": "engines/postgres/client/sockets.ts",
  "runtime/engine/rabbitmq.ts": "engines/rabbitmq/client/rabbitmq.ts",
  "runtime/engine/redis.ts": "engines/redis/client/redis.ts",
  "runtime/engine/redis_address.ts": "engines/redis/client/address.ts",
  "runtime/engine/redis_batches.ts": "engines/redis/client/batches.ts",
  "runtime/engine/redis_errors.ts": "engines/redis/client/errors.ts",
  "runtime/engine/redis_primary.ts": "engines/redis/client/primary.ts",
  "runtime/engine/zookeeper.ts": "engines/zookeeper/client/zookeeper.ts",
  "runtime/registry/consul/": "engines/consul/registry/",
  "runtime/registry/etcd/": "engines/etcd/registry/",
  "runtime/registry/kubernetes/": "engines/kubernetes/registry/",
  "runtime/registry/nats/": "engines/nats/registry/",
  "runtime/registry/zookeeper/": "engines/zookeeper/registry/",
  "runtime/transport/nats/": "engines/nats/transport/",
  "runtime/transport/rabbitmq/": "engines/rabbitmq/transport/",
};
