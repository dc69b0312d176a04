/**
 * Finds out why a connection is silent. A PING cannot tell a dead host from a node whose thread is blocked, but a second
 * connection can, because the kernel accepts it for a blocked process.
 *
 * | the second connection                              | finding   |
 * | -------------------------------------------------- | --------- |
 * | is accepted, and not greeted                       | `unknown` |
 * | is not accepted in time, or refused                | `gone`    |
 * | reaches a node that reads nothing from the first   | `cut_off` |
 * | reaches another node, or one that cannot say so    | `unknown` |
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { sleep } from "../system/clock.ts";
import type { Connection, Finding, Silence } from "../transport/transport.ts";
import { untilAborted } from "../util/async.ts";
import { Connect, type ConnectOptions } from "./connect.ts";

/**
 * Number of steps in which the host must accept a connection. A step takes at least 250 ms, and the kernel repeats a lost
 * SYN after a second.
 */
const ACCEPT_STEPS = 5;
/** Number of steps between a second connection that has failed and the next one. */
const PAUSE_STEPS = 4;

/** Options of an {@link Examination}. */
export interface ExaminationOptions extends ConnectOptions {
  /** The silent connection. */
  readonly connection: Connection;
  /** Opens another connection to the same address. */
  readonly dial: (signal: AbortSignal) => Promise<Connection>;
  /** Opens a bare TCP connection to that address, and closes it. `undefined` if that is not possible. */
  readonly knock: ((signal: AbortSignal) => Promise<void>) | undefined;
  /** Retires the silent connection. Returns whether new calls now use the second one, which is closed otherwise. */
  readonly replace: (second: Connection) => boolean;
}

/** Examines one silence. It ends when the peer sends something or the connection is closed. */
export class Examination {
  readonly #silence: Silence;
  readonly #options: ExaminationOptions;
  #finding: Finding = "unknown";
  #connect: Connect | undefined;
  #isWanted = true;

  constructor(silence: Silence, options: ExaminationOptions) {
    this.#silence = silence;
    this.#options = options;
    // Each of these rejects only because the silence has ended.
    for (const work of [this.#report(), this.#examine()]) work.catch(() => {});
    silence.ended.addEventListener("abort", () => this.#connect?.abort(silence.ended.reason));
  }

  /** Says that calls would use a connection to the node, although none waits at the silent one. */
  want(): void {
    this.#isWanted = true;
  }

  /** Reports again and again, because new calls arrive, and the registry may remove the node or find another. */
  async #report(): Promise<never> {
    for (;;) {
      if (this.#isWanted || this.#options.connection.inflight > 0) this.#connect?.want();
      if (this.#connect?.isOver === false) this.#isWanted = false;
      await this.#wait(1);
      this.#silence.report(this.#finding);
    }
  }

  async #examine(): Promise<void> {
    const { replace } = this.#options;
    const silence = this.#silence;
    const greeted = new AbortController();
    this.#checkHost(AbortSignal.any([silence.ended, greeted.signal])).catch(() => {});
    const second = await this.#secondConnection();
    greeted.abort();
    this.#finding = "unknown";
    silence.moveUnsent();
    const isReplaced = replace(second);
    try {
      if (await untilAborted(silence.isCutOff(second), silence.ended)) this.#find("cut_off");
    } finally {
      if (!isReplaced) await second[Symbol.asyncDispose]();
    }
  }

  async #secondConnection(): Promise<Connection> {
    for (;;) {
      if (this.#isWanted || this.#options.connection.inflight > 0) {
        this.#connect = new Connect((signal) => this.#dialGreeted(signal), this.#options);
        const second = await this.#connect.connection.catch(() => undefined);
        if (second !== undefined) return second;
      }
      await this.#wait(PAUSE_STEPS);
    }
  }

  /** A node that stops, or has too many connections, says so with its greeting. Calls must then stay where they are. */
  async #dialGreeted(signal: AbortSignal): Promise<Connection> {
    const second = await this.#options.dial(signal);
    await untilAborted(Promise.resolve(second.greeting), signal).catch(() => {});
    if (second.accepting && !signal.aborted) return second;
    void second[Symbol.asyncDispose]();
    throw new MuonError("unavailable", "The node takes no further connection", { id: "muon.client" });
  }

  async #checkHost(signal: AbortSignal): Promise<void> {
    const { knock, connection } = this.#options;
    if (knock === undefined) return;
    const over = new AbortController();
    const either = AbortSignal.any([signal, over.signal]);
    const isAccepted = await Promise.race([
      // A node that stops has closed its port, and still finishes its calls.
      knock(either).then(() => true, () => connection.peerStops === true),
      this.#wait(ACCEPT_STEPS, either).then(() => false, () => false),
    ]);
    over.abort();
    if (!isAccepted && !signal.aborted) this.#find("gone");
  }

  #find(finding: Finding): void {
    this.#finding = finding;
    this.#silence.report(finding);
  }

  /** Waits in steps, so that the time in which this process was blocked counts as only one of them. */
  async #wait(steps: number, signal: AbortSignal = this.#silence.ended): Promise<void> {
    const { clock } = this.#options;
    for (let step = 0; step < steps; step++) {
      await sleep(clock, this.#silence.answerTime, { signal, background: true });
    }
  }
}
