/**
 * Registers records and renews them until it is stopped.
 *
 * @module
 */

import { isForLackOfPermission } from "../base/system/deno_permissions.ts";
import { type Clock, sleep } from "../base/system/clock.ts";
import { messageOf, MuonError, type Status } from "../base/model/errors.ts";
import type { Logger } from "../base/log/log.ts";
import type { Random } from "../base/system/random.ts";
import type { ServiceRecord } from "../base/model/record/record.ts";
import { type Registry, renewOrRegister } from "../registry/registry.ts";
import { SERVICE_DEFAULTS, type ServiceOptions } from "../config/options.ts";
import type { Origins } from "../config/settings.ts";
import { deadlineIn, until } from "../base/system/phases.ts";
import { backoff } from "../base/util/backoff.ts";

/** Options of {@link Registration}. */
export interface RegistrationOptions {
  /** The registry. */
  readonly registry: Registry;
  /** The records. */
  readonly records: readonly ServiceRecord[];
  /** How long a record lives unless it is renewed, in ms. */
  readonly ttl: number;
  /** How often it is renewed, in ms. */
  readonly interval: number;
  /** Clock. */
  readonly clock: Clock;
  /** Spreads the renewals of many processes. */
  readonly random: Random;
  /** Log. */
  readonly log: Logger;
}

/** Returns the times of a registration, in ms. 0 is the default, and the default interval fits a short `ttl`. */
export function timesOf(
  { registerTtl, registerInterval }: Pick<ServiceOptions, "registerTtl" | "registerInterval">,
): Pick<RegistrationOptions, "ttl" | "interval"> {
  const ttl = registerTtl === 0 ? SERVICE_DEFAULTS.registerTtl : registerTtl ?? SERVICE_DEFAULTS.registerTtl;
  const usual = SERVICE_DEFAULTS.registerInterval;
  const fitting = ttl < 2 * usual ? ttl / 3 : usual;
  return { ttl, interval: registerInterval === 0 ? fitting : registerInterval ?? fitting };
}

/**
 * Checks the times of a registration. Returns what is wrong with them, or `undefined`.
 *
 * @param times In ms.
 * @param names Their names in the text.
 */
function complaintOfTimes(
  { ttl, interval }: Pick<RegistrationOptions, "ttl" | "interval">,
  names = { ttl: "registerTtl", interval: "registerInterval" },
): string | undefined {
  const current = `current values are ${interval} ms and ${ttl} ms`;
  if (!(interval > 0 && Number.isFinite(ttl))) {
    return `${names.interval} must be above 0 ms, and ${names.ttl} finite: ${current}`;
  }
  if (interval * 2 <= ttl) return undefined;
  return `${names.interval} must be at most half of ${names.ttl}, so that a lost renewal harms nobody: ${current}`;
}

/**
 * Checks times from flags and variables. Those from code are checked by {@link Registration}.
 *
 * @throws {UsageError} That names the flag or variable, if a time is out of range.
 */
export function checkTimes(options: ServiceOptions, origins: Origins): void {
  if (!origins.has("registerTtl") && !origins.has("registerInterval")) return;
  const complaint = complaintOfTimes(timesOf(options), {
    ttl: options.registerTtl === undefined ? "the default of --register_ttl" : origins.nameOf("registerTtl"),
    interval: options.registerInterval === undefined
      ? "the default of --register_interval"
      : origins.nameOf("registerInterval"),
  });
  if (complaint !== undefined) throw origins.wrong(["registerTtl", "registerInterval"], complaint);
}

/** Attempts to register when a service starts. */
export const TRIES = 3;
/** The errors of a registry that does not want a record: the node's access was revoked, or its pod was deleted. */
const REFUSALS: readonly Status[] = ["permission_denied", "unauthenticated", "not_found"];
/** Shortest time that the registry gets to remove a record when the service stops, in ms. */
const WITHDRAWAL = 1_000;

/**
 * Keeps records registered. If the registry has lost them, the next renewal registers them again. A renewal that takes
 * longer than an interval counts as failed and does not delay the next one.
 */
export class Registration {
  readonly #options: RegistrationOptions;
  readonly #stopped = new AbortController();
  /** Registrations and renewals in progress. */
  readonly #underWay = new Set<Promise<void>>();
  #loop: Promise<void> = Promise.resolve();
  /** Whether the first registration has succeeded. */
  #registered = false;
  #stopping: Promise<void> | undefined;
  #awaySince: number | undefined;
  /** When the last registration or renewal that succeeded was sent, in ms on the steady clock. */
  #renewedAt = Infinity;
  /** Whether the registry has refused the last renewal, which an operator may want. */
  #isRefused = false;
  #records: readonly ServiceRecord[];
  /** The records that the registry has taken last. */
  #written: readonly ServiceRecord[] | undefined;
  /** Ends the wait for the next renewal. */
  #waiting: AbortController | undefined;
  /** How much longer than `ttl` the records were last registered for, in ms. */
  #slack = 0;

  constructor(options: RegistrationOptions) {
    const complaint = complaintOfTimes(options);
    if (complaint !== undefined) throw new RangeError(complaint);
    this.#options = options;
    this.#records = options.records;
  }

  /** How long renewals have been failing, in ms; 0: the last one succeeded. */
  get away(): number {
    return this.#awaySince === undefined ? 0 : this.#options.clock.now() - this.#awaySince;
  }

  /** Whether the records may have expired against everybody's will: the registry is unreachable, or this process was blocked. */
  get mayHaveExpired(): boolean {
    const { clock, registry, ttl } = this.#options;
    if (!this.#registered || this.#isRefused || this.#stopped.signal.aborted) return false;
    const isLate = clock.now() - this.#renewedAt >= ttl + this.#slack;
    return isLate || this.#awaySince !== undefined || (registry.away ?? 0) > 0;
  }

  /**
   * Registers, with up to three attempts, then renews. In a read-only registry, it does neither.
   *
   * @throws {MuonError} With the registry's name and error, and its status or `unavailable`.
   * @throws {TypeError | RangeError} If a record is invalid, so that a retry would not help.
   */
  async start(): Promise<void> {
    const { clock, random, registry, records, log } = this.#options;
    if (registry.readOnly) {
      return log.info("the registry is read-only: callers find this node only if it is listed there", {
        registry: registry.name,
        address: records[0]?.nodes[0]?.address,
      });
    }
    for (let attempt = 1;; attempt++) {
      try {
        await this.#register();
        break;
      } catch (cause) {
        this.#stopped.signal.throwIfAborted();
        const refused = cause instanceof TypeError || cause instanceof RangeError;
        // A server that takes no writes is a wrong setting, and no bug of the program.
        const isReader = cause instanceof MuonError && cause.status === "unimplemented";
        if (refused || isReader || isForLackOfPermission(cause) || attempt === TRIES) {
          await this.stop(AbortSignal.abort());
          if (refused) throw cause;
          const known = cause instanceof MuonError;
          const message = known ? cause.detail : messageOf(cause);
          throw new MuonError(
            isReader ? "failed_precondition" : known ? cause.status : "unavailable",
            `Cannot register in the registry "${registry.name}": ${message}`,
            { id: "muon.service", cause },
          );
        }
        log.warn("cannot register yet; will try again", { registry: registry.name, error: cause });
        const wait = random.next() * backoff({ first: 100, longest: 1_000 }, attempt);
        await sleep(clock, wait, { signal: this.#stopped.signal });
      }
    }
    this.#registered = true;
    this.#loop = this.#renew();
  }

  /** Replaces the records by others of the same nodes. They are registered at once, or after the renewal in progress. */
  update(records: readonly ServiceRecord[]): void {
    this.#records = records;
    this.#waiting?.abort();
  }

  /**
   * Stops renewing, and deregisters. Waits for the registry until the signal is aborted, but at least for a second.
   */
  stop(signal: AbortSignal): Promise<void> {
    return this.#stopping ??= this.#stop(signal);
  }

  async #stop(signal: AbortSignal): Promise<void> {
    this.#stopped.abort();
    this.#waiting?.abort();
    const { clock, registry, log } = this.#options;
    const records = this.#records;
    if (registry.readOnly) return;
    const fields = { registry: registry.name };
    // If the records were never registered, a failure does no harm.
    const level = this.#registered ? "warn" : "debug";
    // Wait for registrations in progress: one that arrives after the deregistration would register the record again.
    const deregistered = this.#loop
      .then(() => Promise.allSettled(this.#underWay))
      .then(() => Promise.all(records.map((record) => registry.deregister(record))));
    let late = false;
    deregistered.catch((error) => {
      if (late) log.debug("the registry refused to deregister, late", { ...fields, error });
      else log[level]("could not deregister; the record expires by itself", { ...fields, error });
    });
    using least = deadlineIn(clock, WITHDRAWAL);
    for (const limit of [least.signal, signal]) {
      late = false;
      await until(limit, deregistered).catch((error) => late = error === limit.reason);
      if (!late) return;
    }
    log[level]("could not deregister in time; the record expires by itself", fields);
  }

  /** Registers or renews all records. Rejects after an interval without a response, and when this is stopped. */
  async #register(): Promise<void> {
    const { registry, interval, clock } = this.#options;
    // Other registries may count by a clock of their own.
    this.#slack = registry.name === "memory" ? clock.slack?.() ?? 0 : 0;
    const ttl = this.#options.ttl + this.#slack;
    const records = this.#records;
    const isRenewal = records === this.#written;
    const sent = clock.now();
    const registering = Promise.all(
      records.map((record) =>
        isRenewal ? renewOrRegister(registry, record, { ttl }) : registry.register(record, { ttl })
      ),
    ).then(() => {
      this.#written = records;
      this.#renewedAt = sent;
      this.#isRefused = false;
    });
    this.#underWay.add(registering);
    const answered = (): void => void this.#underWay.delete(registering);
    registering.then(answered, answered);
    await this.#within(interval, registering);
  }

  async #within(ms: number, work: Promise<void>): Promise<void> {
    const { signal } = this.#stopped;
    const over = Promise.withResolvers<never>();
    const timer = this.#options.clock.after(ms, () => {
      over.reject(
        new MuonError("unavailable", `it has not responded within ${ms} ms`, { id: "muon.registry" }),
      );
    });
    const abort = () => over.reject(signal.reason);
    signal.addEventListener("abort", abort, { once: true });
    try {
      await Promise.race([work, over.promise]);
    } finally {
      timer.cancel();
      signal.removeEventListener("abort", abort);
    }
  }

  async #renew(): Promise<void> {
    const { clock, random, interval, registry, log } = this.#options;
    while (!this.#stopped.signal.aborted) {
      // Up to a tenth sooner, so that processes that start together do not renew together.
      const wait = interval * (1 - random.next() / 10);
      if (this.#records === this.#written || this.#awaySince !== undefined) {
        this.#waiting = new AbortController();
        await sleep(clock, this.#awaySince === undefined ? wait : wait / 4, {
          signal: this.#waiting.signal,
          background: true,
          routine: this.#slack > 0 && this.#awaySince === undefined,
        }).catch(() => {});
        if (this.#stopped.signal.aborted) return;
      }
      try {
        await this.#register();
        if (this.#awaySince !== undefined) {
          log.info("registry is reachable again", { registry: registry.name });
        }
        this.#awaySince = undefined;
      } catch (error) {
        if (this.#stopped.signal.aborted) return;
        if (this.#awaySince === undefined) {
          log.warn("cannot renew the registration; will try again", { registry: registry.name, error });
        }
        this.#awaySince ??= clock.now();
        this.#isRefused = error instanceof MuonError && REFUSALS.includes(error.status);
      }
    }
  }
}
