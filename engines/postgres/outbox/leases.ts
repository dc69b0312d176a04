/**
 * The leases of an outbox in PostgreSQL.
 *
 * A lease is a row with a negative position, which expires by the server's clock. A lock would last as long as the
 * connection of a process that is frozen or cut off. No statement of the relay needs a transaction or a session.
 *
 * @module
 */

import { LONGEST_LEASE } from "../../../os/outbox/outbox_store.ts";
import { LEASE_MARK, MARK_HEADER } from "../../../os/outbox/sql/rows.ts";
import { ALL_LANES, type LaneLease } from "../../../os/outbox/sql/sql_outbox.ts";
import type { PostgresConnection } from "./query.ts";

const positionOf = (name: string): string => `-1 - abs(hashtext(${name})::bigint)`;

/** Takes a lease for $3 ms. A lease that ends too far in the future is of a clock that was set back. */
const taking = (name: string, { owner, from }: Readonly<Record<"owner" | "from", string>>): string =>
  `INSERT INTO muon_outbox AS lease (position, id, topic, header, body, time, refused) OVERRIDING SYSTEM VALUE
  SELECT ${positionOf(name)}, ${owner}, ${name}, '{"${MARK_HEADER}":"${LEASE_MARK}"}', '',
    now() + $3::int * interval '1 ms', '${LEASE_MARK}' ${from}
  ON CONFLICT (position) DO UPDATE SET id = excluded.id, time = excluded.time
  WHERE lease.id = excluded.id OR lease.time NOT BETWEEN now() AND now() + interval '${2 * LONGEST_LEASE} ms'
  RETURNING position`;

const IS_OWN = `position = ${positionOf("$1")} AND id = $2`;

/**
 * Like `taking`, it locks the shared lease $3 first, so that the two cannot deadlock. The lock also lets it see the
 * leases that other lanes have just ended.
 */
const FREE_BOTH = `DELETE FROM muon_outbox
  WHERE (SELECT count(*) FROM (SELECT FROM muon_outbox WHERE position = ${
  positionOf("$3")
} FOR UPDATE) AS shared) >= 0
    AND position IN (${positionOf("$1")}, ${positionOf("$3")})
    AND (${IS_OWN} OR id = '${ALL_LANES}' AND NOT EXISTS (SELECT FROM muon_outbox
      WHERE position < 0 AND starts_with(topic, $3 || ' ') AND time > now() AND NOT (${IS_OWN}) FOR SHARE))`;

/** Takes or renews the leases of a lane. Returns `false` if another process has either. */
export async function takeLease(
  pool: PostgresConnection,
  { own, shared }: LaneLease,
  { owner, ms }: { readonly owner: string; readonly ms: number },
): Promise<boolean> {
  const rows = await pool.query(
    [taking("$1", { owner: "$2", from: shared === undefined ? "" : "FROM shared" }), own, owner, ms, shared],
    shared === undefined ? {} : { shared: taking("$4", { owner: `'${ALL_LANES}'`, from: "" }) },
  );
  return rows.length > 0;
}

/** Ends the own lease, and the shared lease unless another lane is being published. */
export function freeLease(
  pool: PostgresConnection,
  { own, shared }: LaneLease,
  owner: string,
): Promise<void> {
  return pool.change([
    shared === undefined ? `DELETE FROM muon_outbox WHERE ${IS_OWN}` : FREE_BOTH,
    own,
    owner,
    shared,
  ]);
}
