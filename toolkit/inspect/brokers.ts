/**
 * Queries each broker separately, so that one broker's outage does not hide the results of the others.
 *
 * @module
 */

import type { Broker } from "../../runtime/broker/broker.ts";
import { normalizedServerName } from "../../runtime/events/operator.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";

/** A broker that could not be queried. */
export interface UnreadBroker {
  /** The broker. */
  readonly broker: Broker;
  /** The broker's name and server addresses, without credentials. */
  readonly name: string;
  /** The error with which the query failed. */
  readonly error: unknown;
}

/** Options of {@link queryBrokers}. */
export interface BrokerQueryOptions<T> {
  /** Runs the query on one broker. */
  readonly queryBroker: (broker: Broker) => Promise<T>;
  /** Cancels the wait. */
  readonly signal: AbortSignal;
  /** How long a broker may take, in ms. @default {as long as its driver waits} */
  readonly timeout?: number | undefined;
}

/**
 * Runs a query on each of the given brokers. Returns the results, and the brokers that failed.
 *
 * @throws {MuonError} The broker's error, if no topic is routed to an external broker, so that there is only one
 *   broker.
 */
export async function queryBrokers<T>(
  line: Pick<CommandLine, "broker" | "system">,
  brokers: readonly Broker[],
  { queryBroker, signal, timeout }: BrokerQueryOptions<T>,
): Promise<{ readonly results: readonly T[]; readonly unreadBrokers: readonly UnreadBroker[] }> {
  const isOnlyBroker = (await line.broker()).externalRoutes === undefined;
  using deadline = timeout === undefined ? undefined : deadlineIn(line.system.clock, timeout);
  const unreadBrokers: UnreadBroker[] = [];
  const results = await Promise.all(brokers.map(async (broker) => {
    try {
      return [
        await (deadline
          ? until(AbortSignal.any([deadline.signal, signal]), queryBroker(broker))
          : queryBroker(broker)),
      ];
    } catch (thrown) {
      const error = deadline?.signal.aborted
        ? new MuonError("deadline_exceeded", `The broker has not responded within ${timeout} ms`, {
          id: "muon.broker",
        })
        : thrown;
      if (isOnlyBroker || signal.aborted) throw error;
      unreadBrokers.push({ broker, name: normalizedServerName(broker.name, broker.address), error });
      return [];
    }
  }));
  return { results: results.flat(), unreadBrokers };
}

/** Merges lists of failed brokers, so that each broker appears once. */
export function mergeUnreadBrokers(...lists: readonly (readonly UnreadBroker[])[]): readonly UnreadBroker[] {
  return [...new Map(lists.flat().map((unread) => [unread.name, unread])).values()];
}
