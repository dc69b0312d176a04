/**
 * The leases of an outbox in MySQL, as rows of `muon_outbox_locks`. They expire by the server's clock.
 *
 * @module
 */

import { MYSQL_NOW_MICROS } from "../client/literal.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import { MAX_LEASE_DURATION } from "../../../os/outbox/outbox_store.ts";
import { type LaneLease, SHARED_LEASE_OWNER } from "../../../os/outbox/driver.ts";
import type { MysqlConnection } from "./query.ts";

/**
 * The SQL condition that a lease has not expired. A lease that ends too far in the future is also invalid, because it
 * was taken before the clock was set back.
 */
const IS_LEASE_VALID = `time BETWEEN ${MYSQL_NOW_MICROS} AND ${MYSQL_NOW_MICROS} + ${
  2 * MAX_LEASE_DURATION * 1_000
}`;
const RENEW_LEASE =
  `UPDATE muon_outbox_locks SET owner = $2, time = ${MYSQL_NOW_MICROS} + $3 WHERE name = SHA2($1, 256)
  AND (owner = $2 OR NOT ${IS_LEASE_VALID})`;
const INSERT_LEASE =
  `INSERT IGNORE INTO muon_outbox_locks VALUES (SHA2($1, 256), ${MYSQL_NOW_MICROS} + $3, $2)`;
const EXPIRE_LEASE = "UPDATE muon_outbox_locks SET time = 0 WHERE name = SHA2($1, 256) AND owner = $2";

/**
 * Takes or renews a lane's own lease and its broker's shared lease. Returns `false` if another process holds either
 * lease.
 */
export async function takeLease(
  connection: MysqlConnection,
  { own: exclusive, shared }: LaneLease,
  { owner, ms }: { readonly owner: string; readonly ms: number },
): Promise<boolean> {
  async function takeNamedLease(name: string, leaseOwner: string): Promise<boolean> {
    const sqlParameters = [rowNameOf(name), leaseOwner, ms * 1_000];
    return (await connection.change([RENEW_LEASE, ...sqlParameters])).affectedRows > 0 ||
      (await connection.change([INSERT_LEASE, ...sqlParameters])).affectedRows > 0;
  }
  return (shared === undefined || await takeNamedLease(shared, SHARED_LEASE_OWNER)) &&
    await takeNamedLease(exclusive, ownerPrefixOf(shared) + owner);
}

/**
 * Releases the lane's own lease. Also releases the broker's shared lease, unless another lane of that broker is still
 * being published.
 */
export async function freeLease(
  connection: MysqlConnection,
  { own: exclusive, shared }: LaneLease,
  owner: string,
): Promise<void> {
  await connection.change([EXPIRE_LEASE, rowNameOf(exclusive), ownerPrefixOf(shared) + owner]);
  if (shared === undefined) return;
  const otherLaneLeases = await connection.query([
    `SELECT 1 FROM muon_outbox_locks WHERE ${IS_LEASE_VALID} AND LOCATE($1, owner) = 1 LIMIT 1`,
    ownerPrefixOf(shared),
  ]);
  if (otherLaneLeases.length === 0) {
    await connection.change([EXPIRE_LEASE, rowNameOf(shared), SHARED_LEASE_OWNER]);
  }
}

function rowNameOf(lease: string): string {
  return JSON.stringify(["lane", lease]);
}

/**
 * Returns the prefix of the `owner` column for all lane leases of one broker. The prefix is needed to find these
 * leases, because the table stores only hashes of their names.
 */
function ownerPrefixOf(shared: string | undefined): string {
  return shared === undefined ? "" : `${fnv1a64(utf8(shared))} `;
}
