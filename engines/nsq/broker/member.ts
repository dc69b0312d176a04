/**
 * A subscription on NSQ.
 *
 * @module
 */

import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { Changes } from "../../../runtime/broker/changes.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import { type EnvelopeRule, readNative } from "../../../runtime/broker/native.ts";
import { plainBytes } from "../../../runtime/util/bytes.ts";
import type { Access, Connection, NsqMessage } from "./connection.ts";
import { Readers, type ReadersOptions } from "./readers.ts";

/** Longest wait for a message before `take` looks at the connections, in ms. */
const LOOK = 1_000;
/** After so long without a message, a channel counts as empty, in ms. nsqd does not tell its clients. */
const QUIET = 200;
/** Most events that become dead letters when a subscription without a queue ends. */
const MAX_LEFT = 1_000;

/** Options of {@link NsqMember}. */
export interface MemberOptions extends Omit<ReadersOptions, "receive" | "aside"> {
  /** muon's names of the topic and the queue. */
  readonly about: Pick<DeadLetter, "topic" | "queue">;
  /** Which bodies are read as Go Micro's envelope. */
  readonly envelope?: EnvelopeRule | undefined;
  /** Stores a dead letter. */
  readonly bury: (letter: Omit<DeadLetter, "time">) => Promise<void>;
}

/** A reserved message. */
interface Held extends Reserved {
  /** Extends the reservation. */
  readonly touch: () => void;
}

/** The latest delivery of a message. */
interface Reservation {
  raw: NsqMessage;
  from: Connection;
}

/** Receives the messages of a channel from all nsqd. */
export class NsqMember implements Member<Held> {
  readonly lease: number;
  readonly retiresFromQueue = true;
  readonly #access: Access;
  readonly #options: MemberOptions;
  readonly #readers: Readers;
  readonly #changes: Changes;
  readonly #arrived: Held[] = [];
  /** The messages whose dead letter was refused, by their position. */
  readonly #refused = new Map<string, Reservation>();
  #signal: AbortSignal | undefined;
  /** When it began to end, in ms since the epoch. Later messages are not for it, unless it has a queue. */
  #retired: number | undefined;
  /** Whether `take` has found the channel empty since. */
  #empty = false;
  #dropped = 0;

  constructor(access: Access, options: MemberOptions) {
    this.lease = options.lease;
    this.#access = access;
    this.#options = options;
    this.#changes = new Changes(access.clock, LOOK);
    this.#readers = new Readers(access, {
      ...options,
      receive: (message, from) => this.#receive(message, from),
      aside: (connection) => [...this.#refused.values()].filter(({ from }) => from === connection).length,
    });
  }

  /** Connects, which creates the channel. */
  start(): Promise<void> {
    return this.#readers.start();
  }

  async take(count: number, signal: AbortSignal): Promise<readonly Held[]> {
    if (this.#signal !== signal) signal.addEventListener("abort", () => this.#stop(), { once: true });
    this.#signal = signal;
    if (this.#arrived.length === 0) {
      const retired = this.#retired !== undefined;
      this.#mustReceive();
      await this.#changes.after(this.#changes.count, { signal, within: retired ? QUIET : LOOK });
      this.#empty = retired && this.#arrived.length === 0 && !signal.aborted;
    }
    return signal.aborted ? [] : this.#arrived.splice(0, count);
  }

  renew(held: readonly Held[]): void {
    for (const { touch } of [...held, ...this.#arrived]) touch();
    this.#mustReceive();
  }

  retire(): Promise<void> {
    const isShared = this.#options.about.queue !== undefined;
    if (isShared) this.#readers.allow(0);
    this.#retired = isShared ? Infinity : this.#access.clock.wall();
    this.#changes.wake();
    return Promise.resolve();
  }

  async leave(): Promise<number> {
    try {
      if (this.#options.about.queue === undefined && !this.#empty) await this.#buryRest();
    } finally {
      await this.#readers.close();
    }
    return this.#dropped;
  }

  /** An ephemeral channel is deleted with its messages. */
  async #buryRest(): Promise<void> {
    this.#retired ??= this.#access.clock.wall();
    this.#readers.allow(MAX_LEFT);
    for (let before = -1; before < this.#arrived.length && this.#arrived.length < MAX_LEFT;) {
      before = this.#arrived.length;
      await this.#changes.after(this.#changes.count, { within: QUIET });
    }
    await Promise.all(this.#arrived.splice(0).map((held) => held.release({ begun: false })));
  }

  #stop(): void {
    this.#readers.allow(0);
    if (this.#options.about.queue === undefined) return;
    for (const held of this.#arrived.splice(0)) void held.release({ begun: false });
  }

  #mustReceive(): void {
    const { problem } = this.#readers;
    if (problem !== undefined) throw problem;
  }

  #receive(raw: NsqMessage, from: Connection): void {
    const refused = this.#refused.size === 0 ? undefined : this.#refused.get(positionOf(raw));
    if (refused !== undefined) {
      // Its reservation has reached --max-msg-timeout. Handling the message again would make a second letter.
      Object.assign(refused, { raw, from });
      return this.#readers.allow();
    }
    if (this.#retired !== undefined && Number(raw.timestamp / 1_000_000n) > this.#retired) {
      return raw.finish();
    }
    if (this.#signal?.aborted && this.#options.about.queue !== undefined) return raw.requeue(0, false);
    this.#arrived.push(this.#hold(raw, from));
    this.#changes.wake();
  }

  /** Only the connection that has delivered a message can end it. After that is lost, nsqd delivers it again. */
  #hold(raw: NsqMessage, from: Connection): Held {
    const { about, bury, envelope } = this.#options;
    const { attempts } = raw;
    const position = positionOf(raw);
    const message = readNative(about.topic, {
      header: {},
      body: plainBytes(raw.body),
      id: position,
      envelope,
    });
    const latest: Reservation = { raw, from };
    const end = (respond: (raw: NsqMessage) => void): void => {
      if (this.#refused.delete(position)) this.#readers.allow();
      if (latest.from.ended === undefined) respond(latest.raw);
    };
    const done = (): void => end((raw) => raw.finish());
    const retry = (delay: number): void => end((raw) => raw.requeue(Math.ceil(delay), false));
    const setAside = (error: unknown): never => {
      if (!this.#refused.has(position)) {
        this.#refused.set(position, latest);
        this.#readers.allow();
      }
      throw error;
    };
    return {
      topic: about.topic,
      message,
      attempt: attempts,
      position,
      touch: () => void (latest.from.ended ?? latest.raw.touch()),
      done,
      retry,
      giveUp: (reason, made = attempts) =>
        bury({ ...about, message, attempts: made, reason }).then(done, setAside),
      release: async ({ begun }) => {
        if (about.queue !== undefined || !this.#signal?.aborted) return retry(0);
        const letter = { ...about, message, attempts: attempts - 1, reason: "its subscription was closed" };
        if (begun || !await bury(letter).then(() => true, () => false)) this.#dropped++;
        done();
      },
    };
  }
}

function positionOf({ id, timestamp }: NsqMessage): string {
  return `${id}-${timestamp}`;
}
