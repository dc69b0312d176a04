/**
 * The ways in which the tests deploy PostgreSQL for `examples/billing`, each with its outage.
 *
 * @module
 */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";

/** A deployment of PostgreSQL. */
export interface Database extends AsyncDisposable {
  /** The address for the example. */
  readonly url: string;
  /** The server that takes writes now. */
  readonly primary: Server;
  /** Kills the primary, and resolves when a server takes writes again. */
  fail(): Promise<void>;
}

/** Starts one server, which restarts after its failure. */
export async function singleServer(): Promise<Database> {
  const primary = await startServer("postgres");
  return {
    url: primary.url,
    primary,
    fail: () => primary.kill().then(() => primary.restart()),
    [Symbol.asyncDispose]: () => primary[Symbol.asyncDispose](),
  };
}

/** Starts one server behind PgBouncer in transaction mode. */
export async function behindPgBouncer(): Promise<Database> {
  const cluster = await startCluster("postgres-pgbouncer");
  const primary = cluster.members[0]!;
  return {
    url: cluster.url,
    primary,
    fail: () => primary.kill().then(() => primary.restart()),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

/**
 * Starts a primary and its synchronous standby behind one address. As with a virtual IP address, a failure leads new
 * connections to the promoted standby, while the open connections fall silent and are never closed.
 */
export async function withStandby(): Promise<Database> {
  const cluster = await startCluster("postgres-standby");
  const [first, standby] = cluster.members as [Server, Server];
  let primary = first;
  const sockets: Socket[] = [];
  const proxy = createServer({ allowHalfOpen: true }, (client) => {
    const server = primary;
    const upstream = connect(server.port, "127.0.0.1");
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      sockets.push(from.setNoDelay().on("error", () => {}));
      from.on("data", (data) => server === primary && to.write(data));
      for (const event of ["end", "close"]) from.on(event, () => server === primary && to.end());
    }
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return {
    url: first.url.replace(`:${first.port}`, `:${(proxy.address() as AddressInfo).port}`),
    get primary() {
      return primary;
    },
    async fail() {
      primary = standby;
      await first.kill();
      await psql(standby, "SELECT pg_promote()");
    },
    async [Symbol.asyncDispose]() {
      proxy.close();
      for (const socket of sockets) socket.destroy();
      await cluster[Symbol.asyncDispose]();
    },
  };
}
