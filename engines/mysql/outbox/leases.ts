/**
 * The leases of an outbox in MySQL, as rows of `muon_outbox_locks`. They expire by the server's clock.
 *
 * @module
 */

import { NOW } from "../../../runtime/engine_support/mysql_literal.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";
import { LONGEST_LEASE } from "../../../os/outbox/outbox_store.ts";
import { ALL_LANES, type LaneLease } from "../../../os/outbox/sql/sql_outbox.ts";
import type { MysqlConnection } from "./query.ts";

/** A lease that ends too far in the future is of a clock that was set back. */
const IS_VALID = `time BETWEEN ${NOW} AND ${NOW} + ${2 * LONGEST_LEASE * 1_000}`;
const RENEW = `UPDATE muon_outbox_locks SET owner = $2, time = ${NOW} + $3 WHERE name = SHA2($1, 256)
  AND (owner = $2 OR NOT ${IS_VALID})`;
const ADD = `INSERT IGNORE INTO muon_outbox_locks VALUES (SHA2($1, 256), ${NOW} + $3, $2)`;
const END = "UPDATE muon_outbox_locks SET time = 0 WHERE name = SHA2($1, 256) AND owner = $2";

/** Takes or renews the leases of a lane. Returns `false` if another process has either. */
export async function takeLease(
  on: MysqlConnection,
  { own, shared }: LaneLease,
  { owner, ms }: { readonly owner: string; readonly ms: number },
): Promise<boolean> {
  async function take(name: string, as: string): Promise<boolean> {
    const values = [rowNameOf(name), as, ms * 1_000];
    return (await on.change([RENEW, ...values])).affectedRows > 0 ||
      (await on.change([ADD, ...values])).affectedRows > 0;
  }
  return (shared === undefined || await take(shared, ALL_LANES)) && await take(own, prefixOf(shared) + owner);
}

/** Ends the own lease, and the shared lease unless another lane is being published. */
export async function freeLease(
  on: MysqlConnection,
  { own, shared }: LaneLease,
  owner: string,
): Promise<void> {
  await on.change([END, rowNameOf(own), prefixOf(shared) + owner]);
  if (shared === undefined) return;
  const others = await on.query([
    `SELECT 1 FROM muon_outbox_locks WHERE ${IS_VALID} AND LOCATE($1, owner) = 1 LIMIT 1`,
    prefixOf(shared),
  ]);
  if (others.length === 0) await on.change([END, rowNameOf(shared), ALL_LANES]);
}

function rowNameOf(lease: string): string {
  return JSON.stringify(["lane", lease]);
}

/** The table has only the hashes of names, so the owners of a broker's leases begin alike. */
function prefixOf(shared: string | undefined): string {
  return shared === undefined ? "" : `${fnv1a64(utf8(shared))} `;
}
