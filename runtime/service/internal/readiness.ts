/**
 * Runs the readiness checks of a service in the background, and keeps their result.
 *
 * @module
 */

import { until } from "../../base/system/phases.ts";
import { RunningChecks } from "../../mesh/mesh_core.ts";
import { readableCheckReason } from "../../base/model/record/readiness.ts";
import { redact } from "../../base/log/redact.ts";
import { CHECK_TIMEOUT, type OpsOptions, runChecks } from "../../server/ops.ts";
import { captureContext } from "../../base/system/async_context.ts";
import type { Timer } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { RunInContext, System } from "../../base/system/platform.ts";

/**
 * The pause between two rounds of checks, in ms: while the node is not ready, while it is ready, and at most while it
 * is idle.
 */
const CHECK_INTERVAL = { unready: 1_000, ready: 2_000, longest: 3_600_000 };
/**
 * The pause between rounds on a ready node whose database bills each statement, in ms. Calls and events do not shorten
 * this pause.
 */
const COST_SAVING_INTERVAL = 60_000;
/**
 * An idle, ready node pauses between rounds for this fraction of the time that it has been idle, so that its database
 * can be idle, too.
 */
const IDLE_INTERVAL_FRACTION = 1 / 30;
/**
 * The number of consecutive rounds that must pass before a node is ready again. So a node with a flapping check stays
 * unready.
 */
const PASSES_TO_RECOVER = 3;
/** The maximum total length of the names of failing checks, in characters. Registries limit the size of a record. */
const MAX_NAMES_LENGTH = 200;
/** What a node with `ops: false` shows in place of its failing checks. */
const HIDDEN_FAILURES = { check: "see the log of the node" };

/** Options of {@link Readiness}. */
export interface ReadinessOptions {
  /** The checks by name. */
  readonly checks: OpsOptions["checks"];
  /** How long each check may take, in ms. @default {1000} */
  readonly timeout?: number | undefined;
  /** Whether the names and errors of failing checks are hidden from callers, and appear only in the log. */
  readonly hidden: boolean;
  /** Whether all work of the node is reported to {@link Readiness.noteWork}. If not, the node never counts as idle. */
  readonly seesAllWork: boolean;
  /** Called after each round of checks. It must not throw. */
  readonly checked: () => void;
  /** Provides the clock for the pauses, and the async context for the checks. */
  readonly system: Pick<System, "clock" | "platform">;
  /** The logger, which gets a line each time the readiness changes. */
  readonly log: Logger;
}

/** Tracks whether a node is ready. Without checks, the node is always ready, and no timer runs. */
export class Readiness {
  /** Whether the node has any check. */
  readonly hasChecks: boolean;
  readonly #options: ReadinessOptions;
  readonly #checks: OpsOptions["checks"];
  /**
   * Runs a function in the async context of the constructor. A call may trigger a round of checks, which must not run
   * in the async context of that call.
   */
  readonly #runInOwnContext: RunInContext;
  readonly #obstacles = new Map<string, string>();
  #failureReasonsByCheck: Readonly<Record<string, string>> | undefined;
  #remainingPassCount = 0;
  #wasReady = false;
  #hadWork = true;
  #lastWorkAt = 0;
  #isIdle = false;
  #isStopped = false;
  #currentRound: Promise<void> | undefined;
  #timer: Timer | undefined;

  constructor(options: ReadinessOptions) {
    const checks = Object.entries(options.checks);
    const runningChecks = new RunningChecks<string, unknown>(options.system.clock);
    this.#options = options;
    this.#runInOwnContext = captureContext(options.system.platform);
    this.hasChecks = checks.length > 0;
    this.#checks = Object.fromEntries(
      checks.map(([name, check]) => [name, () => runningChecks.run(name, async () => await check())]),
    );
  }

  /**
   * The reason for each failing check, by name, or `undefined` if the node is ready. The result may be shown to any
   * caller.
   */
  get failing(): Readonly<Record<string, string>> | undefined {
    return this.#failureReasonsByCheck !== undefined && this.#options.hidden
      ? HIDDEN_FAILURES
      : this.#failureReasonsByCheck;
  }

  /** The names of the failing checks as one string, or `undefined` if the node is ready. */
  get unready(): string | undefined {
    const { failing } = this;
    return failing && Object.keys(failing).sort().join(", ").slice(0, MAX_NAMES_LENGTH).toWellFormed();
  }

  /**
   * Runs the first round of checks.
   *
   * @throws The signal's reason, if it is aborted.
   */
  async start(signal: AbortSignal): Promise<void> {
    const { clock, platform } = this.#options.system;
    const pendingRound = this.check();
    const whenTimedOut = Promise.withResolvers<void>();
    // Unlike the timeout of a check, this timer keeps the process alive.
    const timer = clock.after(2 * (this.#options.timeout ?? CHECK_TIMEOUT), whenTimedOut.resolve, {
      background: false,
    });
    // On a virtual clock, stop waiting at the end of this tick: the clock stands still while a test awaits the start,
    // so a check that hangs would never time out.
    if (clock.virtual) platform.endOfTurn(whenTimedOut.resolve);
    await until(signal, Promise.race([pendingRound, whenTimedOut.promise])).finally(() => timer.cancel());
  }

  /** What keeps the node from being ready besides its checks: the reason for each obstacle, by name. */
  get obstacles(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#obstacles);
  }

  /** Makes the node not ready for a reason, or with `undefined` removes that obstacle. Never rejects. */
  setObstacle(name: string, reason: string | undefined): Promise<void> {
    if (reason === undefined) this.#obstacles.delete(name);
    else this.#obstacles.set(name, reason);
    return this.check();
  }

  /** Runs the checks now, and from then on in the background. Never rejects. */
  check(): Promise<void> {
    this.#timer?.cancel();
    const hasWork = this.hasChecks || this.#obstacles.size > 0 || this.#failureReasonsByCheck !== undefined;
    if (!hasWork || this.#isStopped) return Promise.resolve();
    this.#isIdle = false;
    return this.#currentRound ??= this.#runInOwnContext(() => this.#runRound());
  }

  /** Records that the node has handled a call or an event. A node that was idle runs its checks at once. */
  noteWork(): void {
    this.#hadWork = true;
    if (this.#isIdle) void this.check();
  }

  /** Resolves when the result of the checks is recent. Only an idle node has to run its checks for that. */
  async refresh(): Promise<void> {
    if (this.#isIdle) await this.check();
  }

  /**
   * Resolves to whether the node is ready, for a readiness probe. The probe counts as work, so an idle node runs its
   * checks first.
   */
  async probe(): Promise<boolean> {
    this.noteWork();
    if (this.#failureReasonsByCheck === undefined) await this.#currentRound;
    return this.#failureReasonsByCheck === undefined;
  }

  /** Stops running the checks. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #runRound(): Promise<void> {
    const { system: { clock }, checked } = this.#options;
    const pendingChecks = runChecks(this.#checks, clock, this.#options.timeout);
    clock.track?.(pendingChecks);
    const failingChecks = { ...await pendingChecks, ...this.obstacles };
    this.#currentRound = undefined;
    if (this.#isStopped) return;
    const hasFailed = Object.keys(failingChecks).length > 0;
    if (hasFailed) this.#recordFailure(failingChecks);
    else this.#recordPass();
    const isSavingCosts = this.#failureReasonsByCheck === undefined && clock.savesStatements;
    const nextCheckDelay = isSavingCosts ? COST_SAVING_INTERVAL : this.#nextCheckDelay();
    this.#isIdle = !isSavingCosts && nextCheckDelay > CHECK_INTERVAL.ready;
    const isRecovering = !hasFailed && this.#failureReasonsByCheck !== undefined;
    this.#timer = clock.after(nextCheckDelay, () => void this.check(), { routine: !isRecovering });
    checked();
  }

  #recordFailure(failing: Readonly<Record<string, string>>): void {
    if (this.#failureReasonsByCheck === undefined) {
      // Log a list, because the log would hide the value of a field with a name such as `auth`.
      const reasons = Object.entries(failing).map(([check, reason]) => ({
        check,
        reason: redact(readableCheckReason(reason)),
      }));
      this.#options.log.warn("this node is not ready; nodes that are ready get its work", {
        failing: reasons,
      });
    }
    this.#failureReasonsByCheck = failing;
    this.#remainingPassCount = this.#wasReady ? PASSES_TO_RECOVER : 1;
  }

  #recordPass(): void {
    if (this.#failureReasonsByCheck !== undefined) {
      if (--this.#remainingPassCount > 0) return;
      this.#options.log.info("this node is ready");
    }
    this.#failureReasonsByCheck = undefined;
    this.#wasReady = true;
  }

  #nextCheckDelay(): number {
    const { system: { clock }, seesAllWork } = this.#options;
    if (this.#hadWork || !seesAllWork || this.#failureReasonsByCheck !== undefined) {
      this.#lastWorkAt = clock.now();
    }
    this.#hadWork = false;
    if (this.#failureReasonsByCheck !== undefined) return CHECK_INTERVAL.unready;
    const idlePause = Math.round((clock.now() - this.#lastWorkAt) * IDLE_INTERVAL_FRACTION);
    return Math.min(CHECK_INTERVAL.longest, Math.max(CHECK_INTERVAL.ready, idlePause));
  }
}
