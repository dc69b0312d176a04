/**
 * Lets a busy writer leave pauses for the others. Every commit checks the head, so the process with the shortest round trip would
 * always come first.
 *
 * A process that has tried for a while stores a ticket, and busy processes wait until the earlier tickets are gone. Tickets only
 * ask for a pause: no commit depends on them, and earlier releases ignore them.
 *
 * @module
 */

import { sleep } from "../../../../runtime/system/clock.ts";
import { nameIn } from "../../../../runtime/system/namespace.ts";
import type { System } from "../../../../runtime/system/platform.ts";
import { EMPTY, toHex } from "../../../../runtime/util/bytes.ts";
import type { KvConnection } from "./connection.ts";

/** A process whose attempts are at most this many ms apart is busy. Other processes pay for no further read. */
const BUSY = 1_000;
/** The time between two reads of the tickets, in ms: while a process is busy, and while it pauses. */
const READ_EVERY = { busy: 200, pausing: 25 };
/** How long a commit goes without a ticket, in ms. */
const PATIENCE = 200;
/** The longest pause, in ms. The process of a ticket that outlasts it has probably died. */
const LONGEST_PAUSE = 1_500;
/** When the server deletes a ticket that was left behind, in ms. */
const TICKET_TTL = 3_600_000;

/** The place of one process among the writers of a database. */
export class WriterQueue {
  readonly #connection: Pick<KvConnection, "use">;
  readonly #root: string;
  readonly #system: Pick<System, "clock" | "entropy">;
  /** The tickets at the last read, oldest first. */
  #tickets: readonly string[] = [];
  #own: string | undefined;
  /** When the current commit was first tried, when any was last tried, and when to read the tickets, on the steady clock. */
  #since: number | undefined;
  #triedAt = -Infinity;
  #readAt = 0;

  constructor(
    connection: Pick<KvConnection, "use">,
    namespace: string | undefined,
    system: Pick<System, "clock" | "entropy">,
  ) {
    this.#connection = connection;
    this.#root = nameIn(namespace, "muon.kv.ticket");
    this.#system = system;
  }

  /** Resolves when this process may make an attempt to commit. Never rejects: the attempt reports what is wrong. */
  async turn(): Promise<void> {
    const { clock } = this.#system;
    const now = clock.now();
    this.#since ??= now;
    if (this.#ahead.length > 0 || now - this.#since >= PATIENCE) {
      await this.#pause().catch(() => this.#tickets = []);
    } else if (now >= this.#readAt) {
      this.#readAt = now + READ_EVERY.busy;
      // Beside the attempt, so that a writer which is alone loses no time.
      if (now - this.#triedAt <= BUSY) this.#read().catch(() => {});
    }
    this.#triedAt = clock.now();
  }

  /** Call this when the commit has its result. Never rejects. */
  async leave(): Promise<void> {
    const own = this.#own;
    this.#since = this.#own = undefined;
    if (own !== undefined) await this.#delete(own).catch(() => {});
  }

  get #ahead(): string[] {
    return this.#tickets.filter((ticket) => this.#own === undefined || ticket < this.#own);
  }

  async #pause(): Promise<void> {
    const { clock } = this.#system;
    const end = clock.now() + LONGEST_PAUSE;
    let first: readonly string[] | undefined;
    do {
      if (first !== undefined) await sleep(clock, READ_EVERY.pausing);
      await Promise.all([this.#read(), this.#takeTicket()]);
      first ??= this.#ahead;
    } while (this.#ahead.length > 0 && clock.now() < end);
    await Promise.all(
      this.#ahead.filter((ticket) => first.includes(ticket)).map((ticket) => this.#delete(ticket)),
    );
  }

  /** Stores the ticket again if another process has taken this process for dead. */
  async #takeTicket(): Promise<void> {
    const { clock, entropy } = this.#system;
    if (clock.now() - this.#since! < PATIENCE) return;
    const own = this.#own ??= `${Math.floor(clock.wall())} ${toHex(entropy.fill(new Uint8Array(8)))}`;
    if (this.#tickets.includes(own)) return;
    await this.#connection.use((kv) => kv.set([this.#root, own], EMPTY, { expireIn: TICKET_TTL }));
  }

  async #read(): Promise<void> {
    const entries = await this.#connection.use((kv) => Array.fromAsync(kv.list({ prefix: [this.#root] })));
    this.#tickets = entries.map(({ key }) => String(key[1]));
  }

  #delete(ticket: string): Promise<void> {
    this.#tickets = this.#tickets.filter((other) => other !== ticket);
    return this.#connection.use((kv) => kv.delete([this.#root, ticket]));
  }
}
