/**
 * Finds out whether a failover between the servers of an address can lose confirmed writes.
 *
 * @module
 */

import { deadlineIn } from "../../../runtime/base/system/phases.ts";
import type { PostgresServer } from "./address.ts";
import { IS_READ_ONLY_SQL, PostgresClient, type PostgresOptions } from "./postgres.ts";

/** How long each server has to respond, in ms. A failed primary may never respond. */
const RESPONSE_TIMEOUT = 3_000;

/** SQL that tests whether a server confirms a commit without a standby. */
export const WAITS_FOR_NO_STANDBY_SQL = "current_setting('synchronous_standby_names') = ''";

/** The servers of a store or a broker, and how to reach them. */
export type PostgresServers = Pick<PostgresOptions<unknown>, "postgres" | "address" | "clock">;

interface ServerState {
  /** When the server was started. It tells servers apart. */
  readonly started: string;
  /** Whether the server takes writes, and waits for no standby. */
  readonly isAlone: boolean;
}

/**
 * Returns a text if the primary waits for no standby. There is no risk if all hosts of the address lead to the same
 * server, as two poolers do.
 */
export async function readFailoverRisks(
  servers: PostgresServers,
  contentDescription: string,
): Promise<string[]> {
  const states = await Promise.all(servers.address.servers.map((server) => stateOf(server, servers)));
  const primary = states.find((state) => state?.isAlone);
  if (primary === undefined || states.every((state) => state?.started === primary.started)) return [];
  return [
    `PostgreSQL waits for no standby, so a failover can lose confirmed ${contentDescription}: start a standby, and ` +
    "then set synchronous_standby_names",
  ];
}

/** Returns `undefined` if the server does not respond. */
async function stateOf(
  server: PostgresServer,
  { postgres, address, clock }: PostgresServers,
): Promise<ServerState | undefined> {
  await using client = new PostgresClient({
    postgres,
    address: { ...address, servers: [server], target: "any" },
    clock,
    connections: 1,
    prepare: () => Promise.resolve(),
  });
  using deadline = deadlineIn(clock, RESPONSE_TIMEOUT);
  const sql = `SELECT extract(epoch FROM pg_postmaster_start_time())::text AS started,
    NOT (${IS_READ_ONLY_SQL}) AND ${WAITS_FOR_NO_STANDBY_SQL} AS "isAlone"`;
  return await client.run((session) => session.query<ServerState>(sql), {
    signal: deadline.signal,
    retryTimeout: 0,
  })
    .then(([state]) => state, (): undefined => undefined);
}
