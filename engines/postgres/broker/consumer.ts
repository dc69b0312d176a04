/**
 * A subscription of the `postgres` broker: one consumer of a queue.
 *
 * @module
 */

import type { JoinOptions } from "../../../runtime/broker/driver.ts";
import {
  type InternalMember,
  OrderedBatches,
  type Reserved,
  RetryShare,
} from "../../../runtime/broker/create_broker.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { SLOW_POLL_INTERVAL, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { createDeletedEventsError, positionAtTime, startArgumentsOf } from "./history.ts";
import { CONSUMER_TTL, lastPositionSql } from "./queue_sql.ts";
import { type EventResult, storeResults } from "./results.ts";
import {
  type BrokerDatabase,
  FALLBACK_POLL_INTERVAL,
  messageOf,
  type MessageRow,
  POOLER_POLL_INTERVAL,
  type TablesOrigin,
} from "./server.ts";
import { BATCH_ROWS, epochMsSql, msFromNowSql } from "./tables.ts";

/**
 * How long the consumer that took the last events waits, so that other idle consumers can take the next events first,
 * in ms.
 */
const YIELD_DELAY = 2;
/** The maximum number of unhandled events that are counted when a subscription without a named queue ends. */
const MAX_COUNTED_EVENTS = 50_000;
/**
 * How long an idle subscription counts as alive without a renewal, if its process minimizes SQL statements (see
 * `Clock.savesStatements`), in ms.
 */
const LOW_TRAFFIC_CONSUMER_TTL = 180_000;

/**
 * SQL that tests whether the queue $1 has new events, or events that are due within $2 ms. The result is NULL if the
 * queue no longer exists.
 */
const HAS_WORK_SQL = `SELECT ${lastPositionSql("q.topic")} > q.next OR
  ((SELECT min(due) FROM muon_broker_work WHERE queue = q.id AND due IS NOT NULL) <= ${
  msFromNowSql("$2::int")
}) IS TRUE
FROM muon_broker_queue q WHERE q.id = $1`;
const STOP_CONSUMING_SQL =
  `WITH gone AS (DELETE FROM muon_broker_member WHERE queue = $1 AND id = $2) SELECT ${
    lastPositionSql("$3")
  } AS last`;
/**
 * Removes a consumer, and its queue if that has no name. It deletes only one batch of the queue's unfinished events,
 * which may be many. The sweeper deletes the rest.
 */
const LEAVE_QUEUE_SQL = `
WITH member AS (DELETE FROM muon_broker_member WHERE queue = $1 AND id = $2),
  queue AS (DELETE FROM muon_broker_queue WHERE id = $1 AND name IS NULL RETURNING *),
  work AS (DELETE FROM muon_broker_work WHERE queue = $1 AND position = ANY (ARRAY(
    SELECT position FROM muon_broker_work WHERE queue = (SELECT id FROM queue) LIMIT ${BATCH_ROWS})))
SELECT (SELECT count(*) FROM (SELECT FROM muon_broker_work WHERE queue = $1 LIMIT ${MAX_COUNTED_EVENTS}) begun) + (SELECT count(*)
  FROM (SELECT FROM muon_broker_event e WHERE e.topic = queue.topic AND position > next LIMIT ${MAX_COUNTED_EVENTS}) others) AS left
FROM queue`;

/** Options of {@link joinQueue}. */
export interface PostgresConsumerOptions extends JoinOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** How long an event stays reserved, in ms. */
  readonly lease: number;
  /** Provides the clock, random numbers, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random"> & { readonly platform: Pick<Platform, "endOfTurn"> };
  /** Receives an error if the server has lost the queue. */
  readonly log: Logger;
  /** Called with the number of new dead letters. */
  readonly onDeadLetters: (letters: number) => void;
}

/** A row of `muon_broker_take`. Its message columns are empty if the message was too large to be returned inline. */
interface TakenRow extends Omit<MessageRow, "header"> {
  readonly wait: number | null;
  readonly members: number;
  readonly position: string | null;
  readonly attempt: number;
  readonly interrupted: boolean;
  readonly header: string | null;
  /** How many of all the events in this result are retries. */
  readonly retries?: number | null;
}

/**
 * The subscription's registration in a queue on the server. The subscription gets a new registration if its queue is
 * lost.
 */
interface Membership {
  readonly id: number;
  readonly queue: string;
  readonly origin: TablesOrigin;
  /** When the consumer joined the queue, in ms since the epoch by the server's clock. */
  readonly since: number;
  /** Sends the results of handlers in batches. Adding a result resolves with an error if the server refuses that result. */
  readonly results: OrderedBatches<EventResult, MuonError | undefined>;
  /** The position of the last event that the queue is known to have started processing. */
  next: number;
}

interface ReservedEvent extends Reserved {
  readonly membership: Membership;
  readonly number: string;
}

/** Adds a consumer to a queue, and creates the queue if it is new. */
export async function joinQueue(
  server: BrokerDatabase,
  options: PostgresConsumerOptions,
): Promise<InternalMember<ReservedEvent>> {
  const { topic, queue, lease, log, system: { clock, random, platform } } = options;
  const changeNotifier = server.changesOf(topic);
  const runPrepared = <Row>(statement: string, parameters: readonly unknown[]): Promise<Row[]> =>
    server.consumerClient.run((session) => session.prepared<Row>(statement, parameters));
  // Pass a longer lease while idle, because the SQL functions count a consumer as alive for as long as its lease.
  const idleLeaseDuration = clock.savesStatements ? Math.max(lease, LOW_TRAFFIC_CONSUMER_TTL) : lease;
  const idleTtl = clock.savesStatements ? LOW_TRAFFIC_CONSUMER_TTL : CONSUMER_TTL;
  const retryShare = new RetryShare(() => changeNotifier.wake());
  let membership = await join(undefined);
  let pendingJoin: Promise<void> | undefined;
  let renewAt = clock.now() + idleTtl / 3;
  let shouldYield = false;
  let hasWaitedForResults = false;
  let isPooled = false;
  let isRetiring = false;
  const pendingRenewals = new Set<Promise<unknown>>();
  /** Set while the subscription drains: events after this position are not taken. */
  let drainEndPosition: string | undefined;

  async function join(previous: Membership | undefined): Promise<Membership> {
    const id = 1 + Math.floor(random.next() * (2 ** 52 - 1));
    const start = startArgumentsOf(options.from);
    const joinResult = await server.consumerClient.run(async (session, origin) => {
      await server.listen(session);
      const startPosition = previous === undefined
        ? start
        : ["resume", await findResumePosition(session, previous, origin)];
      const [queueRow] = await session.query<{ id: string; next: string; since: number }>(
        `SELECT id, next, ${epochMsSql("seen")} AS since FROM muon_broker_join($1, $2, $3, $4, $5, $6)`,
        [topic, queue ?? null, id, idleLeaseDuration, ...startPosition],
      );
      return queueRow &&
        { id, queue: queueRow.id, origin, since: queueRow.since, next: Number(queueRow.next) };
    });
    if (joinResult === undefined) throw await createDeletedEventsError(server, topic, options.from);
    return {
      ...joinResult,
      results: new OrderedBatches({
        platform,
        most: BATCH_ROWS,
        send: (results) => reportResults(joinResult, results),
      }),
    };
  }

  /** Returns the position after which a lost queue resumes when it is recreated. */
  async function findResumePosition(
    session: PostgresSession,
    previous: Membership,
    origin: TablesOrigin,
  ): Promise<number> {
    // If the tables are new, resume from the start: all their events were published after the loss.
    if (previous.origin.id !== origin.id) return 0;
    if (previous.origin.file === origin.file) return previous.next;
    // After a restore, go back to the time of joining, because new events get positions that the queue had already
    // passed.
    return Math.min(previous.next, Number(await positionAtTime(session, topic, previous.since)));
  }

  function rejoin(lost: Membership): Promise<void> | undefined {
    if (lost !== membership) return undefined;
    server.consumerClient.forget();
    return pendingJoin ??= join(lost).then((joinResult) => {
      membership = joinResult;
      log.error("the server has lost a queue, which is created again: events may be missing", {
        topic,
        queue,
      });
    }).finally(() => pendingJoin = undefined);
  }

  async function reportResults(
    { id, queue }: Pick<Membership, "id" | "queue">,
    results: readonly EventResult[],
  ): Promise<(result: EventResult) => MuonError | undefined> {
    const refusedResults = await storeResults(
      server,
      { id, queue, onDeadLetters: options.onDeadLetters },
      results,
    );
    return (result) => refusedResults.get(result);
  }

  function createReservedEvent(takenUnder: Membership, row: TakenRow & MessageRow): ReservedEvent {
    const { attempt, interrupted } = row;
    const position = row.position!;
    const message = messageOf(row);
    const sendResult = (result: Omit<EventResult, "position">): Promise<void> =>
      takenUnder.results.add({ position, ...result }).then(throwRefusal);
    /** Reports a result and then wakes the consumers, because this event or the next event with its key may now be due. */
    const sendResultAndWake = (result: Omit<EventResult, "position">): Promise<void> =>
      sendResult(result).then(() => changeNotifier.wake());
    let isAttemptCounted = !interrupted;
    return {
      topic,
      message,
      attempt,
      membership: takenUnder,
      number: position,
      position: `${takenUnder.queue}:${position}`,
      begin: interrupted
        ? () => sendResult({ attempt }).then((): void => void (isAttemptCounted = true))
        : undefined,
      done: () => (message.key === undefined ? sendResult : sendResultAndWake)({}),
      retry: (delay, reason) =>
        sendResultAndWake({ attempt, delay, error: reason?.replaceAll("\0", "\ufffd") }),
      postpone: (delay) => sendResultAndWake({ attempt: attempt - 1, delay }),
      giveUp: (reason, attempts = attempt) =>
        sendResultAndWake({ attempt: attempts, reason: reason.replaceAll("\0", "\ufffd") }),
      release: ({ begun }) =>
        sendResultAndWake({
          attempt: isAttemptCounted && begun ? attempt : attempt - 1,
          delay: 0,
          interrupted: !isAttemptCounted,
        }),
    };
  }

  /** Loads the messages that were too large to be returned inline. */
  async function loadLargeMessages(rows: readonly TakenRow[]): Promise<(TakenRow & MessageRow)[]> {
    const missingPositions = rows.flatMap(({ position, header }): string | [] =>
      header === null ? position! : []
    );
    if (missingPositions.length === 0) return rows as (TakenRow & MessageRow)[];
    const messageRows = await server.consumerClient.run((session) =>
      session.query<MessageRow & { position: string }>(
        "SELECT position, id, key, header, body FROM muon_broker_event WHERE topic = $1 AND position = ANY ($2::text::bigint[])",
        [topic, `{${missingPositions}}`],
      )
    );
    const messagesByPosition = new Map(messageRows.map((row) => [row.position, row]));
    return rows.map((row) => ({ ...row, ...messagesByPosition.get(row.position!) }))
      .filter((row): row is TakenRow & MessageRow => row.header !== null);
  }

  /**
   * Waits until a change after `seen` is announced, `within` ms have passed, or a poll finds work that was not
   * announced.
   */
  async function waitForWork(seen: number, within: number, signal: AbortSignal): Promise<void> {
    const dueAt = clock.now() + within;
    // Poll often behind a pooler: another consumer may give its event back, and a pooler does not forward that
    // notification.
    const pollIntervalWhileHeld = isPooled ? POOLER_POLL_INTERVAL : FALLBACK_POLL_INTERVAL;
    // Poll slowly only if a lease lasts until the next poll. Another consumer may die while it holds an event that this
    // consumer does not know about.
    const pollIntervalWhileIdle = clock.savesStatements && !isPooled && lease >= SLOW_POLL_INTERVAL
      ? SLOW_POLL_INTERVAL
      : FALLBACK_POLL_INTERVAL;
    const pollInterval = within <= lease ? pollIntervalWhileHeld : pollIntervalWhileIdle;
    for (let mayHaveWork = false; !mayHaveWork;) {
      const [timeUntilDue, timeUntilPoll] = [dueAt - clock.now(), timeUntilPollTick(clock, pollInterval)];
      await changeNotifier.after(seen, { within: Math.min(timeUntilDue, timeUntilPoll), signal });
      if (timeUntilDue <= timeUntilPoll || changeNotifier.count !== seen || signal.aborted) return;
      // Treat an error as possible work, so that the next `take` reports the unreachable server.
      mayHaveWork = await server.consumerClient.run(async (session) => {
        await server.listen(session);
        return await session.mayHold(HAS_WORK_SQL, [membership.queue, pollIntervalWhileIdle]);
      }, { signal }).catch(() => true);
    }
  }

  return {
    lease,
    retryShare,

    async take(count, signal) {
      // First wait for the results that are being sent. They free capacity for more events, and they hold the queue's
      // lock in the meantime.
      const whenResultsSent = hasWaitedForResults || drainEndPosition !== undefined
        ? undefined
        : membership.results.sent;
      hasWaitedForResults = whenResultsSent !== undefined;
      if (whenResultsSent !== undefined) return await whenResultsSent.then((): never[] => []);
      for (;;) {
        const [currentMembership, seenChangeCount] = [membership, changeNotifier.count];
        const rows = await server.consumerClient.run(async (session, { takeParameterCount }) => {
          await server.listen(session);
          isPooled = session.pooled;
          const parameters = [
            currentMembership.queue,
            currentMembership.id,
            Math.min(count, BATCH_ROWS),
            lease,
            drainEndPosition ?? Number.MAX_SAFE_INTEGER,
            retryShare.prefersNew,
            Math.min(count, BATCH_ROWS, retryShare.capacity),
          ].slice(0, takeParameterCount);
          const placeholders = parameters.map((_, index) => `$${index + 1}`).join(", ");
          return await session.prepared<TakenRow>(
            `SELECT * FROM muon_broker_take(${placeholders})`,
            parameters,
          );
        });
        const [firstRow] = rows;
        if (firstRow === undefined) await rejoin(currentMembership);
        else if (firstRow.position !== null) {
          currentMembership.next = Math.max(currentMembership.next, Number(rows.at(-1)!.position));
          retryShare.record(firstRow.retries ?? 0, rows.length);
          shouldYield = firstRow.members > 1;
          return (await loadLargeMessages(rows)).map((row) => createReservedEvent(currentMembership, row));
        } else if (firstRow.wait !== 0) {
          if (drainEndPosition === undefined) {
            await waitForWork(seenChangeCount, firstRow.wait ?? Infinity, signal);
          }
          if (shouldYield) await sleep(clock, YIELD_DELAY, { signal }).catch(() => {});
          shouldYield = false;
          return [];
        }
        if (signal.aborted) return [];
      }
    },

    async renew(held) {
      const [currentMembership, now] = [membership, clock.now()];
      if (held.length === 0 && now < renewAt) return;
      const heldPositions = held.flatMap((event): string | [] =>
        event.membership === currentMembership ? event.number : []
      );
      const renewal = runPrepared<{ found: boolean }>(
        "SELECT muon_broker_renew($1, $2, $3, $4::text::bigint[], $5) AS found",
        [
          currentMembership.queue,
          currentMembership.id,
          held.length === 0 ? idleLeaseDuration : lease,
          `{${heldPositions}}`,
          !isRetiring,
        ],
      );
      pendingRenewals.add(renewal);
      const [row] = await renewal.finally(() => pendingRenewals.delete(renewal));
      if (row!.found) renewAt = now + (held.length === 0 ? idleTtl : CONSUMER_TTL) / 3;
      else changeNotifier.wake();
    },

    async retire() {
      isRetiring = true;
      // Wait for the earlier renewals, because one on another connection could register the consumer again.
      await Promise.allSettled(pendingRenewals);
      drainEndPosition =
        (await runPrepared<{ last: string }>(STOP_CONSUMING_SQL, [membership.queue, membership.id, topic]))[
          0
        ]!.last;
      changeNotifier.wake();
    },

    async leave() {
      const [row] = await runPrepared<{ left: string }>(LEAVE_QUEUE_SQL, [membership.queue, membership.id]);
      return Number(row?.left ?? 0);
    },
  };
}

function throwRefusal(refusal: MuonError | undefined): void {
  if (refusal !== undefined) throw refusal;
}
