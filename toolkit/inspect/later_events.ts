/**
 * The events for later of the mesh: in the broker, in the outbox of `--kv`, and in the outboxes of all nodes.
 *
 * @module
 */

import { askEach, lacksEndpoint, processesOf } from "../../os/nodes/places.ts";
import type { Unread } from "../../os/nodes/recordings.ts";
import {
  deliverNow,
  type Keeper,
  listLater,
  mergeLists,
  scheduledQueryOf,
} from "../../runtime/events/later_events.ts";
import type { LaterList, ScheduledQuery } from "../../runtime/model/event.ts";
import { redact } from "../../runtime/system/redact.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { withOwnStore } from "./backlog.ts";
import { type Asking, askNodes } from "./dead_letters.ts";

type Line = Pick<CommandLine, "broker" | "mesh" | "system">;

/** What the broker, the outbox of `--kv` or one node has found. */
interface Finding extends LaterList {
  /** Delivers one of these events now. Returns whether it still waited. */
  deliver(name: Readonly<Record<"topic" | "id", string>>): Promise<boolean>;
}

/** How long a node may search its outboxes, if no timeout is given, in ms. */
const PATIENCE = 10_000;

/**
 * Lists events for later.
 *
 * @throws {MuonError} `invalid_argument`, if the query is invalid.
 */
export async function readLater(
  line: Line,
  wanted: { readonly [Name in keyof ScheduledQuery]?: unknown },
  how: Asking,
): Promise<LaterList> {
  const query = scheduledQueryOf(wanted);
  return mergeLists(await search(line, query, how), query.limit);
}

/**
 * Delivers an event for later now, and returns its topic.
 *
 * @throws {MuonError} `not_found`, if there is no such event; `invalid_argument`, if the id does not name one event.
 */
export async function deliverEventNow(
  line: Line,
  wanted: { readonly topic: unknown; readonly id: unknown },
  how: Asking,
): Promise<string> {
  const query = scheduledQueryOf(wanted);
  const { id } = query;
  if (id === undefined) throw new MuonError("invalid_argument", "Name the id of the event");
  const findings = await search(line, query, how);
  const { events, problems } = mergeLists(findings, query.limit);
  const topics = [...new Set(events.map(({ topic }) => topic))];
  if (topics.length > 1) {
    throw new MuonError(
      "invalid_argument",
      `Several topics have an event ${id}. Choose with --topic: ${topics.join(", ")}`,
    );
  }
  const [topic] = topics;
  // Many nodes share an outbox. If all were asked, a slow node could deliver the timer that the handler has just set again.
  const holder = findings.find(({ events }) => events.length > 0);
  if (topic !== undefined && await holder!.deliver({ topic, id })) return topic;
  throw new MuonError("not_found", [`No event ${id} waits for later`, ...problems].join(". "));
}

async function search(
  line: Line,
  query: ScheduledQuery,
  { timeout = PATIENCE, records, signal }: Asking,
): Promise<readonly Finding[]> {
  const own = (await ownKeepers(line)).map(async (keeper): Promise<Finding> => ({
    ...await listLater([keeper], query),
    deliver: (name) => deliverNow([keeper], name),
  }));
  const nodes = await askEach(
    processesOf(records),
    ({ record, node }) =>
      searchNode(line, query, { records: [{ ...record, nodes: [node] }], signal, timeout }),
  );
  return [...await Promise.all(own), ...nodes];
}

async function searchNode(line: Line, query: ScheduledQuery, node: Asking): Promise<Finding> {
  const { results: [list], unread } = await askNodes(line, {
    ...node,
    endpoint: "Debug.Later",
    input: query,
    read: asList,
  });
  return {
    ...list ?? { events: [], problems: unread.map(problemOf) },
    async deliver(input) {
      const read = ({ delivered }: { readonly delivered: unknown }): boolean => delivered === true;
      const { results, unread: [failed] } = await askNodes(line, {
        ...node,
        endpoint: "Debug.DeliverNow",
        input,
        read,
      });
      if (failed !== undefined) throw failed.error;
      return results.includes(true);
    },
  };
}

/** Returns what the command reaches without a node. */
async function ownKeepers(line: Line): Promise<readonly Keeper[]> {
  const broker = await line.broker();
  const store: Keeper["messages"] = {
    findScheduled: async (query) =>
      await withOwnStore(line, async ({ keepers }) => {
        const found = await Promise.all(keepers.map(({ messages }) => messages.findScheduled?.(query) ?? []));
        return found.flat();
      }) ?? [],
    deliverNow: async (topic, id) =>
      await withOwnStore(line, ({ keepers }) => deliverNow(keepers, { topic, id })) ?? false,
  };
  return [...broker.can.schedule ? [{ name: "broker", messages: broker }] : [], {
    name: "outbox kv",
    messages: store,
  }];
}

function problemOf({ record, error }: Unread): string {
  const reason = lacksEndpoint(error) ? "it runs an earlier release" : redact(error.detail);
  return `A node of ${record.name} does not show its outboxes: ${reason}`;
}

/** Any program can be a node, and respond with anything. */
function asList({ events, problems }: LaterList, service: string): LaterList {
  return {
    events: events.filter(({ id, topic, at, keptIn, event }) =>
      [id, topic, keptIn, event].every((text) => typeof text === "string") && typeof at === "number" &&
      new Date(at).getTime() >= 0
    ),
    problems: problems.map((problem) => `${service}: ${problem}`),
  };
}
