/**
 * Set-ups of several servers, as production runs them. They take seconds to start: use them in `*_long_test.ts`.
 *
 * ```ts
 * await using cluster = await startCluster("etcd-cluster");
 * await cluster.members[0].kill();
 * ```
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../testing/conformance/real_time.ts";
import { buildGo } from "../../tests/interop/go.ts";
import type { ProgramName } from "../programs.ts";
import { fromConda } from "./install.ts";
import { isInSync, kafka } from "./kafka.ts";
import { poolerOf, psql, standbyOf } from "./postgres.ts";
import { configure, nodeName } from "./rabbitmq.ts";
import { freePorts, type Server, type StartOptions, startServer } from "./server.ts";
import { httpAnswers, type ServerName, tcpAnswers } from "./servers.ts";

/** Running servers. Dispose it to stop them and to remove their data. */
export interface Cluster extends AsyncDisposable {
  /** The value of `--kv`. */
  readonly url: string;
  /** The servers. */
  readonly members: readonly Server[];
  /** Waits until the set-up can lose a member, for example after one was started again. */
  healthy(): Promise<unknown>;
}

/** Starts servers side by side, as each may wait for the others. */
type Start = (name: ServerName, members: readonly StartOptions[]) => Promise<Server[]>;

interface ClusterKind {
  /** What must be installed. */
  readonly needs: readonly ProgramName[];
  /** Starts the servers, and returns the value of `--kv`. */
  readonly start: (start: Start) => Promise<string>;
  /** Whether a member has all that it needs to take over. @default {it has, as soon as it responds} */
  readonly isHealthy?: (member: Server) => Promise<boolean>;
}

/** Builds a current `nats-server`, and returns its path. Debian's loses updates in a cluster. */
export function currentNats(): string {
  return buildGo("tools/servers/nats_go", "github.com/nats-io/nats-server/v2");
}

/** Installs a current RabbitMQ, and returns its path. */
export function currentRabbitMq(): string {
  return join(fromConda("rabbitmq-server=4.2.5"), "lib/rabbitmq/sbin/rabbitmq-server");
}

/** Replicas copy the data at once, not after 5 seconds. */
const REPLICATION = ["--repl-diskless-sync-delay", "0"];

/** All set-ups, by name. */
export const CLUSTERS = {
  "etcd-cluster": {
    needs: ["etcd"],
    async start(start) {
      const ports = await portsOf(3, 2);
      const peers = ports.map(([, peer], n) => `m${n}=http://127.0.0.1:${peer}`).join();
      const members = ports.map((ports, n) => ({
        ports,
        args: [`--name=m${n}`, `--initial-cluster=${peers}`],
      }));
      return `etcd://${addresses(await start("etcd", members))}`;
    },
  },
  "kafka-cluster": {
    needs: ["kafka"],
    async start(start) {
      const ports = await portsOf(3, 2);
      const kind = kafka({ controllers: ports.map(([, controller]) => controller!) });
      return `kafka://${addresses(await start("kafka", ports.map((ports) => ({ ports, kind }))))}`;
    },
    isHealthy: ({ port }) => isInSync(port),
  },
  "consul-cluster": {
    needs: ["consul"],
    async start(start) {
      const ports = await portsOf(3, 3);
      const members = ports.map((own, n): StartOptions => ({
        ports: own,
        kind: {
          command: ({ program, folder, ports: [port, serf, server] }) => [
            ...[
              program,
              "agent",
              "-server",
              "-bootstrap-expect=3",
              `-node=m${n}`,
              `-data-dir=${folder}/data`,
            ],
            ...[
              "-bind=127.0.0.1",
              "-client=127.0.0.1",
              "-log-level=warn",
              "-dns-port=-1",
              "-serf-wan-port=-1",
            ],
            ...[
              `-http-port=${port}`,
              `-serf-lan-port=${serf}`,
              `-server-port=${server}`,
              "-retry-interval=1s",
            ],
            ...ports.map(([, serf]) => `-retry-join=127.0.0.1:${serf}`),
            ...["-hcl=disable_update_check=true", "-hcl=performance{raft_multiplier=1}"],
            // Otherwise a member that was away for a moment loses its vote.
            '-hcl=autopilot{cleanup_dead_servers=false, server_stabilization_time="1s"}',
          ],
        },
      }));
      return `consul://${addresses(await start("consul", members))}`;
    },
    isHealthy: ({ url }) => httpAnswers(`${url}/v1/operator/autopilot/health`, /"FailureTolerance":\s*1/),
  },
  "nats-current": {
    needs: ["go"],
    start: async (start) => `nats://${addresses(await start("nats", [{ program: currentNats() }]))}`,
  },
  "nats-cluster": {
    needs: ["go"],
    start: (start) => startNats(start, { program: currentNats() }),
    isHealthy: ({ setup }) => httpAnswers(`http://127.0.0.1:${setup.ports[1]}/healthz`, /ok/),
  },
  "nats-cluster-debian": { needs: ["nats"], start: (start) => startNats(start, {}) },
  /** A primary, and its synchronous standby. `SELECT pg_promote()` makes that one take over. */
  "postgres-standby": {
    needs: ["postgres"],
    async start(start) {
      const [primary] = await start("postgres", [{}]);
      const [standby] = await start("postgres", [standbyOf(primary!)]);
      await psql(primary!, "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()");
      return `postgres://postgres@${addresses([primary!, standby!])}/postgres`;
    },
    isHealthy: async (member) =>
      await psql(
        member,
        "SELECT pg_is_in_recovery() OR 'sync' IN (SELECT sync_state FROM pg_stat_replication)",
      ) === "t",
  },
  /** A server, and PgBouncer in transaction mode. */
  "postgres-pgbouncer": {
    needs: ["postgres", "pgbouncer"],
    async start(start) {
      const [server] = await start("postgres", [{}]);
      return (await start("postgres", [poolerOf(server!)]))[0]!.url;
    },
  },
  "rabbitmq-current": {
    needs: ["micromamba"],
    start: async (start) => `amqp://${addresses(await start("rabbitmq", [{ program: currentRabbitMq() }]))}`,
  },
  "rabbitmq-cluster": {
    needs: ["micromamba"],
    async start(start) {
      const [epmd] = await freePorts();
      const ports = await portsOf(3, 2);
      const lines = [
        "cluster_formation.peer_discovery_backend = classic_config",
        ...ports.map(([port], n) => `cluster_formation.classic_config.nodes.${n + 1} = ${nodeName(port!)}`),
      ];
      const members = ports.map((own): StartOptions => ({
        program: currentRabbitMq(),
        ports: [...own, epmd!],
        kind: { prepare: (setup) => configure(setup, lines) },
      }));
      return `amqp://${addresses(await start("rabbitmq", members))}`;
    },
  },
  /** A primary, its replica, and three Sentinels, in this order. */
  "redis-sentinel": {
    needs: ["redis"],
    async start(start) {
      const [primary] = await start("redis", [{ args: REPLICATION }]);
      await start("redis", [{ args: [...REPLICATION, "--replicaof", "127.0.0.1", `${primary!.port}`] }]);
      await until(() => tcpAnswers(primary!.port, "INFO replication\r\n", /state=online/));
      const kind: StartOptions["kind"] = {
        prepare: ({ folder, ports: [port] }) =>
          writeFileSync(
            join(folder, "sentinel.conf"),
            `bind 127.0.0.1\nport ${port}\nsentinel monitor main 127.0.0.1 ${primary!.port} 2\n` +
              "sentinel down-after-milliseconds main 1000\nsentinel failover-timeout main 3000\n",
          ),
        command: ({ program, folder }) => [program, join(folder, "sentinel.conf"), "--sentinel"],
      };
      return `redis://${addresses(await start("redis", [{ kind }, { kind }, { kind }]))}?master_name=main`;
    },
    isHealthy: async ({ port }) =>
      await isReplicated(port) ||
      await tcpAnswers(port, "INFO sentinel\r\n", /status=ok.*slaves=1,sentinels=3/) &&
        await tcpAnswers(
          port,
          "SENTINEL REPLICAS main\r\n",
          /flags\s+\S+\s+slave\r[^]*link-status\s+\S+\s+ok/,
        ),
  },
  /** Three primaries, and then a replica of each. */
  "redis-cluster": {
    needs: ["redis"],
    async start(start) {
      const ports = await portsOf(6, 2);
      const cluster = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1500", ...REPLICATION];
      const members = await start(
        "redis",
        ports.map((ports) => ({ ports, args: [...cluster, "--cluster-port", `${ports[1]}`] })),
      );
      const order = (n: number, command: string) =>
        until(() => tcpAnswers(members[n]!.port, `CLUSTER ${command}\r\n`, /^\+OK/));
      for (const n of members.keys()) {
        await order(n, `SET-CONFIG-EPOCH ${n + 1}`);
        if (n < 3) await order(n, `ADDSLOTSRANGE ${n * 5_462} ${Math.min(16_383, n * 5_462 + 5_461)}`);
      }
      for (const n of members.keys()) await order(n, `MEET 127.0.0.1 ${ports[0]!.join(" ")}`);
      for (const n of [0, 1, 2]) {
        await order(n + 3, `REPLICATE ${/I'm (\w{40})/.exec(members[n]!.output)![1]}`);
      }
      return `redis://${addresses(members)}`;
    },
    isHealthy: async ({ port }) =>
      await isReplicated(port) && await tcpAnswers(port, "CLUSTER INFO\r\n", /cluster_state:ok/) &&
      await tcpAnswers(port, "CLUSTER NODES\r\n", /(?:[ ,]slave [^]*){3}/),
  },
} satisfies Readonly<Record<string, ClusterKind>>;

/** The name of a set-up. */
export type ClusterName = keyof typeof CLUSTERS;

/**
 * Starts a set-up, and waits until it is healthy.
 *
 * @throws {Error} If a server is not installed, or does not start.
 */
export async function startCluster(name: ClusterName): Promise<Cluster> {
  const kind: ClusterKind = CLUSTERS[name];
  const members: Server[] = [];
  const stop = async () => {
    await Promise.all(members.map((member) => member.kill().then(() => member[Symbol.asyncDispose]())));
  };
  const healthy = () =>
    until(async () =>
      (await Promise.all(members.map((one) => kind.isHealthy?.(one) ?? true))).every(Boolean)
    );
  try {
    const url = await kind.start(async (server, options) => {
      const results = await Promise.allSettled(options.map((one) => startServer(server, one)));
      const started = results.flatMap((result) => result.status === "fulfilled" ? [result.value] : []);
      members.push(...started);
      for (const result of results) if (result.status === "rejected") throw result.reason;
      return started;
    });
    await healthy();
    return { url, members, healthy, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function startNats(start: Start, options: StartOptions): Promise<string> {
  const ports = await portsOf(3, 3);
  const routes = ports.map(([, , route]) => `nats://127.0.0.1:${route}`);
  const members = ports.map((ports, n) => ({
    ...options,
    ports,
    args: ["-n", `m${n}`, "--cluster_name", "test", "--cluster", routes[n]!, "--routes", routes.join()],
  }));
  return `nats://${addresses(await start("nats", members))}`;
}

function isReplicated(port: number): Promise<boolean> {
  return tcpAnswers(port, "INFO replication\r\n", /state=online|master_link_status:up/);
}

async function portsOf(members: number, each: number): Promise<number[][]> {
  const ports = await freePorts(members * each);
  return Array.from({ length: members }, () => ports.splice(0, each));
}

function addresses(members: readonly Server[]): string {
  return members.map(({ address }) => address).join();
}
