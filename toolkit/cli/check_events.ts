/**
 * Findings about events.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import { failureOf as engineFailureOf } from "../../runtime/engine_support/errors.ts";
import { ANY_BROKER, type LetterList, stuckSince } from "../../runtime/model/event.ts";
import { servicesWithOtherBrokers } from "../../runtime/service/mesh_warnings.ts";
import {
  losesEvents,
  SEPARATE_STORES_WARNING,
  servicesWithSeparateStores,
  UNSTORED_QUEUES_WARNING,
} from "../../runtime/service/one_host.ts";
import { UNSHARED_WARNINGS } from "../../runtime/system/unshared_files.ts";
import { type Backlog, brokerNameOf, readBacklog } from "../inspect/backlog.ts";
import type { Health } from "../../runtime/server/debug.ts";
import { mergeUnreadBrokers } from "../inspect/brokers.ts";
import { readDeadLetters, type UnreadSources } from "../inspect/dead_letters.ts";
import { failureOf } from "./errors.ts";
import type { Finding, FindingSubject, MeshSnapshot } from "./findings.ts";
import type { NodeResponse } from "./nodes.ts";
import { eventCount } from "./view/backlog.ts";
import { formatDuration } from "./view/duration.ts";

/**
 * A queue that has consumers is reported if its oldest event is older than this, in ms. The limit allows for retries,
 * which take up to 14 minutes.
 */
const MAX_EVENT_AGE = 900_000;
const EVENTS_SUBJECT: FindingSubject = { kind: "events" };

/** Returns a finding for each service that uses a default broker or store that is meant for a single host. */
export function checkSingleHostDefaults(records: readonly ServiceRecord[]): readonly Finding[] {
  return [
    ...Array.from(
      new Set(records.filter(losesEvents).map(({ name }) => name)),
      findingFactoryOf(UNSTORED_QUEUES_WARNING),
    ),
    ...servicesWithSeparateStores(records).map(findingFactoryOf(SEPARATE_STORES_WARNING)),
  ];
}

/** Returns a finding for each service that reports that it uses a default file that other nodes cannot read. */
export function checkUnsharedFiles({ answers }: MeshSnapshot): readonly Finding[] {
  return [...UNSHARED_WARNINGS].flatMap(([file, warning]) => {
    const usersOfFile = answers.filter(({ value }) => value?.recent?.unsharedFiles?.includes(file));
    return Array.from(new Set(usersOfFile.map(({ record }) => record.name)), findingFactoryOf(warning));
  });
}

/**
 * Returns a function that turns a warning text from the log, in the format "problem; advice", into a finding about a
 * service.
 */
function findingFactoryOf(warning: string): (service: string) => Finding {
  const [problemText, advice] = warning.split("; ");
  return (service) => ({ ok: "warn", what: `${service}: ${problemText}`, next: advice! });
}

/** Returns a finding if services use different brokers. */
export function checkBrokers(records: readonly ServiceRecord[]): readonly Finding[] {
  const servicesByBroker = servicesWithOtherBrokers(records, "");
  if (servicesByBroker.size < 2) return [];
  const brokerDescriptions = Array.from(
    servicesByBroker,
    ([broker, services]) => `${broker} (${[...services].join(", ")})`,
  );
  return [{
    ok: "warn",
    what: `events do not pass between services with different brokers: ${brokerDescriptions.join(" and ")}`,
    next: "start all with the same --broker",
  }];
}

/** Returns a finding for each subscription that cannot receive events, or has a warning. */
export function checkSubscriptions(answers: readonly NodeResponse<Health>[]): readonly Finding[] {
  const subscriberResponses = answers.filter(({ record }) =>
    record.endpoints.some(({ metadata }) => metadata.subscriber === "true")
  );
  return subscriberResponses.flatMap(({ record, node, value }) => [
    ...Object.entries(Object(value?.deaf)).map(([subscription, problem]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its ${subscription} receives no events: ${problem}`,
      next: "check that the broker's server runs, and that this node can connect to it",
    })),
    ...Object.entries(Object(value?.warnings)).map(([subscription, warning]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its ${subscription} needs attention: ${warning}`,
      next: "show this to the operator of the broker's server; the node needs no restart",
    })),
  ]);
}

/** Returns a finding for each outbox that has published nothing for a while. */
export function checkRelays(answers: readonly NodeResponse<Health>[]): readonly Finding[] {
  return answers.flatMap(({ record, node, value }) =>
    Object.entries(Object(value?.stalled)).map(([outbox, reason]) => ({
      ok: false,
      what: `${record.name} at ${node.address}: its outbox ${outbox} makes no progress: ${reason}`,
      next: "check the database and the broker; the events are kept, and the node needs no restart",
    }))
  );
}

/** Returns findings about dead letters, and about events that have waited too long in a queue or an outbox. */
export async function checkStoredEvents(snapshot: MeshSnapshot): Promise<readonly Finding[]> {
  const { line, records, signal, timeout, watching } = snapshot;
  try {
    const deadLettersPromise: Promise<LetterList & Partial<UnreadSources>> = watching?.letters ??
      readDeadLetters(line, { records, signal, timeout, most: 1, connectTimeout: timeout });
    const [deadLetterFindings, backlog] = await Promise.all([
      checkDeadLetters(deadLettersPromise),
      watching?.backlog ?? readBacklog(line, { records, signal, timeout, patience: timeout }),
    ]);
    const now = line.system.clock.wall();
    const ownBrokerName = backlog.outboxes.length === 0 ? "" : await brokerNameOf(line);
    const backlogFindings = [
      ...queueFindings(backlog, { now, survey: snapshot }),
      ...outboxFindings(backlog, { now, own: ownBrokerName }),
    ];
    const { unreadBrokers = [] } = await deadLettersPromise.catch((): Partial<UnreadSources> => ({}));
    const brokerFailureFindings = mergeUnreadBrokers(unreadBrokers, backlog.unreadBrokers ?? []).map((
      { name, error },
    ) => brokerFailure(`the broker ${name}`, error, "its address"));
    return [...brokerFailureFindings, ...deadLetterFindings, ...backlogFindings].map((finding) => ({
      ok: "warn",
      isUrgent: true,
      about: EVENTS_SUBJECT,
      ...finding,
    }));
  } catch (error) {
    signal.throwIfAborted();
    return [brokerFailure("the broker", error)];
  }
}

/** Returns the finding that the broker, or a part of the broker, cannot be read. */
function brokerFailure(partLabel: string, error: unknown, addressLabel = "--broker_address"): Finding {
  return {
    ok: false,
    what: `${partLabel} cannot be read: ${failureOf(error)?.detail ?? String(error)}`,
    next: engineFailureOf(error) === "denied"
      ? "ask the operator of the broker's server for this right, or use another account"
      : `check ${addressLabel} and that its server runs`,
  };
}

async function checkDeadLetters(deadLettersPromise: Promise<LetterList>): Promise<readonly Finding[]> {
  try {
    const { topics, latest } = await deadLettersPromise;
    return topics.map(({ topic, count }) => ({
      ok: "warn",
      what: `${topic} has ${count} dead ${count === 1 ? "letter" : "letters"}`,
      cause: latest.findLast((letter) => letter.topic === topic)?.reason,
      next: "muon events",
    }));
  } catch (error) {
    if (engineFailureOf(error) !== "denied") throw error;
    return [brokerFailure("the dead letters", error)];
  }
}

function* queueFindings(
  { queues, left: leftoverFile, stranded }: Backlog,
  { now, survey: snapshot }: { now: number; survey: MeshSnapshot },
): Iterable<Omit<Finding, "ok">> {
  // Do not advise `--delete_queue` for an external topic: that would delete the queue on the external broker, instead
  // of on muon's own.
  const strandedAdvice = "run its subscriber without this external topic until they are handled";
  for (const { topic, count } of stranded?.scheduled ?? []) {
    yield {
      what: `${topic} is external, and has ${eventCount(count)} for later on muon's own broker`,
      next: strandedAdvice,
    };
  }
  for (const queueState of queues) {
    const { topic, queue, members: consumerCount, waiting: waitingCount, oldest: oldestEventAt = now } =
      queueState;
    const problemText = `${topic} has ${eventCount(waitingCount)} in the queue ${queue}`;
    if (stranded?.queues.includes(queueState)) {
      yield {
        what: `${problemText} of muon's own broker, although the topic is external`,
        next: strandedAdvice,
      };
    } else if (consumerCount === 0 && waitingCount > 0) {
      yield {
        what: `${problemText}, which has no member`,
        next: `start its service, or: muon events --delete_queue ${queue} --topic ${topic}`,
      };
    } else if (now - oldestEventAt > MAX_EVENT_AGE) {
      const consumerService = snapshot.answers.find(({ value }) =>
        value?.handled.some((row) => row.topic === topic && row.queue === queue)
      )?.record.name;
      yield {
        what: `${problemText}, the oldest for ${formatDuration((now - oldestEventAt) / 1_000)}`,
        next: consumerService === undefined
          ? "look at the log of its members, or start more of them"
          : `start more nodes of ${consumerService}, or look at their log: muon logs ${consumerService}`,
      };
    }
  }
  if (leftoverFile === undefined) return;
  const waitingCount = leftoverFile.queues.reduce((sum, { waiting: waitingCount }) => sum + waitingCount, 0);
  yield {
    what: `${leftoverFile.path} still has ${eventCount(waitingCount)} for ${
      [...new Set(leftoverFile.queues.map(({ queue }) => queue))].join(", ")
    }`,
    next: "run their subscribers with --broker sqlite until they are handled",
  };
}

function* outboxFindings(
  { outboxes }: Backlog,
  { now, own: ownBroker }: { now: number; own: string },
): Iterable<Omit<Finding, "ok">> {
  for (const { name, lanes, refused: refusedCount, problem, stranded = [] } of outboxes) {
    if (problem !== undefined) {
      yield { what: `the outbox ${name} cannot be read: ${problem}`, next: "check that its server runs" };
    }
    for (const { table, events } of stranded) {
      yield {
        what: `${table} has ${eventCount(events)} that the outbox ${name} does not read`,
        next: "move its rows to the table of the outbox, unless another program publishes them",
      };
    }
    if (refusedCount > 0) {
      yield {
        what: `the outbox ${name} has ${eventCount(refusedCount)} that cannot be published`,
        next: "the reasons are in the column refused of muon_outbox, or in the bucket muon.outbox.refused",
      };
    }
    for (const lane of lanes) {
      const stuckAt = stuckSince(lane, now);
      if (stuckAt === undefined) continue;
      const { broker, waiting, scheduled } = lane;
      yield {
        what: `the outbox ${name} has ${
          eventCount(waiting + scheduled)
        } for the broker ${broker}, the oldest due for ${formatDuration((now - stuckAt) / 1_000)}`,
        next: broker === ownBroker || broker === ANY_BROKER
          ? "start a service that uses the outbox, or look at its log"
          : `start a service with that broker, or: muon events --reassign ${broker}`,
      };
    }
  }
}
