/**
 * Counts the events that wait for delivery: in the queues of the broker or of the nodes, in outboxes, and in the
 * default broker's file.
 *
 * @module
 */

import { KV_STORE_KIND } from "../../os/kv/kinds.ts";
import { stores } from "../../os/kv/stores.ts";
import { lacksEndpoint } from "../../os/shared/registered_nodes.ts";
import type { NodeReadFailure } from "../../os/shared/recordings.ts";
import type { Broker } from "../../runtime/broker/broker.ts";
import { allBrokersOf, brokerOf, brokersForTopic } from "../../runtime/broker/routes.ts";
import {
  type LaneState,
  type ListedQueue,
  type NodeBacklog,
  type OutboxState,
  sumOfQueues,
} from "../../runtime/base/model/event.ts";
import { type Outboxes, outboxes } from "../../runtime/events/outboxes.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import { fileInNamespace } from "../../runtime/base/system/namespace.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { CommandLine } from "../process/command_line.ts";
import { queryBrokers, type UnreadBroker } from "./brokers.ts";
import { type NodeQueryOptions, queryEachProcess } from "./dead_letters.ts";

type CommandDependencies = Pick<CommandLine, "broker" | "mesh" | "system">;

/** The default for how long the broker and the store may take to count their events, in ms. */
const DEFAULT_COUNT_TIMEOUT = 30_000;

/** Counts of the events that wait for delivery. */
export interface Backlog {
  /** The queues, by topic and name. */
  readonly queues: readonly ListedQueue[];
  /** The delayed events that the broker holds, counted by topic. */
  readonly scheduled: readonly {
    readonly topic: string;
    readonly count: number;
    readonly next?: number | undefined;
  }[];
  /** The outboxes that hold events or cannot be read. `name` identifies the service or the store that has the outbox. */
  readonly outboxes: readonly Omit<OutboxState, "store">[];
  /**
   * The default broker's file and its queues, if another broker is in use and the file still holds events that nobody
   * handles.
   */
  readonly left?: { readonly path: string; readonly queues: readonly ListedQueue[] };
  /**
   * The entries of `queues` and `scheduled` that are still on muon's own broker, although their topics are routed to an
   * external broker. @default {none}
   */
  readonly stranded?: Pick<Backlog, "queues" | "scheduled">;
  /** The nodes that could not be queried. Their events are missing from the counts. */
  readonly unread: readonly NodeReadFailure[];
  /** The brokers that could not be queried. Their events are missing from the counts. @default {none} */
  readonly unreadBrokers?: readonly UnreadBroker[];
}

/**
 * Counts the events that wait for delivery.
 *
 * @param options `patience` is the timeout for the broker and the store, in ms.
 * @throws {MuonError} If there is only one broker, and it cannot be read.
 */
export async function readBacklog(
  line: CommandDependencies,
  { patience = DEFAULT_COUNT_TIMEOUT, topic, ...options }: NodeQueryOptions & {
    readonly patience?: number | undefined;
    /** If set, external brokers that do not carry this topic are skipped. @default {all brokers} */
    readonly topic?: string | undefined;
  },
): Promise<Backlog> {
  const broker = await line.broker();
  const durableBrokers = allBrokersOf(broker).filter(({ can, queues }) =>
    can.durable && queues !== undefined
  );
  const countOnBroker = async (candidate: Broker) => {
    const routes = broker.externalRoutes;
    const [queues = [], scheduled = [], stranded] = await Promise.all([
      durableBrokers.includes(candidate) ? candidate.queues!() : undefined,
      candidate.scheduled?.(),
      candidate === routes?.own ? routes.findLeftEvents() : undefined,
    ]);
    return { queues: [...queues, ...stranded?.queues ?? []], scheduled, stranded };
  };
  using deadline = deadlineIn(line.system.clock, patience);
  const withDeadline = <T>(component: string, work: Promise<T>) =>
    until(AbortSignal.any([deadline.signal, options.signal]), work).catch((error) => {
      if (!deadline.signal.aborted) throw error;
      throw new MuonError("deadline_exceeded", `The ${component} has not responded within ${patience} ms`, {
        id: `muon.${component}`,
      });
    });
  const [{ results: storedBacklogs, unreadBrokers }, nodeBacklogs, kvOutboxes, leftInDefaultBroker] =
    await Promise
      .all([
        queryBrokers(line, brokersForTopic(broker, topic), {
          queryBroker: countOnBroker,
          signal: options.signal,
          timeout: patience,
        }),
        queryEachProcess(line, { ...options, endpoint: "Debug.Backlog", read: asBacklog }),
        withDeadline("kv", withKvOutboxes(line, (open) => open.states())).catch((error): OutboxState[] => [
          { name: "kv", lanes: [], refused: 0, problem: MuonError.from(error).detail },
        ]),
        // Ignore errors: the leftover events are only a hint, and the file may belong to another program.
        withDeadline("broker", eventsLeftInDefaultBroker(line, broker)).catch(() => undefined),
      ]);
  // Outboxes are deduplicated by name below, because all nodes of a service, and all users of a store, report the same
  // outbox.
  const outboxStates = [...nodeBacklogs.results.flatMap(({ outboxes }) => outboxes), ...kvOutboxes ?? []]
    .map(({ store, name, ...state }) => ({ name: store === undefined ? name : `kv ${store}`, ...state }))
    .filter(({ lanes, refused, problem, stranded }) =>
      lanes.length > 0 || refused > 0 || problem !== undefined || stranded !== undefined
    );
  const inMemoryQueues = nodeBacklogs.results.flatMap(({ queues }) => queues).filter(({ topic }) =>
    !durableBrokers.includes(brokerOf(broker, topic))
  );
  const stranded = storedBacklogs.find(({ stranded }) =>
    stranded?.queues.length || stranded?.scheduled.length
  )
    ?.stranded;
  const queues = [...storedBacklogs.flatMap(({ queues }) => queues), ...sumOfQueues(inMemoryQueues)];
  return {
    queues: queues.filter(({ queue, waiting }) => queue !== "" || waiting > 0)
      .sort((a, b) => a.topic.localeCompare(b.topic) || a.queue.localeCompare(b.queue)),
    scheduled: storedBacklogs.flatMap(({ scheduled }) => scheduled),
    outboxes: [...new Map(outboxStates.map((outbox) => [outbox.name, outbox])).values()],
    ...leftInDefaultBroker && { left: leftInDefaultBroker },
    ...stranded && { stranded },
    ...unreadBrokers.length > 0 && { unreadBrokers },
    // Do not report the nodes of other frameworks, which lack the endpoint.
    unread: nodeBacklogs.unread.filter(({ error }) => !lacksEndpoint(error)),
  };
}

/**
 * Reassigns the outbox events that are destined for one broker to another broker. Covers the store of `--kv` and the
 * outboxes of all nodes.
 */
export async function reassignEvents(
  line: CommandDependencies,
  { from, to, ...options }: NodeQueryOptions & { readonly from: string; readonly to: string },
): Promise<{ readonly moved: number; readonly unread: readonly NodeReadFailure[] }> {
  const movedInKv = await withKvOutboxes(line, (open) => open.reassign(from, to)) ?? 0;
  const { results, unread } = await queryEachProcess(line, {
    ...options,
    timeout: options.timeout ?? DEFAULT_COUNT_TIMEOUT,
    endpoint: "Debug.Reassign",
    input: { from, to },
    read: ({ moved }: { readonly moved: number }) => Number(moved) || 0,
  });
  return {
    moved: results.reduce((sum, moved) => sum + moved, movedInKv),
    unread: unread.filter(({ error }) => !lacksEndpoint(error)),
  };
}

/** Returns the name under which outboxes record the broker that this command uses. */
export async function brokerNameOf(line: Pick<CommandDependencies, "mesh">): Promise<string> {
  return (await line.mesh()).use({ name: "broker name", open: ({ brokerName }) => brokerName() });
}

/**
 * Runs `work` on the outbox in the store of `--kv`, without publishing its events. Returns `undefined` if the store is
 * the default file and that file does not exist.
 */
export async function withKvOutboxes<T>(
  line: CommandDependencies,
  work: (open: Outboxes) => Promise<T>,
): Promise<T | undefined> {
  const mesh = await line.mesh();
  const url = mesh.use(stores).urlOf("");
  if (url === "sqlite:" && await existingDefaultFile(line, "kv.db") === undefined) return undefined;
  const store = mesh.use(stores).create(url, KV_STORE_KIND);
  try {
    store.leaveEvents();
    await store.ready();
    return await work(mesh.use(outboxes));
  } finally {
    await store.close();
  }
}

async function eventsLeftInDefaultBroker(
  line: CommandDependencies,
  { name }: Broker,
): Promise<Backlog["left"]> {
  const path = name === "sqlite" || name === "memory"
    ? undefined
    : await existingDefaultFile(line, "events.db");
  if (path === undefined) return undefined;
  const { createSqliteBroker } = await import("../../engines/sqlite/broker/sqlite.ts");
  await using broker = createSqliteBroker({ system: line.system, path });
  const queues = (await broker.queues?.() ?? []).filter(({ members, waiting }) =>
    members === 0 && waiting > 0
  );
  return queues.length === 0 ? undefined : { path, queues };
}

/** Returns the path of a file of the default store or broker, if that file exists. */
export async function existingDefaultFile(
  line: CommandDependencies,
  name: string,
): Promise<string | undefined> {
  const [{ platform }, { namespace }] = [line.system, (await line.mesh()).registry];
  const path = fileInNamespace(namespace, `${platform.stateDirectory}/muon/${name}`, platform);
  return await platform.files?.stat(path) === undefined ? undefined : path;
}

/** Sanitizes a node's response, because any program can register as a node and respond with anything. */
function asBacklog({ queues, outboxes }: NodeBacklog, service: string): NodeBacklog {
  const asCount = (value: unknown) => Number(value) || 0;
  const asTime = (value: unknown) =>
    typeof value === "number" && new Date(value).getTime() >= 0 ? value : undefined;
  return {
    queues: queues.map(({ topic, queue, members, waiting, oldest }) => (
      {
        topic: String(topic),
        queue: String(queue),
        members: asCount(members),
        waiting: asCount(waiting),
        oldest: asTime(oldest),
      }
    )),
    outboxes: outboxes.map(({ name, store, lanes, refused, misdirected, problem, stranded }) => ({
      name: `${service} ${name}`,
      ...store && { store: String(store) },
      ...problem && { problem: String(problem) },
      ...stranded &&
        {
          stranded: stranded.map(({ table, events }) => ({ table: String(table), events: asCount(events) })),
        },
      refused: asCount(refused),
      ...misdirected && {
        misdirected: misdirected.map(({ broker, events }) => ({
          broker: String(broker),
          events: asCount(events),
        })),
      },
      lanes: lanes.map(({ broker, waiting, oldest, scheduled, next }): LaneState => (
        {
          broker: String(broker),
          waiting: asCount(waiting),
          oldest: asTime(oldest),
          scheduled: asCount(scheduled),
          next: asTime(next),
        }
      )),
    })),
  };
}
