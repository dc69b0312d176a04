/**
 * Stores the results of handlers in the `postgres` broker. A result that the server refuses does not fail the others.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import type { Server } from "./server.ts";

const REPORT = "SELECT muon_broker_report($1, $2, $3::text::bigint[], $4::text::json) AS buried";
const GRANT = "Grant this role SELECT, INSERT, UPDATE and DELETE on the broker's tables";

/** An entry for `muon_broker_report`. With only a position, it is a success. */
export interface Result {
  /** The position of the event. */
  readonly position: string;
  /** The number of attempts so far. */
  readonly attempt?: number;
  /** When the event is due again, in ms from now. */
  readonly delay?: number;
  /** Whether the event's last attempt has ended without a result. */
  readonly interrupted?: boolean;
  /** Makes the event a dead letter. */
  readonly reason?: string;
}

/** The member that reports. */
export interface Reporter {
  /** Its id. */
  readonly id: number;
  /** The id of its queue. */
  readonly queue: string;
  /** Called with the number of new dead letters. */
  readonly buried: (letters: number) => void;
}

/**
 * Stores results in one transaction, or in several if the server refuses some. Returns the errors of the refused results.
 *
 * @throws {MuonError} If the server is away.
 */
export async function storeResults(
  server: Server,
  member: Reporter,
  results: readonly Result[],
): Promise<ReadonlyMap<Result, MuonError>> {
  const refused = new Map<Result, MuonError>();
  const batches = [results];
  for (const batch of batches) {
    try {
      await report(server, member, batch);
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (error.status === "unavailable" || error.status === "canceled") throw error;
      const parts = split(batch, error);
      if (parts.length > 1) batches.push(...parts);
      else for (const result of batch) refused.set(result, explain(server, error));
    }
  }
  return refused;
}

async function report(server: Server, member: Reporter, results: readonly Result[]): Promise<void> {
  const done = results.flatMap(({ position, attempt }): string | [] => attempt === undefined ? position : []);
  const others = results.filter(({ attempt }) => attempt !== undefined);
  const parameters = [member.queue, member.id, `{${done}}`, JSON.stringify(others)];
  const [row] = await server.members.run((session) =>
    session.prepared<{ buried: number }>(REPORT, parameters)
  );
  member.buried(row!.buried);
}

/** A missing privilege or a full disk refuses all results of a kind. A trigger or a constraint may refuse a single row. */
function split(results: readonly Result[], error: MuonError): (readonly Result[])[] {
  const kinds = [...Map.groupBy(results, kindOf).values()];
  return kinds.length > 1 || failureOf(error) !== undefined ? kinds : results.map((result) => [result]);
}

function kindOf({ attempt, reason }: Result): "success" | "retry" | "dead letter" {
  if (attempt === undefined) return "success";
  return reason === undefined ? "retry" : "dead letter";
}

function explain({ members }: Server, error: MuonError): MuonError {
  const { cause } = error;
  const failure = failureOf(error);
  if (failure === undefined) return members.error("refused", messageOf(cause), cause);
  return failure === "denied" ? members.error(failure, `${messageOf(cause)}. ${GRANT}`, cause) : error;
}
