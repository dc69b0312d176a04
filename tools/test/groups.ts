/**
 * Splits the test files by engine, so that several machines can share `test:long`. Each file is in exactly one group.
 *
 * @module
 */

/** A file is in the first group whose pattern matches its path. */
const PATTERNS: Readonly<Record<string, RegExp>> = {
  platforms: /^tests\/platforms\//,
  network: /^tests\/faults\/network\//,
  cassandra: /cassandra/,
  cloudflare: /cloudflare|workerd/,
  consul: /consul/,
  etcd: /etcd/,
  googlepubsub: /googlepubsub/,
  gossip: /gossip/,
  kafka: /kafka/,
  kubernetes: /kubernetes/,
  mysql: /mysql|mariadb/,
  nats: /nats|jetstream/,
  nsq: /nsq/,
  opensearch: /opensearch|elasticsearch/,
  postgres: /postgres/,
  rabbitmq: /rabbitmq/,
  redis: /redis/,
  zookeeper: /zookeeper/,
  // The files from here on use several engines, or none.
  faults: /chaos|clusters|faults|linearizable/,
  interop: /interop/,
  releases: /releases/,
  others: /./,
};

/** The names of all groups. */
export const GROUPS: readonly string[] = Object.keys(PATTERNS);

/** Returns the name of the group that has a test file. */
export function groupOf(path: string): string {
  return GROUPS.find((name) => PATTERNS[name]!.test(path))!;
}
