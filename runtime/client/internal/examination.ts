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

import { MuonError } from "../../base/model/errors.ts";
import { sleep } from "../../base/system/clock.ts";
import type { Connection, Finding, Silence } from "../../transport/transport.ts";
import { untilAborted } from "../../base/util/async.ts";
import { Connect, type ConnectOptions } from "./connect.ts";

/**
 * Number of wait steps within which the host must accept a connection. A step takes at least 250 ms, and the kernel
 * resends a lost SYN after a second.
 */
const ACCEPT_STEPS = 5;
/** Number of wait steps between a failed second connection and the next try. */
const PAUSE_STEPS = 4;

/** Options of an {@link Examination}. */
export interface ExaminationOptions extends Omit<ConnectOptions, "repeats"> {
  /** The silent connection. */
  readonly connection: Connection;
  /** Opens another connection to the same address. */
  readonly dial: (signal: AbortSignal) => Promise<Connection>;
  /** Retires the silent connection, and uses the second connection in its place. */
  readonly replace: (secondConnection: Connection) => void;
}

/**
 * Diagnoses one period of silence on a connection. The diagnosis ends when the peer sends something or the connection
 * is closed.
 */
export class Examination {
  readonly #silence: Silence;
  readonly #options: ExaminationOptions;
  #finding: Finding = "unknown";
  #connect: Connect | undefined;
  #isWanted = true;
  #hasHostAccepted = false;

  constructor(silence: Silence, options: ExaminationOptions) {
    this.#silence = silence;
    this.#options = options;
    // Ignore rejections: both tasks reject only because the silence has ended.
    for (const work of [this.#reportRepeatedly(), this.#diagnose()]) work.catch(() => {});
    silence.ended.addEventListener("abort", () => this.#connect?.abort(silence.ended.reason));
  }

  /** Whether the node may only be busy: its host can be probed, and has not been found to be gone. */
  get isBusy(): boolean {
    return this.#options.knock !== undefined && this.#finding !== "gone";
  }

  /** Records that calls need a connection to the node, even though no call waits on the silent connection. */
  want(): void {
    this.#isWanted = true;
  }

  /**
   * Reports the current finding after every wait step. Once is not enough, because new calls arrive, and the registry
   * may remove the node or find another node.
   */
  async #reportRepeatedly(): Promise<never> {
    for (;;) {
      if (this.#isWanted || this.#options.connection.inflight > 0) this.#connect?.want();
      if (this.#connect?.isOver === false) this.#isWanted = false;
      await this.#waitSteps(1);
      this.#silence.report(this.#finding);
    }
  }

  /**
   * Opens a second connection and compares it with the silent one. Calls stay on the first connection, in their order,
   * until the comparison shows that the second would serve them better.
   */
  async #diagnose(): Promise<void> {
    const silence = this.#silence;
    const greetingController = new AbortController();
    this.#checkHost(AbortSignal.any([silence.ended, greetingController.signal])).catch(() => {});
    for (;; await this.#waitSteps(PAUSE_STEPS)) {
      const secondConnection = await this.#openSecondConnection();
      if (secondConnection === undefined) continue;
      greetingController.abort();
      this.#finding = "unknown";
      const finding = await silence.compareWith(secondConnection).catch((): undefined => undefined);
      if (finding !== undefined) {
        silence.moveUnsent();
        this.#options.replace(secondConnection);
        return this.#setFinding(finding);
      }
      await secondConnection[Symbol.asyncDispose]();
    }
  }

  async #openSecondConnection(): Promise<Connection | undefined> {
    const { clock, lingers, connection } = this.#options;
    if (!this.#isWanted && connection.inflight === 0) return undefined;
    // Stop making new attempts once the host has accepted a connection. Each attempt takes a slot in the accept queue
    // of a blocked node, and when that queue is full, the host seems to be gone.
    const shouldRepeat = (): boolean => !this.#hasHostAccepted;
    this.#connect = new Connect((signal) => this.#dialAndAwaitGreeting(signal), {
      clock,
      lingers,
      repeats: shouldRepeat,
    });
    return await this.#connect.connection.catch((): undefined => undefined);
  }

  /**
   * Opens a second connection and waits for the node's greeting. Throws if the greeting says that the node is shutting
   * down or has too many connections, because calls must then stay on the first connection.
   */
  async #dialAndAwaitGreeting(signal: AbortSignal): Promise<Connection> {
    const secondConnection = await this.#options.dial(signal);
    await untilAborted(Promise.resolve(secondConnection.greeting), signal).catch(() => {});
    if (secondConnection.accepting && !signal.aborted) return secondConnection;
    void secondConnection[Symbol.asyncDispose]();
    throw new MuonError("unavailable", "The node takes no further connection", { id: "muon.client" });
  }

  async #checkHost(signal: AbortSignal): Promise<void> {
    const { knock, connection } = this.#options;
    if (knock === undefined) return;
    const probeDone = new AbortController();
    const probeSignal = AbortSignal.any([signal, probeDone.signal]);
    this.#hasHostAccepted = await Promise.race([
      // A refused probe does not mean `gone` if the node is shutting down: it has closed its port, but still finishes
      // its calls.
      knock(probeSignal).then(() => true, () => connection.peerStops === true),
      this.#waitSteps(ACCEPT_STEPS, probeSignal).then(() => false, () => false),
    ]);
    probeDone.abort();
    if (!this.#hasHostAccepted && !signal.aborted) this.#setFinding("gone");
  }

  #setFinding(finding: Finding): void {
    this.#finding = finding;
    this.#silence.report(finding);
  }

  /**
   * Waits for a number of steps, each with its own timer, so that a period in which this process was blocked counts as
   * only one step.
   */
  async #waitSteps(steps: number, signal: AbortSignal = this.#silence.ended): Promise<void> {
    const { clock } = this.#options;
    for (let step = 0; step < steps; step++) {
      await sleep(clock, this.#silence.answerTime, { signal, background: true });
    }
  }
}
