/**
 * Stores the results of handlers in the `postgres` broker. If the server refuses one result, the other results are
 * still stored.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { BrokerDatabase } from "./server.ts";

const REPORT_SQL = "SELECT muon_broker_report($1, $2, $3::text::bigint[], $4::text::json) AS buried";
const GRANT_ADVICE = "Grant this role SELECT, INSERT, UPDATE and DELETE on the broker's tables";

/** The result of handling an event, as input for `muon_broker_report`. A result with only a position is a success. */
export interface EventResult {
  /** The position of the event. */
  readonly position: string;
  /** The number of attempts so far. */
  readonly attempt?: number;
  /** When the event is due again, in ms from now. */
  readonly delay?: number;
  /** Whether the event's last attempt has ended without a result. */
  readonly interrupted?: boolean;
  /** Why the attempt before a retry has failed. */
  readonly error?: string | undefined;
  /** The reason for giving up on the event. If it is set, the event becomes a dead letter. */
  readonly reason?: string;
}

/** The consumer that reports results. */
export interface ReportingConsumer {
  /** The consumer's id. */
  readonly id: number;
  /** The id of the consumer's queue. */
  readonly queue: string;
  /** Called with the number of new dead letters. */
  readonly onDeadLetters: (letters: number) => void;
}

/**
 * Stores results in one transaction, or in several if the server refuses some. Returns the errors of the refused results.
 *
 * @throws {MuonError} If the server is unreachable.
 */
export async function storeResults(
  server: BrokerDatabase,
  consumer: ReportingConsumer,
  results: readonly EventResult[],
): Promise<ReadonlyMap<EventResult, MuonError>> {
  const errorsByResult = new Map<EventResult, MuonError>();
  const batches = [results];
  for (const batch of batches) {
    try {
      await reportBatch(server, consumer, batch);
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (error.status === "unavailable" || error.status === "canceled") throw error;
      const smallerBatches = splitRefusedBatch(batch, error);
      if (smallerBatches.length > 1) batches.push(...smallerBatches);
      else for (const result of batch) errorsByResult.set(result, toRefusalError(server, error));
    }
  }
  return errorsByResult;
}

async function reportBatch(
  server: BrokerDatabase,
  consumer: ReportingConsumer,
  results: readonly EventResult[],
): Promise<void> {
  const succeededPositions = results.flatMap(({ position, attempt }): string | [] =>
    attempt === undefined ? position : []
  );
  const unsuccessfulResults = results.filter(({ attempt }) => attempt !== undefined);
  const parameters = [
    consumer.queue,
    consumer.id,
    `{${succeededPositions}}`,
    JSON.stringify(unsuccessfulResults),
  ];
  const [row] = await server.consumerClient.run((session) =>
    session.prepared<{ buried: number }>(REPORT_SQL, parameters)
  );
  consumer.onDeadLetters(row!.buried);
}

/**
 * Splits a refused batch into smaller batches to retry: first by kind, then into single results. A missing privilege or
 * a full disk refuses all results of a kind, while a trigger or a constraint may refuse a single row.
 */
function splitRefusedBatch(results: readonly EventResult[], error: MuonError): (readonly EventResult[])[] {
  const resultsOfEachKind = [...Map.groupBy(results, kindOf).values()];
  return resultsOfEachKind.length > 1 || failureOf(error) !== undefined
    ? resultsOfEachKind
    : results.map((result) => [result]);
}

function kindOf({ attempt, reason }: EventResult): "success" | "retry" | "dead letter" {
  if (attempt === undefined) return "success";
  return reason === undefined ? "retry" : "dead letter";
}

function toRefusalError({ consumerClient }: BrokerDatabase, error: MuonError): MuonError {
  const { cause } = error;
  const failureKind = failureOf(error);
  if (failureKind === undefined) return consumerClient.error("refused", messageOf(cause), cause);
  return failureKind === "denied"
    ? consumerClient.error(failureKind, `${messageOf(cause)}. ${GRANT_ADVICE}`, cause)
    : error;
}
