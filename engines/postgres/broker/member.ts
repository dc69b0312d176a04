/**
 * A subscription of the `postgres` broker.
 *
 * @module
 */

import type { JoinOptions } from "../../../runtime/broker/driver.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import { OrderedBatches } from "../../../runtime/broker/ordered_batches.ts";
import { RetryShare } from "../../../runtime/broker/retry_share.ts";
import type { MuonError } from "../../../runtime/model/errors.ts";
import { savesStatements, SLOW_BEAT, untilBeat } from "../../../runtime/system/beat.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { Platform, System } from "../../../runtime/system/platform.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { deletedFrom, positionAt, startOf } from "./history.ts";
import { headOf, MEMBER_TTL } from "./queue_sql.ts";
import { type Result, storeResults } from "./results.ts";
import { LOOK, messageOf, type MessageRow, type Origin, POLL, type Server } from "./server.ts";
import { inMs, msOf, STEP } from "./tables.ts";

/** How long the member that took the last events lets other idle ones go first, in ms. */
const YIELD = 2;
/** Most events that are counted when a subscription without a queue ends. */
const COUNTED = 50_000;
/** How long an idle subscription is counted if its process saves statements, in ms. */
const SAVING_TTL = 180_000;

/** Whether the queue $1 has new events, or events that are due within $2 ms. NULL if the queue is gone. */
const HAS_WORK = `SELECT ${headOf("q.topic")} > q.next OR
  ((SELECT min(due) FROM muon_broker_work WHERE queue = q.id AND due IS NOT NULL) <= ${
  inMs("$2::int")
}) IS TRUE
FROM muon_broker_queue q WHERE q.id = $1`;
const TAKE = "SELECT * FROM muon_broker_take($1, $2, $3, $4, $5, $6)";
const TAKE_WITHOUT_SHARE = "SELECT * FROM muon_broker_take($1, $2, $3, $4, $5)";
const RETIRE = `WITH gone AS (DELETE FROM muon_broker_member WHERE queue = $1 AND id = $2) SELECT ${
  headOf("$3")
} AS last`;
/** The sweeper deletes the rest of a queue's work, which may be much. */
const LEAVE = `
WITH member AS (DELETE FROM muon_broker_member WHERE queue = $1 AND id = $2),
  queue AS (DELETE FROM muon_broker_queue WHERE id = $1 AND name IS NULL RETURNING *),
  work AS (DELETE FROM muon_broker_work WHERE queue = $1 AND position = ANY (ARRAY(
    SELECT position FROM muon_broker_work WHERE queue = (SELECT id FROM queue) LIMIT ${STEP})))
SELECT (SELECT count(*) FROM (SELECT FROM muon_broker_work WHERE queue = $1 LIMIT ${COUNTED}) begun) + (SELECT count(*)
  FROM (SELECT FROM muon_broker_event e WHERE e.topic = queue.topic AND position > next LIMIT ${COUNTED}) others) AS left
FROM queue`;

/** Options of {@link joinQueue}. */
export interface PostgresMemberOptions extends JoinOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** How long an event stays reserved, in ms. */
  readonly lease: number;
  /** Clock, random numbers, and the end of the turn. */
  readonly system: Pick<System, "clock" | "random"> & { readonly platform: Pick<Platform, "endOfTurn"> };
  /** Logs a queue that the server has lost. */
  readonly log: Logger;
  /** Called with the number of new dead letters. */
  readonly buried: (letters: number) => void;
}

/** A row of `muon_broker_take`. The message is missing if it was too large to be sent along. */
interface Taken extends Omit<MessageRow, "header"> {
  readonly wait: number | null;
  readonly members: number;
  readonly position: string | null;
  readonly attempt: number;
  readonly interrupted: boolean;
  readonly header: string | null;
  /** How many of all returned events are retries. */
  readonly retries?: number | null;
}

/** The subscription's place on the server. It gets another if its queue is lost. */
interface Place {
  readonly id: number;
  readonly queue: string;
  readonly origin: Origin;
  /** When it joined, in ms since the epoch by the server's clock. */
  readonly since: number;
  /** Each result resolves with its error if the server refuses it. */
  readonly results: OrderedBatches<Result, MuonError | undefined>;
  /** The last event that the queue is known to have started on. */
  next: number;
}

interface Claimed extends Reserved {
  readonly place: Place;
  readonly number: string;
}

/** Adds a subscription, and its queue if that is new. */
export async function joinQueue(server: Server, options: PostgresMemberOptions): Promise<Member<Claimed>> {
  const { topic, queue, lease, log, system: { clock, random, platform } } = options;
  const changes = server.changesOf(topic);
  const call = <Row>(statement: string, parameters: readonly unknown[]): Promise<Row[]> =>
    server.members.run((session) => session.prepared<Row>(statement, parameters));
  // The functions count a member for as long as its lease.
  const idleLease = savesStatements(clock) ? Math.max(lease, SAVING_TTL) : lease;
  const idleTtl = savesStatements(clock) ? SAVING_TTL : MEMBER_TTL;
  const share = new RetryShare();
  let place = await join(undefined);
  let joining: Promise<void> | undefined;
  let renewAt = clock.now() + idleTtl / 3;
  let yields = false;
  let waited = false;
  let isPooled = false;
  /** While draining, events after this position are not taken. */
  let last: string | undefined;

  async function join(former: Place | undefined): Promise<Place> {
    const id = 1 + Math.floor(random.next() * (2 ** 52 - 1));
    const start = startOf(options.from);
    const joined = await server.members.run(async (session, origin) => {
      await server.listen(session);
      const from = former === undefined ? start : ["resume", await resumeAfter(session, former, origin)];
      const [row] = await session.query<{ id: string; next: string; since: number }>(
        `SELECT id, next, ${msOf("seen")} AS since FROM muon_broker_join($1, $2, $3, $4, $5, $6)`,
        [topic, queue ?? null, id, idleLease, ...from],
      );
      return row && { id, queue: row.id, origin, since: row.since, next: Number(row.next) };
    });
    if (joined === undefined) throw await deletedFrom(server, topic, options.from);
    return {
      ...joined,
      results: new OrderedBatches({ platform, most: STEP, send: (results) => report(joined, results) }),
    };
  }

  /** Returns the position after which a queue that was lost goes on. */
  async function resumeAfter(session: PostgresSession, former: Place, origin: Origin): Promise<number> {
    // Everything in new tables was published since.
    if (former.origin.id !== origin.id) return 0;
    if (former.origin.file === origin.file) return former.next;
    // After a restore, new events get positions that the queue had passed.
    return Math.min(former.next, Number(await positionAt(session, topic, former.since)));
  }

  function rejoin(lost: Place): Promise<void> | undefined {
    if (lost !== place) return undefined;
    server.members.forget();
    return joining ??= join(lost).then((joined) => {
      place = joined;
      log.error("the server has lost a queue, which is created again: events may be missing", {
        topic,
        queue,
      });
    }).finally(() => joining = undefined);
  }

  async function report(
    { id, queue }: Pick<Place, "id" | "queue">,
    results: readonly Result[],
  ): Promise<(result: Result) => MuonError | undefined> {
    const refused = await storeResults(server, { id, queue, buried: options.buried }, results);
    return (result) => refused.get(result);
  }

  function reserve(at: Place, row: Taken & MessageRow): Claimed {
    const { attempt, interrupted } = row;
    const position = row.position!;
    const message = messageOf(row);
    const tell = (result: Omit<Result, "position">): Promise<void> =>
      at.results.add({ position, ...result }).then(throwRefusal);
    /** Looks again afterwards, as this event or the next one with its key may be due. */
    const settle = (result: Omit<Result, "position">): Promise<void> =>
      tell(result).then(() => changes.wake());
    let counted = !interrupted;
    return {
      topic,
      message,
      attempt,
      place: at,
      number: position,
      position: `${at.queue}:${position}`,
      begin: interrupted ? () => tell({ attempt }).then((): void => void (counted = true)) : undefined,
      done: () => (message.key === undefined ? tell : settle)({}),
      retry: (delay) => settle({ attempt, delay }),
      postpone: (delay) => settle({ attempt: attempt - 1, delay }),
      giveUp: (reason, attempts = attempt) =>
        settle({ attempt: attempts, reason: reason.replaceAll("\0", "\ufffd") }),
      release: ({ begun }) =>
        settle({ attempt: counted && begun ? attempt : attempt - 1, delay: 0, interrupted: !counted }),
    };
  }

  /** Adds the messages that were too large to be sent along. */
  async function completed(rows: readonly Taken[]): Promise<(Taken & MessageRow)[]> {
    const missing = rows.flatMap(({ position, header }): string | [] => header === null ? position! : []);
    if (missing.length === 0) return rows as (Taken & MessageRow)[];
    const found = await server.members.run((session) =>
      session.query<MessageRow & { position: string }>(
        "SELECT position, id, key, header, body FROM muon_broker_event WHERE topic = $1 AND position = ANY ($2::text::bigint[])",
        [topic, `{${missing}}`],
      )
    );
    const messages = new Map(found.map((row) => [row.position, row]));
    return rows.map((row) => ({ ...row, ...messages.get(row.position!) }))
      .filter((row): row is Taken & MessageRow => row.header !== null);
  }

  /** Waits for a change after `seen`, for `within` ms, or until a look finds work that nobody has announced. */
  async function untilWork(seen: number, within: number, signal: AbortSignal): Promise<void> {
    const due = clock.now() + within;
    // Another member may give its event back, and a pooler does not pass that notification on.
    const whileHeld = isPooled ? POLL : LOOK;
    // A member may die with an event of which this member has not heard, so a lease must last until the next look.
    const whileIdle = savesStatements(clock) && !isPooled && lease >= SLOW_BEAT ? SLOW_BEAT : LOOK;
    const look = within <= lease ? whileHeld : whileIdle;
    for (let mayHaveWork = false; !mayHaveWork;) {
      const [untilDue, untilLook] = [due - clock.now(), untilBeat(clock, look)];
      await changes.after(seen, { within: Math.min(untilDue, untilLook), signal });
      if (untilDue <= untilLook || changes.count !== seen || signal.aborted) return;
      // The next take reports a server that is away.
      mayHaveWork = await server.members.run(async (session) => {
        await server.listen(session);
        return await session.mayHold(HAS_WORK, [place.queue, whileIdle]);
      }, { signal }).catch(() => true);
    }
  }

  return {
    lease,

    async take(count, signal) {
      // Results that are on their way make room for more events, and hold the queue's lock meanwhile.
      const reported = waited || last !== undefined ? undefined : place.results.sent;
      waited = reported !== undefined;
      if (reported !== undefined) return await reported.then((): never[] => []);
      for (;;) {
        const [at, seen] = [place, changes.count];
        const rows = await server.members.run(async (session, { sharesRetries }) => {
          await server.listen(session);
          isPooled = session.pooled;
          const parameters = [at.queue, at.id, Math.min(count, STEP), lease, last ?? Number.MAX_SAFE_INTEGER];
          return await (sharesRetries
            ? session.prepared<Taken>(TAKE, [...parameters, share.prefersNew])
            : session.prepared<Taken>(TAKE_WITHOUT_SHARE, parameters));
        });
        const [first] = rows;
        if (first === undefined) await rejoin(at);
        else if (first.position !== null) {
          at.next = Math.max(at.next, Number(rows.at(-1)!.position));
          share.record(first.retries ?? 0, rows.length);
          yields = first.members > 1;
          return (await completed(rows)).map((row) => reserve(at, row));
        } else if (first.wait !== 0) {
          if (last === undefined) await untilWork(seen, first.wait ?? Infinity, signal);
          if (yields) await sleep(clock, YIELD, { signal }).catch(() => {});
          yields = false;
          return [];
        }
        if (signal.aborted) return [];
      }
    },

    async renew(held) {
      const [at, now] = [place, clock.now()];
      if (held.length === 0 && now < renewAt) return;
      const positions = held.flatMap((one): string | [] => one.place === at ? one.number : []);
      const [row] = await call<{ found: boolean }>(
        "SELECT muon_broker_renew($1, $2, $3, $4::text::bigint[], $5) AS found",
        [at.queue, at.id, held.length === 0 ? idleLease : lease, `{${positions}}`, last === undefined],
      );
      if (row!.found) renewAt = now + (held.length === 0 ? idleTtl : MEMBER_TTL) / 3;
      else changes.wake();
    },

    async retire() {
      last = (await call<{ last: string }>(RETIRE, [place.queue, place.id, topic]))[0]!.last;
      changes.wake();
    },

    async leave() {
      const [row] = await call<{ left: string }>(LEAVE, [place.queue, place.id]);
      return Number(row?.left ?? 0);
    },
  };
}

function throwRefusal(refusal: MuonError | undefined): void {
  if (refusal !== undefined) throw refusal;
}
