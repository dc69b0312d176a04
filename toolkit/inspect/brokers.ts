/**
 * Asks each broker by itself, so that the outage of one broker hides nothing of the others.
 *
 * @module
 */

import type { Broker } from "../../runtime/broker/broker.ts";
import { routesOf } from "../../runtime/broker/routes.ts";
import { placeName } from "../../runtime/events/broker_name.ts";
import { deadlineIn, until } from "../../runtime/mesh/phases.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";

/** A broker that could not be asked. */
export interface UnreadBroker {
  /** The broker. */
  readonly broker: Broker;
  /** Its name and servers, without credentials. */
  readonly name: string;
  /** Why it has not responded. */
  readonly error: unknown;
}

/** Options of {@link askBrokers}. */
export interface BrokerQuestion<T> {
  /** Asks one broker. */
  readonly ask: (broker: Broker) => Promise<T>;
  /** Cancels the wait. */
  readonly signal: AbortSignal;
  /** How long a broker may take, in ms. @default {as long as its driver waits} */
  readonly timeout?: number | undefined;
}

/**
 * Returns the responses of some of a command's brokers, and the brokers that have failed.
 *
 * @throws {MuonError} The broker's error, if the command has no external topics, and so only one broker.
 */
export async function askBrokers<T>(
  line: Pick<CommandLine, "broker" | "system">,
  brokers: readonly Broker[],
  { ask, signal, timeout }: BrokerQuestion<T>,
): Promise<{ readonly results: readonly T[]; readonly unreadBrokers: readonly UnreadBroker[] }> {
  const isAlone = routesOf(await line.broker()) === undefined;
  using deadline = timeout === undefined ? undefined : deadlineIn(line.system.clock, timeout);
  const unreadBrokers: UnreadBroker[] = [];
  const results = await Promise.all(brokers.map(async (broker) => {
    try {
      return [
        await (deadline ? until(AbortSignal.any([deadline.signal, signal]), ask(broker)) : ask(broker)),
      ];
    } catch (thrown) {
      const error = deadline?.signal.aborted
        ? new MuonError("deadline_exceeded", `The broker has not responded within ${timeout} ms`, {
          id: "muon.broker",
        })
        : thrown;
      if (isAlone || signal.aborted) throw error;
      unreadBrokers.push({ broker, name: placeName(broker.name, broker.address), error });
      return [];
    }
  }));
  return { results: results.flat(), unreadBrokers };
}

/** Returns each broker of some lists once. */
export function eachOnce(...lists: readonly (readonly UnreadBroker[])[]): readonly UnreadBroker[] {
  return [...new Map(lists.flat().map((unread) => [unread.name, unread])).values()];
}
