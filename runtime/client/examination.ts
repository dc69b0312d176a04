/**
 * Finds out why a connection is silent. A PING cannot tell a dead host from a node whose thread is blocked, but a second
 * connection can, because the kernel accepts it for a blocked process.
 *
 * | the second connection                              | finding   |
 * | -------------------------------------------------- | --------- |
 * | is accepted, and not greeted                       | `unknown` |
 * | is not accepted in time, or refused                | `gone`    |
 * | reaches a node that reads nothing from the first   | `cut_off` |
 * | reaches another process, as behind a balancer      | `unknown` |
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
export interface ExaminationOptions extends Omit<ConnectOptions, "repeats"> {
  /** The silent connection. */
  readonly connection: Connection;
  /** Opens another connection to the same address. */
  readonly dial: (signal: AbortSignal) => Promise<Connection>;
  /** Retires the silent connection, and takes the second one over. */
  readonly replace: (second: Connection) => void;
}

/** Examines one silence. It ends when the peer sends something or the connection is closed. */
export class Examination {
  readonly #silence: Silence;
  readonly #options: ExaminationOptions;
  #finding: Finding = "unknown";
  #connect: Connect | undefined;
  #isWanted = true;
  #isAccepted = false;

  constructor(silence: Silence, options: ExaminationOptions) {
    this.#silence = silence;
    this.#options = options;
    // Each of these rejects only because the silence has ended.
    for (const work of [this.#report(), this.#examine()]) work.catch(() => {});
    silence.ended.addEventListener("abort", () => this.#connect?.abort(silence.ended.reason));
  }

  /** Whether the node may only be busy: its host can be checked, and is not found to be gone. */
  get isBusy(): boolean {
    return this.#options.knock !== undefined && this.#finding !== "gone";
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

  /** Calls stay on the first connection, in their order, until the second one shows that it would serve them better. */
  async #examine(): Promise<void> {
    const silence = this.#silence;
    const greeted = new AbortController();
    this.#checkHost(AbortSignal.any([silence.ended, greeted.signal])).catch(() => {});
    for (;; await this.#wait(PAUSE_STEPS)) {
      const second = await this.#secondConnection();
      if (second === undefined) continue;
      greeted.abort();
      this.#finding = "unknown";
      const finding = await silence.compareWith(second).catch((): undefined => undefined);
      if (finding !== undefined) {
        silence.moveUnsent();
        this.#options.replace(second);
        return this.#find(finding);
      }
      await second[Symbol.asyncDispose]();
    }
  }

  async #secondConnection(): Promise<Connection | undefined> {
    const { clock, lingers, connection } = this.#options;
    if (!this.#isWanted && connection.inflight === 0) return undefined;
    // Each attempt takes a place in the queue of a blocked node. When that is full, its host seems to be gone.
    const repeats = (): boolean => !this.#isAccepted;
    this.#connect = new Connect((signal) => this.#dialGreeted(signal), { clock, lingers, repeats });
    return await this.#connect.connection.catch((): undefined => undefined);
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
    this.#isAccepted = await Promise.race([
      // A node that stops has closed its port, and still finishes its calls.
      knock(either).then(() => true, () => connection.peerStops === true),
      this.#wait(ACCEPT_STEPS, either).then(() => false, () => false),
    ]);
    over.abort();
    if (!this.#isAccepted && !signal.aborted) this.#find("gone");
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
