/**
 * The servers that tests can start: one entry each. Every server listens on loopback only, on free ports, and keeps its
 * data in a folder of its own.
 *
 * @module
 */

import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { cassandra } from "./cassandra.ts";
import { kafka } from "./kafka.ts";
import { MARIADB, MYSQL } from "./mysql.ts";
import { DENOKV } from "./denokv.ts";
import { MEMCACHED } from "./memcached.ts";
import { natsWebSocket } from "./nats_websocket.ts";
import { nsqd, nsqlookupd } from "./nsq.ts";
import { OPENSEARCH } from "./opensearch.ts";
import { PROMETHEUS } from "./prometheus.ts";
import { pubSub } from "./pubsub.ts";
import { rabbitMq } from "./rabbitmq.ts";
import { DNS } from "./dns.ts";
import type { ServerKind } from "./kind.ts";
import { KUBERNETES } from "./kubernetes.ts";
import { httpAnswers, tcpAnswers } from "./probes.ts";
import { createOrCopy } from "./template.ts";
import { ZIPKIN } from "./zipkin.ts";
import { ZOOKEEPER } from "./zookeeper.ts";

export type { Program, ServerKind, Setup } from "./kind.ts";
export { httpAnswers, tcpAnswers };

/** All servers, by name. */
export const SERVERS = {
  nats: {
    program: "nats-server",
    debian: "nats-server",
    ports: 2,
    url: (port) => `nats://127.0.0.1:${port}`,
    attempt: (port) => `nats --server 127.0.0.1:${port} account info`,
    command: ({ program, folder, ports: [port, monitor] }) => [
      ...[program, "-a", "127.0.0.1", "-p", `${port}`, "-m", `${monitor}`],
      // JetStream, its persistent part.
      ...["-js", "-sd", folder],
    ],
    ready: ({ ports }) => httpAnswers(`http://127.0.0.1:${ports[1]}/healthz`, /ok/),
  },
  "nats-websocket": natsWebSocket(),
  redis: {
    program: "redis-server",
    debian: "redis-server",
    url: (port) => `redis://127.0.0.1:${port}`,
    attempt: (port) => `redis-cli -p ${port} ping`,
    command: ({ program, folder, ports: [port] }) => [
      ...[program, "--bind", "127.0.0.1", "--port", `${port}`, "--dir", folder],
      // Every write is in the file before the client has its reply. With "everysec", Redis may delay that for 2 seconds.
      ...["--save", "", "--appendonly", "yes", "--appendfsync", "no"],
    ],
    ready: ({ ports: [port] }) => tcpAnswers(port!, "PING\r\n", /PONG|NOAUTH/),
  },
  etcd: {
    program: "etcd",
    debian: "etcd-server",
    ports: 2,
    url: (port) => `http://127.0.0.1:${port}`,
    attempt: (port) => `curl http://127.0.0.1:${port}/health`,
    command({ program, folder, ports: [port, peers] }) {
      const client = `http://127.0.0.1:${port}`;
      const peer = `http://127.0.0.1:${peers}`;
      return [
        ...[program, "--name", "one", "--data-dir", join(folder, "data")],
        ...["--listen-client-urls", client, "--advertise-client-urls", client],
        ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
        ...["--initial-cluster", `one=${peer}`],
      ];
    },
    ready: ({ ports: [port] }) => httpAnswers(`http://127.0.0.1:${port}/health`, /"health":\s*"true"/),
  },
  consul: {
    program: "consul",
    source: { conda: "consul=1.7.3" },
    ports: 3,
    url: (port) => `http://127.0.0.1:${port}`,
    attempt: (port) => `curl http://127.0.0.1:${port}/v1/status/leader`,
    command: ({ program, ports: [port, serf, server] }) => [
      ...[program, "agent", "-dev", "-bind=127.0.0.1", "-client=127.0.0.1", "-log-level=warn"],
      ...[`-http-port=${port}`, `-serf-lan-port=${serf}`, `-server-port=${server}`],
      ...["-dns-port=-1", "-grpc-port=-1", "-serf-wan-port=-1", "-hcl=disable_update_check=true"],
    ],
    ready: ({ ports: [port] }) => httpAnswers(`http://127.0.0.1:${port}/v1/status/leader`, /\d/),
  },
  postgres: {
    program: "postgres",
    folders: postgresFolders,
    debian: "postgresql",
    url: (port) => `postgres://postgres@127.0.0.1:${port}/postgres`,
    attempt: (port) => `psql -h 127.0.0.1 -p ${port} -U postgres`,
    prepare({ program, folder }) {
      const [file, ...args] = asPostgres([
        ...[join(program, "..", "initdb"), "-D", join(folder, "data")],
        ...["-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "--no-sync"],
      ]);
      if (process.getuid?.() === 0) execFileSync("chown", ["postgres:", folder]);
      createOrCopy(
        program,
        join(folder, "data"),
        () => execFileSync(file!, args, { cwd: folder, stdio: "pipe" }),
      );
    },
    command: ({ program, folder, ports: [port] }) =>
      asPostgres([
        ...[program, "-D", join(folder, "data"), "-h", "127.0.0.1", "-p", `${port}`, "-k", folder],
        // In the server's folder, because a server that is killed would leave its files in /dev/shm.
        ...["-c", "dynamic_shared_memory_type=mmap"],
        // Let the SQL of tests find muon's tables by their plain names. This does not change where muon puts them.
        ...["-c", 'search_path="$user", public, muon'],
      ]),
    ready: ({ program, ports: [port] }) => {
      const { status } = spawnSync(join(program, "..", "pg_isready"), ["-h", "127.0.0.1", "-p", `${port}`]);
      return Promise.resolve(status === 0);
    },
    stop: "SIGINT",
    tooEarly: (output, pid) => output.includes(`[${pid}] FATAL:  pre-existing shared memory block`),
  },
  mariadb: MARIADB,
  mysql: MYSQL,
  rabbitmq: rabbitMq(),
  dns: DNS,
  denokv: DENOKV,
  memcached: MEMCACHED,
  kubernetes: KUBERNETES,
  prometheus: PROMETHEUS,
  zipkin: ZIPKIN,
  zookeeper: ZOOKEEPER,
  nsq: nsqd(),
  nsqlookupd: nsqlookupd(),
  kafka: kafka(),
  pubsub: pubSub(),
  cassandra: cassandra(),
  opensearch: OPENSEARCH,
} satisfies Readonly<Record<string, ServerKind>>;

/** The name of a server. */
export type ServerName = keyof typeof SERVERS;

/** Debian keeps PostgreSQL outside of `PATH`, in one folder for each version. The newest is first. */
function postgresFolders(): string[] {
  const root = "/usr/lib/postgresql";
  const versions = existsSync(root) ? readdirSync(root) : [];
  return versions.sort((a, b) => Number(b) - Number(a)).map((version) => join(root, version, "bin"));
}

/** PostgreSQL refuses to run as root. `setpriv` replaces itself by the program, so the process id stays the same. */
export function asPostgres(command: readonly string[]): readonly string[] {
  if (process.getuid?.() !== 0) return command;
  return ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", ...command];
}
