/**
 * Findings about events.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { failureOf as engineFailureOf } from "../../../runtime/base/system/server_errors.ts";
import { ANY_BROKER, type LetterList, stuckSince } from "../../../runtime/base/model/event.ts";
import { type Backlog, brokerNameOf, readBacklog } from "../../inspect/backlog.ts";
import type { Health } from "../../../runtime/server/debug.ts";
import { mergeUnreadBrokers } from "../../inspect/brokers.ts";
import { readDeadLetters, type UnreadSources } from "../../inspect/dead_letters.ts";
import { failureOf } from "./errors.ts";
import type { Finding, FindingSubject, MeshSnapshot } from "../findings.ts";
import type { NodeResponse } from "../nodes.ts";
import { servicesWithOtherBrokers } from "./other_backends.ts";
import { formatDuration } from "../view/duration.ts";
import { shell } from "../../shell.ts";

/** A queue that has consumers is reported if an event has been due for longer than this, in ms. */
const MAX_EVENT_AGE = 900_000;
const EVENTS_SUBJECT: FindingSubject = { kind: "events" };

/** Returns a finding if services use different brokers. */
export function checkBrokers(records: readonly ServiceRecord[]): readonly Finding[] {
  const servicesByBroker = servicesWithOtherBrokers(records, "");
  if (servicesByBroker.size < 2) return [];
  const brokerDescriptions = Array.from(
    servicesByBroker,
    ([brokerName, serviceNames]) => `${brokerName} (${[...serviceNames].join(", ")})`,
  );
  return [{
    ok: "warn",
    what: `events do not pass between services with different brokers: ${brokerDescriptions.join(" and ")}`,
    next: "start all with the same --broker",
  }];
}

/** Returns a finding for each subscription that cannot receive events, or has a warning. */
export function checkSubscriptions(nodeResponses: readonly NodeResponse<Health>[]): readonly Finding[] {
  const subscriberResponses = nodeResponses.filter(({ record }) =>
    record.endpoints.some(({ metadata }) => metadata.subscriber === "true")
  );
  return subscriberResponses.flatMap(({ record, node, value: healthReport }) => [
    ...Object.entries(Object(healthReport?.deaf)).map(([subscriptionLabel, problemText]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its ${subscriptionLabel} receives no events: ${problemText}`,
      next: "check that the broker's server runs, and that this node can connect to it",
    })),
    ...Object.entries(Object(healthReport?.warnings)).map(([subscriptionLabel, warningText]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its ${subscriptionLabel} needs attention: ${warningText}`,
      next: "show this to the operator of the broker's server; the node needs no restart",
    })),
  ]);
}

/** Returns a finding for each outbox that has published nothing for a while. */
export function checkRelays(nodeResponses: readonly NodeResponse<Health>[]): readonly Finding[] {
  return nodeResponses.flatMap(({ record, node, value: healthReport }) =>
    Object.entries(Object(healthReport?.stalled)).map(([outboxName, reason]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its outbox ${outboxName} makes no progress: ${reason}`,
      next: "check the database and the broker; the events are kept, and the node needs no restart",
    }))
  );
}

/** Returns findings about dead letters, and about events that have waited too long in a queue or an outbox. */
export async function checkStoredEvents(snapshot: MeshSnapshot): Promise<readonly Finding[]> {
  const { commandLine, records, signal, timeout, watching: dashboardState } = snapshot;
  try {
    const deadLettersPromise: Promise<LetterList & Partial<UnreadSources>> = dashboardState?.deadLetters ??
      readDeadLetters(commandLine, { records, signal, timeout, most: 1, connectTimeout: timeout });
    const [deadLetterFindings, backlog] = await Promise.all([
      checkDeadLetters(deadLettersPromise),
      dashboardState?.backlog ?? readBacklog(commandLine, { records, signal, timeout, patience: timeout }),
    ]);
    const now = commandLine.system.clock.wall();
    const ownBrokerName = backlog.outboxes.length === 0 ? "" : await brokerNameOf(commandLine);
    const backlogFindings = [
      ...queueFindings(backlog, { now, survey: snapshot }),
      ...outboxFindings(backlog, { now, own: ownBrokerName }),
    ];
    const { unreadBrokers = [] } = await deadLettersPromise.catch((): Partial<UnreadSources> => ({}));
    const brokerFailureFindings = mergeUnreadBrokers(unreadBrokers, backlog.unreadBrokers ?? []).map((
      { name, error },
    ) => brokerFailureFinding(`the broker ${name}`, error, "its address"));
    return [...brokerFailureFindings, ...deadLetterFindings, ...backlogFindings].map((finding) => ({
      ok: "warn",
      isUrgent: true,
      about: EVENTS_SUBJECT,
      ...finding,
    }));
  } catch (error) {
    signal.throwIfAborted();
    return [brokerFailureFinding("the broker", error)];
  }
}

/** Returns the finding that the broker, or a part of the broker, cannot be read. */
function brokerFailureFinding(
  unreadableSourceLabel: string,
  error: unknown,
  addressLabel = "--broker_address",
): Finding {
  return {
    ok: false,
    what: `${unreadableSourceLabel} cannot be read: ${failureOf(error)?.detail ?? String(error)}`,
    next: engineFailureOf(error) === "denied"
      ? "ask the operator of the broker's server for this right, or use another account"
      : `check ${addressLabel} and that its server runs`,
  };
}

async function checkDeadLetters(deadLettersPromise: Promise<LetterList>): Promise<readonly Finding[]> {
  try {
    const { topics: deadLetterCountsPerTopic, latest: latestDeadLetters } = await deadLettersPromise;
    return deadLetterCountsPerTopic.map(({ topic, count }) => ({
      ok: "warn",
      what: `${topic} has ${countText(count, "dead letter")}`,
      cause: latestDeadLetters.findLast((deadLetter) => deadLetter.topic === topic)?.reason,
      next: "muon events",
    }));
  } catch (error) {
    if (engineFailureOf(error) !== "denied") throw error;
    return [brokerFailureFinding("the dead letters", error)];
  }
}

function* queueFindings(
  { queues, left: leftoverSqliteBacklog, stranded: strandedBacklog }: Backlog,
  { now, survey: snapshot }: { now: number; survey: MeshSnapshot },
): Iterable<Omit<Finding, "ok">> {
  // Do not advise `--delete_queue` for an external topic: that would delete the queue on the external broker, instead
  // of on muon's own.
  const strandedAdvice = "run its subscriber without this external topic until they are handled";
  for (const { topic, count } of strandedBacklog?.scheduled ?? []) {
    yield {
      what: `${topic} is external, and has ${countText(count, "event")} for later on muon's own broker`,
      next: strandedAdvice,
    };
  }
  for (const queueState of queues) {
    const { topic, queue, members: consumerCount, waiting: waitingCount, oldest: oldestEventAt = now } =
      queueState;
    const problemText = `${topic} has ${countText(waitingCount, "event")} in the queue ${queue}`;
    if (strandedBacklog?.queues.includes(queueState)) {
      yield {
        what: `${problemText} of muon's own broker, although the topic is external`,
        next: strandedAdvice,
      };
    } else if (queueState.paused) {
      yield {
        what: `the queue ${queue} of ${topic} is paused, with ${countText(waitingCount, "event")}`,
        next: shell`muon events --resume ${queue} --topic ${topic}`,
      };
    } else if (consumerCount === 0 && waitingCount > 0) {
      yield {
        what: `${problemText}, which has no member`,
        next: shell`start its service, or: muon events --delete_queue ${queue} --topic ${topic}`,
      };
    } else if (now - oldestEventAt > MAX_EVENT_AGE) {
      const consumerServiceName = snapshot.answers.find(({ value: nodeStats }) =>
        nodeStats?.handled.some((subscriptionStats) =>
          subscriptionStats.topic === topic && subscriptionStats.queue === queue
        )
      )?.record.name;
      yield {
        what: `${problemText}, the oldest for ${formatDuration((now - oldestEventAt) / 1_000)}`,
        next: consumerServiceName === undefined
          ? "look at the log of its members, or start more of them"
          : `start more nodes of ${consumerServiceName}, or look at their log: muon logs ${consumerServiceName}`,
      };
    }
  }
  if (leftoverSqliteBacklog === undefined) return;
  const waitingCount = leftoverSqliteBacklog.queues.reduce(
    (sum, { waiting: waitingCount }) => sum + waitingCount,
    0,
  );
  yield {
    what: `${leftoverSqliteBacklog.path} still has ${countText(waitingCount, "event")} for ${
      [...new Set(leftoverSqliteBacklog.queues.map(({ queue }) => queue))].join(", ")
    }`,
    next: "run their subscribers with --broker sqlite until they are handled",
  };
}

function* outboxFindings(
  { outboxes }: Backlog,
  { now, own: ownBrokerName }: { now: number; own: string },
): Iterable<Omit<Finding, "ok">> {
  for (
    const {
      name: outboxName,
      lanes,
      refused,
      misdirected = [],
      problem: problemText,
      stranded: strandedTables = [],
    } of outboxes
  ) {
    if (problemText !== undefined) {
      yield {
        what: `the outbox ${outboxName} cannot be read: ${problemText}`,
        next: "check that its server runs",
      };
    }
    for (const { table, events: strandedEventCount } of strandedTables) {
      yield {
        what: `${table} has ${
          countText(strandedEventCount, "event")
        } that the outbox ${outboxName} does not read`,
        next: "move its rows to the table of the outbox, unless another program publishes them",
      };
    }
    for (const { broker, events } of misdirected) {
      yield {
        what: `the outbox ${outboxName} has ${
          countText(events, "event")
        } for the broker ${broker}, whose queues are on another broker`,
        next: "give the publisher and its subscribers the same broker, and run with that --broker: " +
          shell`muon events --reassign ${broker}`,
      };
    }
    const refusedCount = misdirected.reduce((count, { events }) => count - events, refused);
    if (refusedCount > 0) {
      yield {
        what: `the outbox ${outboxName} has ${countText(refusedCount, "event")} that cannot be published`,
        next: "the reasons are in the column refused of muon_outbox, or in the bucket muon.outbox.refused",
      };
    }
    for (const lane of lanes) {
      const stuckAt = stuckSince(lane, now);
      if (stuckAt === undefined) continue;
      const { broker: brokerName, waiting: waitingCount, scheduled: scheduledCount } = lane;
      yield {
        what: `the outbox ${outboxName} has ${
          countText(waitingCount + scheduledCount, "event")
        } for the broker ${brokerName}, the oldest due for ${formatDuration((now - stuckAt) / 1_000)}`,
        next: brokerName === ownBrokerName || brokerName === ANY_BROKER
          ? "start a service that uses the outbox, or look at its log"
          : shell`start a service with that broker, or: muon events --reassign ${brokerName}`,
      };
    }
  }
}
