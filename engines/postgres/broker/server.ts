/**
 * The connections of the `postgres` broker, and the notifications that announce new events.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { ChangeNotifier, parseStoredHeader } from "../../../runtime/broker/create_broker.ts";
import { idlePollInterval, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { plainBytes, toBase64 } from "../../../runtime/base/util/bytes.ts";
import type { PostgresAddress } from "../client/address.ts";
import { PostgresClientGroup } from "../client/client_group.ts";
import { poolSizeOf } from "../client/pool_share.ts";
import type { Postgres, PostgresClient, PostgresSession, RunOptions } from "../client/postgres.ts";
import { lastPositionSql } from "./queue_sql.ts";
import { NOTIFY_CHANNEL, TRUNCATED_PREFIX } from "./tables.ts";

/**
 * How often subscriptions poll for events when none is announced, in ms. Polling is needed because a publisher may die
 * before it announces an event.
 */
export const FALLBACK_POLL_INTERVAL = 1_000;
/** How often a process that cannot receive notifications polls for topics with new events, in ms. */
export const POOLER_POLL_INTERVAL = 100;
/** The maximum length of a message id, in characters. The id must fit into an index entry. */
const MAX_ID_LENGTH = 400;

const NOTIFY_SQL =
  `SELECT pg_notify('${NOTIFY_CHANNEL}', topic) FROM jsonb_array_elements_text($1::text::jsonb) topic`;
const LAST_POSITIONS_SQL = `SELECT subject, ${
  lastPositionSql("subject")
} AS head FROM jsonb_array_elements_text($1::text::jsonb) subject`;
/** SQL that tests whether any topic's last position differs from the position in the JSON object $1. */
const HAS_GROWN_SQL = `SELECT bool_or(${
  lastPositionSql("subject")
} <> head::bigint) FROM jsonb_each_text($1::text::jsonb) known(subject, head)`;

/** The columns of a message. */
export interface MessageRow {
  /** The message's id. */
  readonly id: string;
  /** The message's ordering key, or `null` if it has none. */
  readonly key: string | null;
  /** The message's headers, as JSON. */
  readonly header: string;
  /** The message's body. */
  readonly body: Uint8Array;
}

/** Reads a message from its columns. */
export function messageOf({ id, key, header, body }: MessageRow): Message {
  return { id, header: parseStoredHeader(header), body: plainBytes(body), ...(key === null ? {} : { key }) };
}

/**
 * Returns the columns of a message, with the body in base64.
 *
 * @throws {RefusedMessage} If PostgreSQL cannot store the message's id or key.
 */
export function messageColumnsOf(
  { id, key, header, body }: Message,
): Omit<MessageRow, "body"> & { readonly body: string } {
  if (id.length > MAX_ID_LENGTH || id.includes("\0") || key?.includes("\0")) {
    throw new RefusedMessage(
      `PostgreSQL cannot store an id or key with the character U+0000, or an id of over ${MAX_ID_LENGTH} characters`,
    );
  }
  return {
    id: id.toWellFormed(),
    key: key?.toWellFormed() ?? null,
    header: JSON.stringify(header),
    body: toBase64(body),
  };
}

/**
 * Identifies the current incarnation of the broker's tables. If it changes, a position may no longer refer to the same
 * event.
 */
export interface TablesOrigin {
  /** A random id, which changes if all tables are emptied or recreated. */
  readonly id: string;
  /** The file node of the events table. It also changes after a restore, and if only the events were truncated. */
  readonly file: string;
  /**
   * How many parameters `muon_broker_take` has. The last ones are missing if the role lacks the privilege to update the
   * function.
   */
  readonly takeParameterCount: number;
}

/** Options of {@link BrokerDatabase}. */
export interface BrokerDatabaseOptions {
  /** The loaded package `postgres`. */
  readonly postgres: Postgres;
  /** The address of the servers. */
  readonly address: PostgresAddress;
  /** Runs on each new connection, and makes sure that the tables are usable. */
  readonly prepare: (session: PostgresSession) => Promise<TablesOrigin>;
  /** The clock for timeouts and polling. */
  readonly clock: Clock;
  /** Receives an error when a table is truncated. */
  readonly log: Logger;
}

/** A broker's access to its database. Each of its clients has the tables' {@link TablesOrigin} as its connection state. */
export class BrokerDatabase implements AsyncDisposable {
  /**
   * The client for subscriptions. It is separate so that the renewal of a lease never waits behind a count, or behind a
   * publisher that waits for the disk.
   */
  readonly consumerClient: PostgresClient<TablesOrigin>;
  /** The client for publishing. It has one connection, so that events keep their order. */
  readonly publisher: PostgresClient<TablesOrigin>;
  readonly #generalClient: PostgresClient<TablesOrigin>;
  readonly #clients = new PostgresClientGroup<TablesOrigin>();
  readonly #options: BrokerDatabaseOptions;
  readonly #notifiersByTopic = new Map<string, ChangeNotifier>();
  readonly #listenPromisesBySession = new WeakMap<PostgresSession, Promise<unknown>>();
  readonly #closeController = new AbortController();
  #lastNotifyPromise: Promise<unknown> | undefined;
  #pollLoop: Promise<void> | undefined;

  /** Does not connect yet. */
  constructor(options: BrokerDatabaseOptions) {
    const { postgres, address, clock, prepare } = this.#options = options;
    const sharedPoolSize = poolSizeOf(address, 2);
    const createClient = (connections: number): PostgresClient<TablesOrigin> =>
      this.#clients.add({ postgres, address, clock, connections, shared: sharedPoolSize, prepare });
    this.consumerClient = createClient(address.max);
    this.publisher = createClient(1);
    this.#generalClient = createClient(1);
  }

  /** Runs a statement on the connection for everything other than consuming and publishing. */
  query<Row>(statement: string, parameters: readonly unknown[] = [], options?: RunOptions): Promise<Row[]> {
    return this.#generalClient.run((session) => session.query<Row>(statement, parameters), options);
  }

  /** Makes the next {@link BrokerDatabase.query} check and repair the tables first. */
  checkAgain(): void {
    this.#generalClient.forget();
  }

  /**
   * Returns the object that wakes the callers who wait for events of a topic. These callers must also call
   * {@link BrokerDatabase.listen}.
   */
  changesOf(topic: string): ChangeNotifier {
    let changeNotifier = this.#notifiersByTopic.get(topic);
    const { clock } = this.#options;
    if (changeNotifier === undefined) {
      this.#notifiersByTopic.set(
        topic,
        changeNotifier = new ChangeNotifier(clock, idlePollInterval(clock, FALLBACK_POLL_INTERVAL)),
      );
    }
    return changeNotifier;
  }

  /** Starts listening for announcements of new events. `session` must be a session of `consumerClient`. */
  async listen(session: PostgresSession): Promise<void> {
    if (session.pooled) return void (this.#pollLoop ??= this.#pollForEvents());
    if (!this.#listenPromisesBySession.has(session)) {
      const listenPromise = session.listen(NOTIFY_CHANNEL, (payload) => this.#handleNotification(payload));
      this.#listenPromisesBySession.set(session, listenPromise);
      listenPromise.catch(() => this.#listenPromisesBySession.delete(session));
    }
    await this.#listenPromisesBySession.get(session);
  }

  /**
   * Notifies all processes of new events. The notification runs after the statements that are already queued on the
   * session.
   */
  announce(session: PostgresSession, topics: readonly string[]): void {
    // Ignore a failure: consumers then find the events at their next poll.
    if (!session.pooled) {
      this.#lastNotifyPromise = session.prepared(NOTIFY_SQL, [JSON.stringify(topics)]).catch(() => {});
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
    this.#clients.close();
    for (const changeNotifier of this.#notifiersByTopic.values()) changeNotifier.close();
    await waitAtMost(this.#options.clock, FALLBACK_POLL_INTERVAL / 2, this.#lastNotifyPromise);
    await Promise.all(
      [this.consumerClient, this.publisher, this.#generalClient].map((client) =>
        client[Symbol.asyncDispose]()
      ),
    );
  }

  #handleNotification(payload: string | undefined): void {
    if (!payload?.startsWith(TRUNCATED_PREFIX)) return this.#wakeTopic(payload);
    this.#options.log.error("a table of the broker was emptied: its rows are lost", {
      table: payload.slice(TRUNCATED_PREFIX.length),
    });
  }

  #wakeTopic(topic: string | undefined): void {
    if (topic !== undefined) this.#notifiersByTopic.get(topic)?.wake();
    else for (const changeNotifier of this.#notifiersByTopic.values()) changeNotifier.wake();
  }

  /** Polls for new events as a substitute for notifications, which a pooler does not forward. */
  async #pollForEvents(): Promise<void> {
    const { signal } = this.#closeController;
    const lastPositionsByTopic = new Map<string, string>();
    const { clock } = this.#options;
    for (let isIdle = false; !signal.aborted;) {
      const topics = [...this.#notifiersByTopic.keys()];
      const knownPositionsJson = isIdle && topics.length === lastPositionsByTopic.size &&
        JSON.stringify(Object.fromEntries(lastPositionsByTopic));
      // Ignore errors here, because the consumers report an unreachable server.
      const rows = await this.consumerClient.run(async (session) => {
        if (knownPositionsJson && !await session.mayHold(HAS_GROWN_SQL, [knownPositionsJson])) return [];
        return await session.query<Record<"subject" | "head", string>>(LAST_POSITIONS_SQL, [
          JSON.stringify(topics),
        ]);
      }).catch((): never[] => []);
      const rowsWithNewEvents = rows.filter(({ subject, head }) =>
        lastPositionsByTopic.get(subject) !== head
      );
      for (const { subject, head } of rowsWithNewEvents) {
        this.#wakeTopic(subject);
        lastPositionsByTopic.set(subject, head);
      }
      isIdle = rowsWithNewEvents.length === 0;
      await sleep(clock, timeUntilPollTick(clock, POOLER_POLL_INTERVAL), { signal, background: true }).catch(
        () => {},
      );
    }
  }
}
