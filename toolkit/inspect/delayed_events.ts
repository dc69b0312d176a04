/**
 * Finds and delivers the delayed events of the mesh: in the broker, in the outbox of `--kv`, and in the outboxes of all
 * nodes.
 *
 * @module
 */

import { processesOf, queryEachNode } from "../../os/shared/registered_nodes.ts";
import type { NodeReadFailure } from "../../os/shared/recordings.ts";
import {
  type DelayedEventSource,
  deliverNow,
  listDelayedEvents,
  mergeDelayedEventLists,
  scheduledQueryOf,
} from "../../runtime/events/operator.ts";
import type { LaterList, ScheduledQuery } from "../../runtime/base/model/event.ts";
import { redact } from "../../runtime/base/log/redact.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { withKvOutboxes } from "./backlog.ts";
import { type NodeQueryOptions, queryEachProcess } from "./dead_letters.ts";

type CommandDependencies = Pick<CommandLine, "broker" | "mesh" | "system">;

/** The delayed events that one source has found. A source is the broker, the outbox of `--kv`, or one node. */
interface SearchResult extends LaterList {
  /** Delivers one of these events immediately. Returns whether the event was still waiting. */
  deliver(name: Readonly<Record<"topic" | "id", string>>): Promise<boolean>;
}

/** The default for how long a node may search its outboxes, in ms. */
const DEFAULT_SEARCH_TIMEOUT = 10_000;

/**
 * Lists delayed events.
 *
 * @throws {MuonError} `invalid_argument`, if the query is invalid.
 */
export async function readLater(
  line: CommandDependencies,
  rawQuery: { readonly [Name in keyof ScheduledQuery]?: unknown },
  options: NodeQueryOptions,
): Promise<LaterList> {
  const query = scheduledQueryOf(rawQuery);
  return mergeDelayedEventLists(await searchDelayedEvents(line, query, options), query.limit);
}

/**
 * Delivers a delayed event immediately, and returns its topic.
 *
 * @throws {MuonError} `not_found`, if there is no such event; `invalid_argument`, if the id does not name one event.
 */
export async function deliverEventNow(
  line: CommandDependencies,
  rawQuery: { readonly topic: unknown; readonly id: unknown },
  options: NodeQueryOptions,
): Promise<string> {
  const query = scheduledQueryOf(rawQuery);
  const { id } = query;
  if (id === undefined) throw new MuonError("invalid_argument", "Name the id of the event");
  const searchResults = await searchDelayedEvents(line, query, options);
  const { events, problems } = mergeDelayedEventLists(searchResults, query.limit);
  const topics = [...new Set(events.map(({ topic }) => topic))];
  if (topics.length > 1) {
    throw new MuonError(
      "invalid_argument",
      `Several topics have an event ${id}. Choose with --topic: ${topics.join(", ")}`,
    );
  }
  const [topic] = topics;
  // Request the delivery from only one source. Many nodes share an outbox, and if all got the request, a slow node
  // could deliver a timer that the event's handler has just set again.
  const resultWithEvents = searchResults.find(({ events }) => events.length > 0);
  if (topic !== undefined && await resultWithEvents!.deliver({ topic, id })) return topic;
  throw new MuonError("not_found", [`No event ${id} waits for later`, ...problems].join(". "));
}

async function searchDelayedEvents(
  line: CommandDependencies,
  query: ScheduledQuery,
  { timeout = DEFAULT_SEARCH_TIMEOUT, records, signal }: NodeQueryOptions,
): Promise<readonly SearchResult[]> {
  const directSearches = (await directlyReadableStores(line)).map(async (
    eventStore,
  ): Promise<SearchResult> => ({
    ...await listDelayedEvents([eventStore], query),
    deliver: (name) => deliverNow([eventStore], name),
  }));
  const nodes = await queryEachNode(
    processesOf(records),
    ({ record, node }) =>
      searchNode(line, query, { records: [{ ...record, nodes: [node] }], signal, timeout }),
  );
  return [...await Promise.all(directSearches), ...nodes];
}

async function searchNode(
  line: CommandDependencies,
  query: ScheduledQuery,
  node: NodeQueryOptions,
): Promise<SearchResult> {
  const { results: [list], unread } = await queryEachProcess(line, {
    ...node,
    endpoint: "Debug.Later",
    input: query,
    read: sanitizeList,
  });
  return {
    ...list ?? { events: [], problems: unread.map(problemOf) },
    async deliver(input) {
      const readDeliveredFlag = ({ delivered }: { readonly delivered: unknown }): boolean =>
        delivered === true;
      const { results, unread: [failed] } = await queryEachProcess(line, {
        ...node,
        endpoint: "Debug.DeliverNow",
        input,
        read: readDeliveredFlag,
      });
      if (failed !== undefined) throw failed.error;
      return results.includes(true);
    },
  };
}

/** Returns the stores of delayed events that the command can read without a node: the broker, and the outbox of `--kv`. */
async function directlyReadableStores(line: CommandDependencies): Promise<readonly DelayedEventSource[]> {
  const broker = await line.broker();
  const store: DelayedEventSource["messages"] = {
    findScheduled: async (query) =>
      await withKvOutboxes(line, async ({ keepers }) => {
        const eventsPerStore = await Promise.all(
          keepers.map(({ messages }) => messages.findScheduled?.(query) ?? []),
        );
        return eventsPerStore.flat();
      }) ?? [],
    deliverNow: async (topic, id) =>
      await withKvOutboxes(line, ({ keepers }) => deliverNow(keepers, { topic, id })) ?? false,
  };
  return [...broker.can.schedule ? [{ name: "broker", messages: broker }] : [], {
    name: "outbox kv",
    messages: store,
  }];
}

function problemOf({ record, error }: NodeReadFailure): string {
  return `A node of ${record.name} does not show its outboxes: ${redact(error.detail)}`;
}

/** Sanitizes a node's response, because any program can register as a node and respond with anything. */
function sanitizeList({ events, problems }: LaterList, service: string): LaterList {
  return {
    events: events.filter(({ id, topic, at, keptIn, event }) =>
      [id, topic, keptIn, event].every((text) => typeof text === "string") && typeof at === "number" &&
      new Date(at).getTime() >= 0
    ),
    problems: problems.map((problem) => `${service}: ${problem}`),
  };
}
