/**
 * Finds, delivers and deletes the delayed events of the mesh: in the broker, in the outbox of `--kv`, and in the outboxes
 * of all nodes.
 *
 * @module
 */

import { databases } from "../../os/db/databases.ts";
import { stores } from "../../os/kv/stores.ts";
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

const NOT_FOUND_ADVICE =
  "An outbox in SQL is searched only while its service runs, and a queue only if you name it";

type CommandDependencies = Pick<CommandLine, "broker" | "mesh" | "system">;
type EventName = Readonly<Record<"topic" | "id", string>>;

/** The delayed events that one source has found. A source is the broker, the outbox of `--kv`, or one node. */
interface SearchResult extends LaterList {
  /** Delivers one of these events immediately. Returns whether the event was still waiting. */
  deliver(name: EventName): Promise<boolean>;
  /** Deletes one of these events. Returns whether the event was still waiting. */
  cancel(name: EventName): Promise<boolean>;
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
  const { name, sources, notFound } = await findDelayedEvent(line, rawQuery, options);
  // Request the delivery from only one source. Many nodes share an outbox, and if all got the request, a slow node
  // could deliver a timer that the event's handler has just set again.
  if (await sources[0]!.deliver(name)) return name.topic;
  throw notFound;
}

/**
 * Deletes a delayed event, and returns its topic.
 *
 * @throws {MuonError} `not_found`, if there is no such event; `invalid_argument`, if the id does not name one event.
 */
export async function cancelDelayedEvent(
  line: CommandDependencies,
  rawQuery: { readonly topic: unknown; readonly id: unknown },
  options: NodeQueryOptions,
): Promise<string> {
  const { name, sources, notFound } = await findDelayedEvent(line, rawQuery, options);
  // Many nodes share an outbox, so ask a further source only if it has shown another version of the timer.
  const canceledTimes = new Set<number>();
  for (const { events, cancel } of sources) {
    if (events.every(({ at }) => canceledTimes.has(at)) || !await cancel(name)) continue;
    for (const { at } of events) canceledTimes.add(at);
  }
  if (canceledTimes.size > 0) return name.topic;
  throw notFound;
}

/** Returns the only delayed event that matches, the sources that have it, and the error to throw if it is gone by then. */
async function findDelayedEvent(
  line: CommandDependencies,
  rawQuery: { readonly topic: unknown; readonly id: unknown },
  options: NodeQueryOptions,
): Promise<{ name: EventName; sources: readonly SearchResult[]; notFound: MuonError }> {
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
  const notFound = new MuonError(
    "not_found",
    [`No event ${id} waits for later`, ...problems, NOT_FOUND_ADVICE].join(". "),
  );
  if (topic === undefined) throw notFound;
  return { name: { topic, id }, sources: searchResults.filter(({ events }) => events.length > 0), notFound };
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
    cancel: (name) => cancelDirectly(line, name),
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
  /** Calls an endpoint of the node, and returns a flag of its response. */
  async function change(
    input: EventName,
    { endpoint, flag }: Record<"endpoint" | "flag", string>,
  ): Promise<boolean> {
    const read = (response: Readonly<Record<string, unknown>>): boolean => response[flag] === true;
    const { results, unread: [failed] } = await queryEachProcess(line, { ...node, endpoint, input, read });
    if (failed !== undefined) throw failed.error;
    return results.includes(true);
  }
  return {
    ...list ?? { events: [], problems: unread.map(problemOf) },
    deliver: (name) => change(name, { endpoint: "Debug.DeliverNow", flag: "delivered" }),
    cancel: (name) => change(name, { endpoint: "Debug.CancelEvent", flag: "canceled" }),
  };
}

/** Deletes a timer in the command's own broker and default stores, and leaves the other events there to the services. */
async function cancelDirectly(line: CommandDependencies, { topic, id }: EventName): Promise<boolean> {
  const mesh = await line.mesh();
  for (const storesByName of [mesh.use(stores), mesh.use(databases)]) storesByName.of("").leaveEvents();
  return await mesh.cancelEvent(topic, id);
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
