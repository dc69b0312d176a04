/** `muon events` */
import { brokerOf } from "../../../runtime/broker/routes.ts";
import type { LetterList } from "../../../runtime/base/model/event.ts";
import type { Stats } from "../../../runtime/server/debug.ts";
import { processesOf } from "../../../os/shared/registered_nodes.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { type Backlog, readBacklog } from "../../inspect/backlog.ts";
import { mergeUnreadBrokers } from "../../inspect/brokers.ts";
import { readDeadLetters } from "../../inspect/dead_letters.ts";
import { readStats } from "../../dashboard/stats.ts";
import { defineCommand, type Io, wrongUse } from "../command.ts";
import * as actions from "../internal/event_actions.ts";
import { deleteDelayedEvent, deliverDelayedEvent, printDelayedEvents } from "../internal/delayed_events.ts";
import { callEachNode, recordWithOnlyNode } from "../nodes.ts";
import { warnOfOtherBrokers } from "../internal/other_backends.ts";
import { changeWaitingEvent, runQueueAction } from "../internal/queue_actions.ts";
import { reportUnreadNodes } from "../internal/recordings.ts";
import { allServiceRecords } from "../services.ts";
import { backlogJson, backlogText } from "../view/backlog.ts";
import { printJson } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { formatTable } from "../view/table.ts";
import { shell } from "../../shell.ts";

/** The most dead letters that are listed without `--json`. */
const MAX_SHOWN_DEAD_LETTERS = 20;
/** The flags that change something. */
const ACTION_FLAGS = [
  "again",
  "discard",
  "delete_queue",
  "reassign",
  "now",
  "delete",
  "pause",
  "resume",
  "purge",
  "release",
] as const;
/** The flags whose value is the name of a queue. */
const QUEUE_FLAGS = ["pause", "resume", "waiting", "purge", "release", "delete_queue"] as const;
/** The flags whose value is the id of an event for later, or of one that waits in `--queue`. */
const EVENT_FLAGS = ["now", "delete"] as const;
/** The flags that filter the stored events of a topic. */
const FILTER_FLAGS = ["since", "after", "trace", "follow", "first"] as const;

export default defineCommand({
  summary: "Lists topics, who publishes and handles them, waiting events and dead letters",
  usage: "[TOPIC...]",
  words: ["topic"],
  examples: [
    "events",
    "events --again all",
    "events --pause mailer",
    "events --waiting mailer",
    "events --now order-41 --queue mailer",
    "events --delete_queue old-mailer",
    "events --later --id order-41",
    "events --json",
    "events muon.service.changed muon.config.changed --since 1h --follow",
  ],
  flags: {
    again: { type: "string", help: "Deliver a dead letter again, by its id or its event's, or all" },
    force: { type: "boolean", help: "With --again: also deliver dead letters that are 30 days old" },
    discard: { type: "string", help: "Delete a dead letter, by its id or its event's, or all" },
    queue: { type: "string", help: "Only the dead letters of this queue; the queue of --now and --delete" },
    pause: { type: "string", help: "Stop the deliveries of this queue on all nodes" },
    resume: { type: "string", help: "End the pause of this queue" },
    waiting: { type: "string", help: "List the events that wait in this queue" },
    purge: { type: "string", help: "Delete the events that wait in this queue" },
    yes: { type: "boolean", help: "With --purge or --discard: do not ask" },
    delete: { type: "string", help: "Delete an event for later, or one that waits in --queue, by its id" },
    release: { type: "string", help: "Let another service have this queue, with its events" },
    delete_queue: { type: "string", help: "Delete a queue without members, and its events" },
    later: { type: "boolean", help: "List the events for later, in the broker and in outboxes" },
    id: { type: "string", help: "With --later: only the events with this id" },
    now: { type: "string", help: "Deliver an event for later now, or one that waits in --queue, by its id" },
    topic: { type: "string", help: "Only the dead letters, the queue or the events for later of this topic" },
    reassign: { type: "string", help: "Give the events in outboxes that are for this broker to another" },
    to: { type: "string", help: "With --reassign: the new broker, or any (default: the one of --broker)" },
    since: {
      type: "string",
      help: "With topics: only events since this period or date: 5m, 2026-01-31",
    },
    after: { type: "string", help: "With topics or --waiting: continue after this position" },
    trace: { type: "string", help: "With topics: only events of the trace with this id" },
    follow: { type: "boolean", help: "With topics: go on with new events, until Ctrl-C" },
    first: { type: "number", help: "With topics, --later or --waiting: end after so many events" },
  },
  details:
    "PER S counts published events, on average since their services started. WAITING includes events that a handler has\n" +
    "now. OLDEST counts from when an event is due. Dead letters are events that no handler could process.\n" +
    "With topics, it prints their stored events.",
  needs: "mesh",
  changes: (flags) => ACTION_FLAGS.some((name) => flags[name] !== undefined),
  async run(io, commandLine) {
    const {
      again: deadLetterIdToRedeliver,
      discard: deadLetterIdToDiscard,
      topic,
      reassign: oldBrokerName,
      to: newBrokerName,
      timeout,
    } = commandLine.flags;
    const { later: listsDelayedEvents, id: eventId } = commandLine.flags;
    const [firstActionFlag, secondActionFlag] = [...ACTION_FLAGS, "later" as const, "waiting" as const]
      .filter((flagName) => (commandLine.flags[flagName] ?? false) !== false);
    if (secondActionFlag !== undefined) {
      throw wrongUse(`Choose --${firstActionFlag} or --${secondActionFlag}, not both`, "muon help events");
    }
    if (eventId !== undefined && !listsDelayedEvents) {
      throw wrongUse("--id goes with --later", "muon help events");
    }
    if (commandLine.flags.force && deadLetterIdToRedeliver === undefined) {
      throw wrongUse("--force goes with --again", "muon help events");
    }
    if (commandLine.flags.yes && firstActionFlag !== "purge" && firstActionFlag !== "discard") {
      throw wrongUse("--yes goes with --purge or --discard", "muon help events");
    }
    if (newBrokerName !== undefined && oldBrokerName === undefined) {
      throw wrongUse("--to goes with --reassign", "muon help events");
    }
    if (topic !== undefined && (oldBrokerName !== undefined || commandLine.words.length > 0)) {
      throw wrongUse("--topic goes neither with --reassign nor with topics after events", "muon help events");
    }
    const concernsDeadLetters = commandLine.words.length === 0 &&
      (firstActionFlag === undefined || firstActionFlag === "again" || firstActionFlag === "discard");
    const eventFlag = EVENT_FLAGS.find((flagName) => flagName === firstActionFlag);
    if (commandLine.flags.queue !== undefined && !concernsDeadLetters && eventFlag === undefined) {
      throw wrongUse(
        "--queue goes with --again, --discard, --now, --delete or the list of dead letters",
        "muon help events",
      );
    }
    if (commandLine.words.length > 0) {
      if (firstActionFlag !== undefined) {
        throw wrongUse(`--${firstActionFlag} takes no topics`, "muon help events");
      }
      await warnOfOtherBrokers(io, commandLine);
      return await (await import("../internal/event_history.ts")).printEvents(
        io,
        commandLine,
        commandLine.flags,
      );
    }
    const pagingFlags = firstActionFlag === "waiting"
      ? ["after", "first"]
      : listsDelayedEvents
      ? ["first"]
      : [];
    const givenFilterFlag = FILTER_FLAGS.find((flagName) =>
      (commandLine.flags[flagName] ?? false) !== false && !pagingFlags.includes(flagName)
    );
    if (givenFilterFlag !== undefined) {
      throw wrongUse(`--${givenFilterFlag} needs topics: write them after events`, "muon events");
    }
    const records = await allServiceRecords(await commandLine.registry(), io.signal);
    await warnOfOtherBrokers(io, commandLine);
    const queryOptions = { records, signal: io.signal, timeout };
    if (listsDelayedEvents) {
      return await printDelayedEvents(io, commandLine, {
        ...queryOptions,
        topic,
        id: eventId,
        limit: commandLine.flags.first,
      });
    }
    if (eventFlag !== undefined) {
      const { queue, [eventFlag]: id } = commandLine.flags;
      if (queue === undefined) {
        const change = eventFlag === "now" ? deliverDelayedEvent : deleteDelayedEvent;
        return await change(io, commandLine, { ...queryOptions, topic, id });
      }
      await changeWaitingEvent(io, commandLine, { flag: eventFlag, id: id!, queue, topic });
      return 0;
    }
    const deadLetterQuery = { ...queryOptions, topic, queue: commandLine.flags.queue };
    if (deadLetterIdToRedeliver !== undefined) {
      return await actions.redeliverAction(io, commandLine, {
        ...deadLetterQuery,
        id: deadLetterIdToRedeliver,
        force: commandLine.flags.force,
      });
    }
    if (deadLetterIdToDiscard !== undefined) {
      return await actions.discardAction(io, commandLine, {
        ...deadLetterQuery,
        id: deadLetterIdToDiscard,
        yes: commandLine.flags.yes,
      });
    }
    const queueFlag = QUEUE_FLAGS.find((flagName) => flagName === firstActionFlag);
    if (queueFlag !== undefined) {
      const { after, first, yes, [queueFlag]: queue } = commandLine.flags;
      await runQueueAction(io, commandLine, { flag: queueFlag, queue: queue!, topic, after, first, yes });
      return 0;
    }
    if (oldBrokerName !== undefined) {
      return await actions.reassignAction(io, commandLine, {
        ...queryOptions,
        from: oldBrokerName,
        to: newBrokerName,
      });
    }
    const deadLettersPromise = readDeadLetters(commandLine, {
      ...deadLetterQuery,
      most: io.json ? Infinity : MAX_SHOWN_DEAD_LETTERS,
      connectTimeout: timeout,
    });
    const [deadLetterSummary, publishersByTopic, backlog] = await Promise.all([
      deadLettersPromise.catch((): undefined => undefined),
      publishersOf(commandLine, queryOptions),
      readBacklog(commandLine, { ...queryOptions, topic, patience: timeout }),
    ]);
    const filterArguments = (["topic", "queue"] as const).flatMap((flagName) =>
      deadLetterQuery[flagName] === undefined ? [] : shell` --${flagName} ${deadLetterQuery[flagName]}`
    ).join("");
    const broker = await commandLine.broker();
    printTopics(io, {
      letters: deadLetterSummary,
      isCounted: (topic) =>
        !deadLetterSummary?.unreadBrokers.some((unreadSource) =>
          unreadSource.broker === brokerOf(broker, topic)
        ),
      handlers: subscribersByTopicOf(records),
      publishers: publishersByTopic,
      backlog,
      only: filterArguments,
      now: commandLine.system.clock.wall(),
    });
    const readFailureByNode = new Map(
      [...backlog.unread, ...deadLetterSummary?.unread ?? []].map((
        unreadSource,
      ) => [unreadSource.node, unreadSource]),
    );
    reportUnreadNodes(io, [...readFailureByNode.values()]);
    const unreadBrokers = mergeUnreadBrokers(
      deadLetterSummary?.unreadBrokers ?? [],
      backlog.unreadBrokers ?? [],
    );
    actions.reportUnreadBrokers(io, unreadBrokers);
    // Await the dead letters again at the end, so that a failure to read them fails the command only after the rest has
    // been printed.
    await deadLettersPromise;
    return unreadBrokers.length > 0 ? 1 : 0;
  },
});

/** Returns the names of the subscribing services, by topic. */
function subscribersByTopicOf(records: readonly ServiceRecord[]): ReadonlyMap<string, ReadonlySet<string>> {
  const servicesByTopic = new Map<string, Set<string>>();
  for (const { name, endpoints } of records) {
    for (const { metadata } of endpoints) {
      if (metadata.subscriber !== "true" || metadata.topic === undefined) continue;
      servicesByTopic.getOrInsert(metadata.topic, new Set()).add(name);
    }
  }
  return servicesByTopic;
}

/** The services that publish on a topic, and how many events they publish. */
interface TopicPublishers {
  readonly serviceNames: Set<string>;
  /** Number of events published since the services started. */
  eventCount: number;
  /** Average number of events per second since the services started. */
  eventsPerSecond: number;
}

/** Returns the publishers of each topic. A process that runs several services is queried only once. */
async function publishersOf(
  commandLine: Parameters<typeof callEachNode>[0],
  { records, signal }: { readonly records: readonly ServiceRecord[]; readonly signal: AbortSignal },
): Promise<ReadonlyMap<string, TopicPublishers>> {
  const processes = processesOf(records);
  const processRecords = processes.map(recordWithOnlyNode);
  const publishersByTopic = new Map<string, TopicPublishers>();
  for (
    const { record, value: nodeStats } of await callEachNode<Stats>(commandLine, processRecords, {
      endpoint: "Debug.Stats",
      signal,
    })
  ) {
    for (
      const { topic, requests: publishedCount, from: publisherName = record.name } of readStats(nodeStats)
        .published
    ) {
      const topicPublishers = publishersByTopic.get(topic) ??
        { serviceNames: new Set(), eventCount: 0, eventsPerSecond: 0 };
      topicPublishers.serviceNames.add(publisherName);
      topicPublishers.eventCount += publishedCount;
      topicPublishers.eventsPerSecond += publishedCount / Math.max(1, nodeStats!.uptime);
      publishersByTopic.set(topic, topicPublishers);
    }
  }
  return publishersByTopic;
}

function printTopics(
  io: Io,
  {
    letters: deadLetterList,
    isCounted: hasDeadLetterCountFor,
    handlers: subscribersByTopic,
    publishers: publishersByTopic,
    backlog,
    only: filterArguments,
    now,
  }: {
    /** Whether the dead letters of a topic could be read from the topic's broker. */
    readonly isCounted: (topic: string) => boolean;
    /** The `--topic` and `--queue` flags that filtered the dead letters, as text for the suggested command. */
    readonly only: string;
    readonly backlog: Backlog;
    readonly now: number;
    readonly letters: LetterList | undefined;
    readonly handlers: ReadonlyMap<string, ReadonlySet<string>>;
    readonly publishers: ReadonlyMap<string, TopicPublishers>;
  },
): void {
  const topicNames = new Set([
    ...subscribersByTopic.keys(),
    ...publishersByTopic.keys(),
    ...deadLetterList?.topics.map(({ topic }) => topic) ?? [],
  ]);
  const topicSummaries = [...topicNames].sort().map((topic) => ({
    topic,
    publishedBy: [...publishersByTopic.get(topic)?.serviceNames ?? []],
    events: publishersByTopic.get(topic)?.eventCount ?? 0,
    perSecond: publishersByTopic.get(topic)?.eventsPerSecond ?? 0,
    handledBy: [...subscribersByTopic.get(topic) ?? []],
    deadLetters: deadLetterList === undefined || !hasDeadLetterCountFor(topic)
      ? null
      : deadLetterList.topics.find((topicCount) => topicCount.topic === topic)?.count ?? 0,
  }));
  if (io.json) {
    const deadLetters = deadLetterList?.latest.map((deadLetter) => ({
      ...deadLetter,
      time: new Date(deadLetter.time).toISOString(),
    })) ?? null;
    return printJson(io, { topics: topicSummaries, deadLetters, ...backlogJson(backlog) });
  }
  if (topicSummaries.length === 0) io.out("No service subscribes to a topic.\n");
  else {
    const columns = [
      "TOPIC",
      { title: "PUBLISHED BY", flexible: true },
      { title: "HANDLED BY", flexible: true },
      { title: "EVENTS", right: true },
      { title: "PER S", right: true },
      { title: "DEAD LETTERS", right: true },
    ];
    const tableRows = topicSummaries.map((topicSummary) => [
      topicSummary.topic,
      topicSummary.publishedBy.join(", ") || "–",
      topicSummary.handledBy.join(", ") || "–",
      String(topicSummary.events),
      topicSummary.perSecond.toFixed(1),
      String(topicSummary.deadLetters ?? "?"),
    ]);
    io.out(formatTable(columns, tableRows, { io }));
  }
  io.out(backlogText(backlog, { io, now }));
  if (deadLetterList === undefined) return;
  const deadLetterCount = deadLetterList.topics.reduce((sum, { count }) => sum + count, 0);
  if (deadLetterCount === 0) return;
  const columns = [
    "LETTER",
    "TOPIC",
    "QUEUE",
    { title: "REASON", flexible: true },
  ];
  const tableRows = deadLetterList.latest.map(({ id, uniqueId, letterId, topic, queue, reason }) => {
    // Fall back to the event's id, because a plugin's broker may have no id for the dead letter itself.
    return [letterId ?? uniqueId ?? id, topic, queue, reason];
  });
  io.out(`\n${formatTable(columns, tableRows, { io })}`);
  if (deadLetterCount > MAX_SHOWN_DEAD_LETTERS) {
    io.out(`The latest ${MAX_SHOWN_DEAD_LETTERS} of ${deadLetterCount}; --json has more.\n`);
  }
  io.out(`\nTo deliver them again:  muon events --again all${sanitize(filterArguments)}\n`);
}
