/**
 * The connections of the `postgres` broker, and the announcements of new events.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { Changes } from "../../../runtime/broker/changes.ts";
import { storedHeader } from "../../../runtime/broker/stored_header.ts";
import { idlePeriod, untilBeat } from "../../../runtime/system/beat.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { plainBytes, toBase64 } from "../../../runtime/util/bytes.ts";
import type { PostgresAddress } from "../client/address.ts";
import { LinkGroup } from "../client/link_group.ts";
import { poolSizeOf } from "../client/pool_share.ts";
import type { Postgres, PostgresLink, PostgresSession, RunOptions } from "../client/postgres.ts";
import { headOf } from "./queue_sql.ts";
import { CHANNEL, EMPTIED } from "./tables.ts";

/** How often subscriptions look for events if none is announced, in ms. A publisher may die before it announces one. */
export const LOOK = 1_000;
/** How often a process without notifications asks which topics have grown, in ms. */
export const POLL = 100;
/** Longest id of a message, in characters. It must fit into an index. */
const MAX_ID = 400;

const NOTIFY = `SELECT pg_notify('${CHANNEL}', topic) FROM jsonb_array_elements_text($1::text::jsonb) topic`;
const HEADS = `SELECT subject, ${
  headOf("subject")
} AS head FROM jsonb_array_elements_text($1::text::jsonb) subject`;
/** Whether a topic has another head than the object $1 says. */
const HAS_GROWN = `SELECT bool_or(${
  headOf("subject")
} <> head::bigint) FROM jsonb_each_text($1::text::jsonb) known(subject, head)`;

/** The columns of a message. */
export interface MessageRow {
  /** Its id. */
  readonly id: string;
  /** Its key. */
  readonly key: string | null;
  /** Its headers, as JSON. */
  readonly header: string;
  /** Its body. */
  readonly body: Uint8Array;
}

/** Reads a message from its columns. */
export function messageOf({ id, key, header, body }: MessageRow): Message {
  return { id, header: storedHeader(header), body: plainBytes(body), ...(key === null ? {} : { key }) };
}

/**
 * Returns the columns of a message, with the body in base64.
 *
 * @throws {RefusedMessage} If PostgreSQL cannot store its id or key.
 */
export function columnsOf(
  { id, key, header, body }: Message,
): Omit<MessageRow, "body"> & { readonly body: string } {
  if (id.length > MAX_ID || id.includes("\0") || key?.includes("\0")) {
    throw new RefusedMessage(
      `PostgreSQL cannot store an id or key with the character U+0000, or an id of over ${MAX_ID} characters`,
    );
  }
  return {
    id: id.toWellFormed(),
    key: key?.toWellFormed() ?? null,
    header: JSON.stringify(header),
    body: toBase64(body),
  };
}

/** Tells whether positions still mean the same events. */
export interface Origin {
  /** Differs if all tables were emptied, or created again. */
  readonly id: string;
  /** The file of the events. It also differs after a restore, and if only the events were truncated. */
  readonly file: string;
  /** Whether `muon_broker_take` has the parameter `prefers_new`. A role may lack the right to update the function. */
  readonly sharesRetries: boolean;
}

/** Options of {@link Server}. */
export interface ServerOptions {
  /** The package. */
  readonly postgres: Postgres;
  /** The servers. */
  readonly address: PostgresAddress;
  /** Makes the tables usable, on each new connection. */
  readonly prepare: (session: PostgresSession) => Promise<Origin>;
  /** Clock. */
  readonly clock: Clock;
  /** Logs tables that are emptied. */
  readonly log: Logger;
}

/** The database of a broker. The state of its links is the origin of the tables. */
export class Server implements AsyncDisposable {
  /** For subscriptions: a renewal must not wait behind a count, or behind a publisher that waits for the disk. */
  readonly members: PostgresLink<Origin>;
  /** For publishing. It has one connection, so that events keep their order. */
  readonly publisher: PostgresLink<Origin>;
  readonly #others: PostgresLink<Origin>;
  readonly #links = new LinkGroup<Origin>();
  readonly #options: ServerOptions;
  readonly #changes = new Map<string, Changes>();
  readonly #listening = new WeakMap<PostgresSession, Promise<unknown>>();
  readonly #closed = new AbortController();
  #announced: Promise<unknown> | undefined;
  #polling: Promise<void> | undefined;

  /** Does not connect yet. */
  constructor(options: ServerOptions) {
    const { postgres, address, clock, prepare } = this.#options = options;
    const shared = poolSizeOf(address, 2);
    const link = (connections: number): PostgresLink<Origin> =>
      this.#links.add({ postgres, address, clock, connections, shared, prepare });
    this.members = link(address.max);
    this.publisher = link(1);
    this.#others = link(1);
  }

  /** Runs a statement that is neither a member's nor a publisher's. */
  query<Row>(statement: string, parameters: readonly unknown[] = [], options?: RunOptions): Promise<Row[]> {
    return this.#others.run((session) => session.query<Row>(statement, parameters), options);
  }

  /** Makes the next {@link Server.query} check and repair the tables first. */
  checkAgain(): void {
    this.#others.forget();
  }

  /** Returns what wakes those who wait for events of a topic. They must call {@link Server.listen}, too. */
  changesOf(topic: string): Changes {
    let changes = this.#changes.get(topic);
    const { clock } = this.#options;
    if (changes === undefined) {
      this.#changes.set(topic, changes = new Changes(clock, idlePeriod(clock, LOOK)));
    }
    return changes;
  }

  /** Follows the announcements, on a session of `members`. */
  async listen(session: PostgresSession): Promise<void> {
    if (session.pooled) return void (this.#polling ??= this.#poll());
    if (!this.#listening.has(session)) {
      const listening = session.listen(CHANNEL, (payload) => this.#notified(payload));
      this.#listening.set(session, listening);
      listening.catch(() => this.#listening.delete(session));
    }
    await this.#listening.get(session);
  }

  /** Tells all processes of new events, after the statements that the session has got so far. */
  announce(session: PostgresSession, topics: readonly string[]): void {
    // If it fails, members find the events when they next look.
    if (!session.pooled) this.#announced = session.prepared(NOTIFY, [JSON.stringify(topics)]).catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed.abort();
    this.#links.close();
    for (const changes of this.#changes.values()) changes.close();
    await waitAtMost(this.#options.clock, LOOK / 2, this.#announced);
    await Promise.all(
      [this.members, this.publisher, this.#others].map((link) => link[Symbol.asyncDispose]()),
    );
  }

  #notified(payload: string | undefined): void {
    if (!payload?.startsWith(EMPTIED)) return this.#wake(payload);
    this.#options.log.error("a table of the broker was emptied: its rows are lost", {
      table: payload.slice(EMPTIED.length),
    });
  }

  #wake(topic: string | undefined): void {
    if (topic !== undefined) this.#changes.get(topic)?.wake();
    else for (const changes of this.#changes.values()) changes.wake();
  }

  /** Stands in for notifications, which a pooler does not pass on. */
  async #poll(): Promise<void> {
    const { signal } = this.#closed;
    const heads = new Map<string, string>();
    const { clock } = this.#options;
    for (let isIdle = false; !signal.aborted;) {
      const topics = [...this.#changes.keys()];
      const known = isIdle && topics.length === heads.size && JSON.stringify(Object.fromEntries(heads));
      // Members report a server that is away.
      const rows = await this.members.run(async (session) => {
        if (known && !await session.mayHold(HAS_GROWN, [known])) return [];
        return await session.query<Record<"subject" | "head", string>>(HEADS, [JSON.stringify(topics)]);
      }).catch((): never[] => []);
      const grown = rows.filter(({ subject, head }) => heads.get(subject) !== head);
      for (const { subject, head } of grown) {
        this.#wake(subject);
        heads.set(subject, head);
      }
      isIdle = grown.length === 0;
      await sleep(clock, untilBeat(clock, POLL), { signal, background: true }).catch(() => {});
    }
  }
}
