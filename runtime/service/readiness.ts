/**
 * Runs the readiness checks of a service in the background, and keeps their result.
 *
 * @module
 */

import { until } from "../mesh/phases.ts";
import { RunningChecks } from "../mesh/running_checks.ts";
import { plainReason } from "../model/record/readiness.ts";
import { redactError } from "../system/redact.ts";
import { CHECK_TIMEOUT, type OpsOptions, runChecks } from "../server/ops.ts";
import { captureContext } from "../system/async_context.ts";
import { savesStatements } from "../system/beat.ts";
import type { Timer } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { RunInContext, System } from "../system/platform.ts";

/** Pause between two rounds of checks, in ms. */
const PAUSE = { unready: 1_000, ready: 2_000, longest: 3_600_000 };
/** The pause of a ready node whose database bills each statement, in ms. Its work does not shorten that pause. */
const SAVING_PAUSE = 60_000;
/** A ready node without work pauses for this share of its idle time, so that its database can be idle, too. */
const IDLE_SHARE = 1 / 30;
/** Rounds in a row that must pass before a node is ready again. A check that flaps thus keeps the node out. */
const PASSES = 3;
/** Most characters of the names of failing checks. Registries limit the size of a record. */
const MAX_NAMES = 200;
/** What a node with `ops: false` shows in place of its failing checks. */
const HIDDEN = { check: "see the log of the node" };

/** Options of {@link Readiness}. */
export interface ReadinessOptions {
  /** The checks by name. */
  readonly checks: OpsOptions["checks"];
  /** How long each check may take, in ms. @default {1000} */
  readonly timeout?: number | undefined;
  /** Whether only the log may name the checks and their errors. */
  readonly hidden: boolean;
  /** Whether all work of the node is reported to {@link Readiness.noteWork}. If not, the node never counts as idle. */
  readonly seesAllWork: boolean;
  /** Called after each round. It must not throw. */
  readonly checked: () => void;
  /** Has the clock for the pauses, and the async context for the checks. */
  readonly system: Pick<System, "clock" | "platform">;
  /** Gets a line for each change. */
  readonly log: Logger;
}

/** Whether a node is ready. Without checks, the node is always ready, and no timer runs. */
export class Readiness {
  /** Whether the node has any check. */
  readonly hasChecks: boolean;
  readonly #options: ReadinessOptions;
  readonly #checks: OpsOptions["checks"];
  /** A call may start a round, which must not run in the async context of that call. */
  readonly #run: RunInContext;
  #failing: Readonly<Record<string, string>> | undefined;
  #missingPasses = 0;
  #wasReady = false;
  #hadWork = true;
  #lastWork = 0;
  #isIdle = false;
  #stopped = false;
  #round: Promise<void> | undefined;
  #timer: Timer | undefined;

  constructor(options: ReadinessOptions) {
    const checks = Object.entries(options.checks);
    const running = new RunningChecks<string, unknown>(options.system.clock);
    this.#options = options;
    this.#run = captureContext(options.system.platform);
    this.hasChecks = checks.length > 0;
    this.#checks = Object.fromEntries(
      checks.map(([name, check]) => [name, () => running.run(name, async () => await check())]),
    );
  }

  /** Why checks have failed, by their names; `undefined`: the node is ready. Anyone may see it. */
  get failing(): Readonly<Record<string, string>> | undefined {
    return this.#failing !== undefined && this.#options.hidden ? HIDDEN : this.#failing;
  }

  /** The names of these checks as one text; `undefined`: the node is ready. */
  get unready(): string | undefined {
    const { failing } = this;
    return failing && Object.keys(failing).sort().join(", ").slice(0, MAX_NAMES).toWellFormed();
  }

  /**
   * Runs the first round of checks.
   *
   * @throws The signal's reason, if it is aborted.
   */
  async start(signal: AbortSignal): Promise<void> {
    const { clock, platform } = this.#options.system;
    const round = this.check();
    const late = Promise.withResolvers<void>();
    // Unlike the timeout of a check, this timer keeps the process alive.
    const timer = clock.after(2 * (this.#options.timeout ?? CHECK_TIMEOUT), late.resolve, {
      background: false,
    });
    // A virtual clock stands still while a test awaits the start, so a check that hangs would never time out.
    if (clock.virtual) platform.endOfTurn(late.resolve);
    await until(signal, Promise.race([round, late.promise])).finally(() => timer.cancel());
  }

  /** Runs the checks now, and from then on in the background. Never rejects. */
  check(): Promise<void> {
    if (!this.hasChecks || this.#stopped) return Promise.resolve();
    this.#timer?.cancel();
    this.#isIdle = false;
    return this.#round ??= this.#run(() => this.#runRound());
  }

  /** Reports a call or an event. A node that was idle runs its checks at once. */
  noteWork(): void {
    this.#hadWork = true;
    if (this.#isIdle) void this.check();
  }

  /** Resolves when the result is recent. Only a node that is idle runs its checks for that. */
  async refresh(): Promise<void> {
    if (this.#isIdle) await this.check();
  }

  /** Resolves to whether the node is ready, for a probe. The probe counts as work, so the result is recent. */
  async probe(): Promise<boolean> {
    this.noteWork();
    if (this.#failing === undefined) await this.#round;
    return this.#failing === undefined;
  }

  /** Ends the checks. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  async #runRound(): Promise<void> {
    const { system: { clock }, checked } = this.#options;
    const checking = runChecks(this.#checks, clock, this.#options.timeout);
    clock.track?.(checking);
    const failing = await checking;
    this.#round = undefined;
    if (this.#stopped) return;
    const hasFailed = Object.keys(failing).length > 0;
    if (hasFailed) this.#failed(failing);
    else this.#passed();
    const isSaving = this.#failing === undefined && savesStatements(clock);
    const pause = isSaving ? SAVING_PAUSE : this.#nextPause();
    this.#isIdle = !isSaving && pause > PAUSE.ready;
    const isRecovering = !hasFailed && this.#failing !== undefined;
    this.#timer = clock.after(pause, () => void this.check(), { routine: !isRecovering });
    checked();
  }

  #failed(failing: Readonly<Record<string, string>>): void {
    if (this.#failing === undefined) {
      const reasons = Object.entries(failing).map((
        [name, reason],
      ) => [name, redactError(plainReason(reason))]);
      this.#options.log.warn("this node is not ready; nodes that are ready get its work", {
        failing: Object.fromEntries(reasons),
      });
    }
    this.#failing = failing;
    this.#missingPasses = this.#wasReady ? PASSES : 1;
  }

  #passed(): void {
    if (this.#failing !== undefined) {
      if (--this.#missingPasses > 0) return;
      this.#options.log.info("this node is ready");
    }
    this.#failing = undefined;
    this.#wasReady = true;
  }

  #nextPause(): number {
    const { system: { clock }, seesAllWork } = this.#options;
    if (this.#hadWork || !seesAllWork || this.#failing !== undefined) this.#lastWork = clock.now();
    this.#hadWork = false;
    if (this.#failing !== undefined) return PAUSE.unready;
    const idlePause = Math.round((clock.now() - this.#lastWork) * IDLE_SHARE);
    return Math.min(PAUSE.longest, Math.max(PAUSE.ready, idlePause));
  }
}
