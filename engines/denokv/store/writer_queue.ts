/**
 * Makes a busy writer pause for the other processes. Every commit checks the head entry, so the process with the
 * shortest round trip would otherwise always commit first.
 *
 * A process that has been trying for a while stores a ticket, and busy processes wait until all earlier tickets are
 * gone. A ticket is only a request for a pause: no commit depends on it.
 *
 * @module
 */

import { sleep } from "../../../runtime/base/system/clock.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { EMPTY, toHex } from "../../../runtime/base/util/bytes.ts";
import type { DenoKvConnection } from "./connection.ts";

/**
 * A process counts as busy if its commit attempts are at most this many ms apart. Only busy processes pay for reading
 * the tickets regularly.
 */
const BUSY_THRESHOLD = 1_000;
/** The time between two reads of the tickets, in ms: while a process is busy, and while it pauses. */
const TICKET_READ_INTERVAL = { busy: 200, pausing: 25 };
/** How long a process tries a commit before it stores a ticket, in ms. */
const DELAY_BEFORE_TICKET = 200;
/** The longest pause for earlier tickets, in ms. If a ticket lasts longer, its process has probably died. */
const LONGEST_PAUSE = 1_500;
/** The time after which the server deletes an abandoned ticket, in ms. */
const TICKET_TTL = 3_600_000;

/** Tracks the position of one process in the queue of a database's writers. */
export class WriterQueue {
  readonly #connection: Pick<DenoKvConnection, "use">;
  readonly #root: string;
  readonly #system: Pick<System, "clock" | "entropy">;
  /** The tickets that the last read found, oldest first. */
  #tickets: readonly string[] = [];
  #ownTicket: string | undefined;
  /**
   * When the current commit was first tried, when any commit was last tried, and when to read the tickets next, on the
   * monotonic clock.
   */
  #firstTriedAt: number | undefined;
  #lastTriedAt = -Infinity;
  #nextReadAt = 0;

  constructor(
    connection: Pick<DenoKvConnection, "use">,
    namespace: string | undefined,
    system: Pick<System, "clock" | "entropy">,
  ) {
    this.#connection = connection;
    this.#root = nameIn(namespace, "muon.kv.ticket");
    this.#system = system;
  }

  /** Resolves when this process may attempt a commit. Never rejects, because the attempt itself will report any problem. */
  async waitForTurn(): Promise<void> {
    const { clock } = this.#system;
    const now = clock.now();
    this.#firstTriedAt ??= now;
    if (this.#ticketsAhead.length > 0 || now - this.#firstTriedAt >= DELAY_BEFORE_TICKET) {
      await this.#pause().catch((): unknown => this.#tickets = []);
    } else if (now >= this.#nextReadAt) {
      this.#nextReadAt = now + TICKET_READ_INTERVAL.busy;
      // Read the tickets in parallel with the attempt, so that a lone writer loses no time.
      if (now - this.#lastTriedAt <= BUSY_THRESHOLD) this.#readTickets().catch(() => {});
    }
    this.#lastTriedAt = clock.now();
  }

  /** Leaves the queue, and deletes this process's ticket. Call it when the commit has its result. Never rejects. */
  async leave(): Promise<void> {
    const ownTicket = this.#ownTicket;
    this.#firstTriedAt = this.#ownTicket = undefined;
    if (ownTicket !== undefined) await this.#delete(ownTicket).catch(() => {});
  }

  get #ticketsAhead(): string[] {
    return this.#tickets.filter((ticket) => this.#ownTicket === undefined || ticket < this.#ownTicket);
  }

  async #pause(): Promise<void> {
    const { clock } = this.#system;
    const deadline = clock.now() + LONGEST_PAUSE;
    let initiallyAhead: readonly string[] | undefined;
    do {
      if (initiallyAhead !== undefined) await sleep(clock, TICKET_READ_INTERVAL.pausing);
      await Promise.all([this.#readTickets(), this.#takeTicket()]);
      initiallyAhead ??= this.#ticketsAhead;
    } while (this.#ticketsAhead.length > 0 && clock.now() < deadline);
    await Promise.all(
      this.#ticketsAhead.filter((ticket) => initiallyAhead.includes(ticket)).map((ticket) =>
        this.#delete(ticket)
      ),
    );
  }

  /**
   * Stores this process's ticket once it has waited long enough. Stores it again if another process has deleted it
   * because this process seemed dead.
   */
  async #takeTicket(): Promise<void> {
    const { clock, entropy } = this.#system;
    if (clock.now() - this.#firstTriedAt! < DELAY_BEFORE_TICKET) return;
    const ownTicket = this.#ownTicket ??= `${Math.floor(clock.wall())} ${
      toHex(entropy.fill(new Uint8Array(8)))
    }`;
    if (this.#tickets.includes(ownTicket)) return;
    await this.#connection.use((kv) => kv.set([this.#root, ownTicket], EMPTY, { expireIn: TICKET_TTL }));
  }

  async #readTickets(): Promise<void> {
    const entries = await this.#connection.use((kv) => Array.fromAsync(kv.list({ prefix: [this.#root] })));
    this.#tickets = entries.map(({ key }) => String(key[1]));
  }

  #delete(ticket: string): Promise<void> {
    this.#tickets = this.#tickets.filter((other) => other !== ticket);
    return this.#connection.use((kv) => kv.delete([this.#root, ticket]));
  }
}
