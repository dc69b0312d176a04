/**
 * The leases of an outbox in PostgreSQL.
 *
 * A lease is a row of `muon_outbox` with a negative position, and expires by the server's clock. A lock is not used,
 * because a frozen or disconnected process would hold it for as long as its connection lasts. With lease rows, no
 * statement of the relay needs a transaction or a session.
 *
 * @module
 */

import { MAX_LEASE_DURATION } from "../../../os/outbox/outbox_store.ts";
import { type LaneLease, LEASE_MARK, MARK_HEADER, SHARED_LEASE_OWNER } from "../../../os/outbox/driver.ts";
import type { PostgresConnection } from "./query.ts";

const leasePositionOf = (name: string): string => `-1 - abs(hashtext(${name})::bigint)`;

/**
 * Returns the statement that takes or renews a lease for $3 ms. It also takes over a lease that ends too far in the
 * future, because that lease was written before the clock was set back.
 */
const takeLeaseSql = (name: string, { owner, from }: Readonly<Record<"owner" | "from", string>>): string =>
  `INSERT INTO muon_outbox AS lease (position, id, topic, header, body, time, refused) OVERRIDING SYSTEM VALUE
  SELECT ${leasePositionOf(name)}, ${owner}, ${name}, '{"${MARK_HEADER}":"${LEASE_MARK}"}', '',
    now() + $3::int * interval '1 ms', '${LEASE_MARK}' ${from}
  ON CONFLICT (position) DO UPDATE SET id = excluded.id, time = excluded.time
  WHERE lease.id = excluded.id OR lease.time NOT BETWEEN now() AND now() + interval '${
    2 * MAX_LEASE_DURATION
  } ms'
  RETURNING position`;

const IS_OWN_LEASE = `position = ${leasePositionOf("$1")} AND id = $2`;

/**
 * Releases a lane's lease $1, and also the shared lease $3 if no other lane needs it. Like `takeLeaseSql`, the
 * statement locks the shared lease first, so that the two statements cannot deadlock. The lock also lets the statement
 * see which leases other lanes have just released.
 */
const RELEASE_BOTH_LEASES = `DELETE FROM muon_outbox
  WHERE (SELECT count(*) FROM (SELECT FROM muon_outbox WHERE position = ${
  leasePositionOf("$3")
} FOR UPDATE) AS shared) >= 0
    AND position IN (${leasePositionOf("$1")}, ${leasePositionOf("$3")})
    AND (${IS_OWN_LEASE} OR id = '${SHARED_LEASE_OWNER}' AND NOT EXISTS (SELECT FROM muon_outbox
      WHERE position < 0 AND starts_with(topic, $3 || ' ') AND time > now() AND NOT (${IS_OWN_LEASE}) FOR SHARE))`;

/**
 * Takes or renews a lane's own lease and its broker's shared lease. Returns `false` if another process holds either
 * lease.
 */
export async function takeLease(
  pool: PostgresConnection,
  { own: exclusive, shared }: LaneLease,
  { owner, ms }: { readonly owner: string; readonly ms: number },
): Promise<boolean> {
  const rows = await pool.query(
    [
      takeLeaseSql("$1", { owner: "$2", from: shared === undefined ? "" : "FROM shared" }),
      exclusive,
      owner,
      ms,
      shared,
    ],
    shared === undefined
      ? {}
      : { shared: takeLeaseSql("$4", { owner: `'${SHARED_LEASE_OWNER}'`, from: "" }) },
  );
  return rows.length > 0;
}

/**
 * Releases the lane's own lease. Also releases the broker's shared lease, unless another lane of that broker is still
 * being published.
 */
export function freeLease(
  pool: PostgresConnection,
  { own: exclusive, shared }: LaneLease,
  owner: string,
): Promise<void> {
  return pool.change([
    shared === undefined ? `DELETE FROM muon_outbox WHERE ${IS_OWN_LEASE}` : RELEASE_BOTH_LEASES,
    exclusive,
    owner,
    shared,
  ]);
}
