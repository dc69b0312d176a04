/**
 * The events that wait: in the queues of the broker or of the nodes, in outboxes, and in the file of the default broker.
 *
 * @module
 */

import { KV } from "../../os/kv/kinds.ts";
import { stores } from "../../os/kv/stores.ts";
import { lacksEndpoint } from "../../os/nodes/places.ts";
import type { Unread } from "../../os/nodes/recordings.ts";
import type { Broker } from "../../runtime/broker/broker.ts";
import { brokerOf, brokersFor, brokersIn, routesOf } from "../../runtime/broker/routes.ts";
import {
  type LaneState,
  type ListedQueue,
  type NodeBacklog,
  type OutboxState,
  sumOfQueues,
} from "../../runtime/model/event.ts";
import { type Outboxes, outboxes } from "../../runtime/events/outboxes.ts";
import { deadlineIn, until } from "../../runtime/mesh/phases.ts";
import { fileIn } from "../../runtime/system/namespace.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { askBrokers, type UnreadBroker } from "./brokers.ts";
import { type Asking, askNodes } from "./dead_letters.ts";

type Line = Pick<CommandLine, "broker" | "mesh" | "system">;

/** How long the broker and the store have to count, if no timeout is given, in ms. */
const PATIENCE = 30_000;

/** Nodes of earlier releases, for each command. They log each request for their backlog as an error. */
const LACKING = new WeakMap<Line, Set<string>>();

/** The events that wait. */
export interface Backlog {
  /** The queues, by topic and name. */
  readonly queues: readonly ListedQueue[];
  /** The events that the broker keeps for later. */
  readonly scheduled: readonly {
    readonly topic: string;
    readonly count: number;
    readonly next?: number | undefined;
  }[];
  /** The outboxes that have events, or cannot be read. `name` says where each is. */
  readonly outboxes: readonly Omit<OutboxState, "store">[];
  /** The file of the default broker, if another broker is in use and events wait there that nobody handles. */
  readonly left?: { readonly path: string; readonly queues: readonly ListedQueue[] };
  /** Those of `queues` and `scheduled` that are on the own broker, although their topics are external. @default {none} */
  readonly stranded?: Pick<Backlog, "queues" | "scheduled">;
  /** The nodes whose events are missing. */
  readonly unread: readonly Unread[];
  /** The brokers whose events are missing. @default {none} */
  readonly unreadBrokers?: readonly UnreadBroker[];
}

/**
 * Counts the events that wait.
 *
 * @param how `patience`: how long the broker and the store may take, in ms.
 * @throws {MuonError} If there is only one broker, and it cannot be read.
 */
export async function readBacklog(
  line: Line,
  { patience = PATIENCE, topic, ...how }: Asking & {
    readonly patience?: number | undefined;
    /** Leaves out the external brokers of other topics. @default {all brokers} */
    readonly topic?: string | undefined;
  },
): Promise<Backlog> {
  const broker = await line.broker();
  const storing = brokersIn(broker).filter(({ can, queues }) => can.durable && queues !== undefined);
  const count = async (one: Broker) => {
    const routes = routesOf(broker);
    const [queues = [], scheduled = [], stranded] = await Promise.all([
      storing.includes(one) ? one.queues!() : undefined,
      one.scheduled?.(),
      one === routes?.own ? routes.findLeftEvents() : undefined,
    ]);
    return { queues: [...queues, ...stranded?.queues ?? []], scheduled, stranded };
  };
  const lacking = LACKING.get(line) ?? new Set();
  const records = how.records.map((record) => ({
    ...record,
    nodes: record.nodes.filter(({ id }) => !lacking.has(id)),
  }));
  using deadline = deadlineIn(line.system.clock, patience);
  const inTime = <T>(what: string, work: Promise<T>) =>
    until(AbortSignal.any([deadline.signal, how.signal]), work).catch((error) => {
      if (!deadline.signal.aborted) throw error;
      throw new MuonError("deadline_exceeded", `The ${what} has not responded within ${patience} ms`, {
        id: `muon.${what}`,
      });
    });
  const [{ results: stored, unreadBrokers }, nodes, own, left] = await Promise.all([
    askBrokers(line, brokersFor(broker, topic), { ask: count, signal: how.signal, timeout: patience }),
    askNodes(line, { ...how, records, endpoint: "Debug.Backlog", read: asBacklog }),
    inTime("kv", withOwnStore(line, (open) => open.states())).catch((error): OutboxState[] => [
      { name: "kv", lanes: [], refused: 0, problem: MuonError.from(error).detail },
    ]),
    // It is only a hint, and the file may be another program's.
    inTime("broker", leftBehind(line, broker)).catch(() => undefined),
  ]);
  for (const { node, error } of nodes.unread) {
    if (lacksEndpoint(error)) LACKING.set(line, lacking.add(node.id));
  }
  // All nodes of a service, and all users of a store, see the same outbox.
  const all = [...nodes.results.flatMap(({ outboxes }) => outboxes), ...own ?? []]
    .map(({ store, name, ...state }) => ({ name: store === undefined ? name : `kv ${store}`, ...state }))
    .filter(({ lanes, refused, problem, stranded }) =>
      lanes.length > 0 || refused > 0 || problem !== undefined || stranded !== undefined
    );
  const inMemory = nodes.results.flatMap(({ queues }) => queues).filter(({ topic }) =>
    !storing.includes(brokerOf(broker, topic))
  );
  const stranded = stored.find(({ stranded }) => stranded?.queues.length || stranded?.scheduled.length)
    ?.stranded;
  const queues = [...stored.flatMap(({ queues }) => queues), ...sumOfQueues(inMemory)];
  return {
    queues: queues.filter(({ queue, waiting }) => queue !== "" || waiting > 0)
      .sort((a, b) => a.topic.localeCompare(b.topic) || a.queue.localeCompare(b.queue)),
    scheduled: stored.flatMap(({ scheduled }) => scheduled),
    outboxes: [...new Map(all.map((outbox) => [outbox.name, outbox])).values()],
    ...left && { left },
    ...stranded && { stranded },
    ...unreadBrokers.length > 0 && { unreadBrokers },
    // Earlier releases lack the endpoint.
    unread: nodes.unread.filter(({ error }) => !lacksEndpoint(error)),
  };
}

/** Moves the events of one broker to another, in the store of `--kv` and in the outboxes of all nodes. */
export async function reassignEvents(
  line: Line,
  { from, to, ...how }: Asking & { readonly from: string; readonly to: string },
): Promise<{ readonly moved: number; readonly unread: readonly Unread[] }> {
  const own = await withOwnStore(line, (open) => open.reassign(from, to)) ?? 0;
  const { results, unread } = await askNodes(line, {
    ...how,
    timeout: how.timeout ?? PATIENCE,
    endpoint: "Debug.Reassign",
    input: { from, to },
    read: ({ moved }: { readonly moved: number }) => Number(moved) || 0,
  });
  return {
    moved: results.reduce((sum, moved) => sum + moved, own),
    unread: unread.filter(({ error }) => !lacksEndpoint(error)),
  };
}

/** Returns the name by which outboxes know the broker of a command. */
export async function brokerNameOf(line: Pick<Line, "mesh">): Promise<string> {
  return (await line.mesh()).use({ name: "broker name", open: ({ brokerName }) => brokerName() });
}

/** Works with the outbox of `--kv`, without publishing its events. Does not create the default file. */
export async function withOwnStore<T>(
  line: Line,
  work: (open: Outboxes) => Promise<T>,
): Promise<T | undefined> {
  const mesh = await line.mesh();
  const url = mesh.use(stores).urlOf("");
  if (url === "sqlite:" && await defaultFile(line, "kv.db") === undefined) return undefined;
  const store = mesh.use(stores).create(url, KV);
  try {
    store.leaveEvents();
    await store.ready();
    return await work(mesh.use(outboxes));
  } finally {
    await store.close();
  }
}

async function leftBehind(line: Line, { name }: Broker): Promise<Backlog["left"]> {
  const path = name === "sqlite" || name === "memory" ? undefined : await defaultFile(line, "events.db");
  if (path === undefined) return undefined;
  const { createSqliteBroker } = await import("../../runtime/broker/sqlite/sqlite.ts");
  await using broker = createSqliteBroker({ system: line.system, path });
  const queues = (await broker.queues?.() ?? []).filter(({ members, waiting }) =>
    members === 0 && waiting > 0
  );
  return queues.length === 0 ? undefined : { path, queues };
}

/** Returns the path of a file of the default store or broker, if that file exists. */
export async function defaultFile(line: Line, name: string): Promise<string | undefined> {
  const [{ platform }, { namespace }] = [line.system, (await line.mesh()).registry];
  const path = fileIn(namespace, `${platform.stateDirectory}/muon/${name}`);
  return await platform.files?.stat(path) === undefined ? undefined : path;
}

/** Any program can be a node, and respond with anything. */
function asBacklog({ queues, outboxes }: NodeBacklog, service: string): NodeBacklog {
  const count = (value: unknown) => Number(value) || 0;
  const time = (value: unknown) =>
    typeof value === "number" && new Date(value).getTime() >= 0 ? value : undefined;
  return {
    queues: queues.map(({ topic, queue, members, waiting, oldest }) => (
      {
        topic: String(topic),
        queue: String(queue),
        members: count(members),
        waiting: count(waiting),
        oldest: time(oldest),
      }
    )),
    outboxes: outboxes.map(({ name, store, lanes, refused, problem, stranded }) => ({
      name: `${service} ${name}`,
      ...store && { store: String(store) },
      ...problem && { problem: String(problem) },
      ...stranded &&
        { stranded: stranded.map(({ table, events }) => ({ table: String(table), events: count(events) })) },
      refused: count(refused),
      lanes: lanes.map(({ broker, waiting, oldest, scheduled, next }): LaneState => (
        {
          broker: String(broker),
          waiting: count(waiting),
          oldest: time(oldest),
          scheduled: count(scheduled),
          next: time(next),
        }
      )),
    })),
  };
}
