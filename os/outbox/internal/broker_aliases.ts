/**
 * Finds the aliases of this process's broker: other addresses of the same broker for which the outbox holds events.
 *
 * An event names its broker by address. Separately from the events, the outbox records the id of the broker that was
 * last seen at each address. So the id also applies to events that were written before it was known, or while the
 * broker was unreachable.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { type Clock, rejectAfter } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";

/** The time between two updates of the aliases, in ms. */
const UPDATE_INTERVAL = 60_000;
/**
 * How long an update waits for the broker's id, in ms. `needed` applies if events for other addresses are waiting, and
 * only that id can show whether they are meant for this broker.
 */
const BROKER_ID_TIMEOUT = { usual: 1_000, needed: 5_000 };
/** The delay before the next update if the broker was unreachable, in ms. */
const RETRY_DELAY = 5_000;

/**
 * How long an event for an alias must have been due before this process publishes it, in ms. A cloned broker has the
 * same id as the original, and its processes must not take the events that the original's processes are about to
 * publish.
 */
export const ALIAS_OVERDUE_AFTER = 5_000;

/**
 * The place where an outbox records the id of each broker. A broker is identified by the name that events carry, which
 * includes its address.
 */
export interface BrokerIdStore {
  /** Returns the recorded ids by broker name: that of `ownBrokerName`, and those of the other brokers that have events. */
  storedBrokerIds(ownBrokerName: string): Promise<ReadonlyMap<string, string>>;
  /** Records the id of a broker, and replaces any id that was recorded for that broker before. */
  noteId(broker: string, id: string): Promise<void>;
}

/** The broker of this process, if that kind of broker can have an id. */
export interface OwnBroker {
  /** Returns the broker's name, which includes its address. */
  name(): string;
  /** Asks the broker for its id. The result is a hash of 16 hexadecimal digits, which also depends on the namespace. */
  id(): Promise<string | undefined>;
}

/** Returns the broker of this process, or `undefined` if the broker has no id and only its address identifies it. */
export function ownBrokerOf(context: ResourceContext): OwnBroker | undefined {
  const { broker } = processOf(context);
  // Do not use ids on the edge, because each request would have to query the broker again.
  if (context.isolate !== undefined || broker?.storedId === undefined) return undefined;
  return {
    name: () => context.brokerName(),
    async id(): Promise<string | undefined> {
      const id = await broker.storedId!();
      return id ? fnv1a64(utf8(JSON.stringify([broker.name, id, context.namespace ?? ""]))) : undefined;
    },
  };
}

/** Options of {@link BrokerAliases}. */
export interface BrokerAliasesOptions {
  /** The broker of this process. @default {the broker has no id, and so no aliases} */
  readonly broker?: OwnBroker | undefined;
  /** The clock that times the updates. */
  readonly clock: Clock;
  /** Logs each alias that is found. */
  readonly log: Logger;
}

/** Tracks the other names (addresses) under which the outbox holds events for this process's broker. */
export class BrokerAliases {
  /** The aliases that had events at the last update. */
  names: readonly string[] = [];
  readonly #idStore: BrokerIdStore;
  readonly #options: BrokerAliasesOptions;
  /** The names of all other brokers, aliases or not, that had events at the last update. */
  #otherBrokerNames: readonly string[] = [];
  /**
   * Whether this process publishes events. If it does not, it asks its broker for the id only when other brokers have
   * events.
   */
  #isPublisher = false;
  /** When the next update is due, on the monotonic clock. */
  #nextUpdateAt = -Infinity;
  #pendingUpdate: Promise<void> | undefined;
  #idRequest: Promise<string | undefined> | undefined;

  constructor(idStore: BrokerIdStore, options: BrokerAliasesOptions) {
    this.#idStore = idStore;
    this.#options = options;
  }

  /**
   * Refreshes `names` if an update is due. With `publishes`, it also records the id of this process's broker.
   *
   * @throws If the outbox cannot be read, or if the broker is unreachable and older events under another address may be
   *   meant for it.
   */
  async update({ publishes }: { readonly publishes: boolean }): Promise<void> {
    const { broker, clock } = this.#options;
    if (broker === undefined) return;
    if (publishes && !this.#isPublisher) {
      await this.#pendingUpdate;
      this.#isPublisher = true;
      this.#nextUpdateAt = -Infinity;
    }
    if (clock.now() < this.#nextUpdateAt) return;
    await (this.#pendingUpdate ??= this.#updateAliases(broker).finally(() =>
      this.#pendingUpdate = undefined
    ));
  }

  /**
   * Returns the aliases that have events right now, including aliases that got their first event after the last update.
   *
   * @throws The same errors as {@link BrokerAliases.update}.
   */
  async current(): Promise<readonly string[]> {
    const ownBrokerName = this.#options.broker?.name();
    if (ownBrokerName === undefined) return [];
    const storedIds = await this.#readStoredIds(ownBrokerName);
    if (
      [...storedIds.keys()].some((name) => name !== ownBrokerName && !this.#otherBrokerNames.includes(name))
    ) {
      await this.#pendingUpdate;
      this.#nextUpdateAt = -Infinity;
    }
    await this.update({ publishes: false });
    return this.names.filter((name) => storedIds.has(name));
  }

  #readStoredIds(ownBrokerName: string): Promise<ReadonlyMap<string, string>> {
    return this.#idStore.storedBrokerIds(ownBrokerName).catch((error): ReadonlyMap<string, string> => {
      if (failureOf(error) === "denied" || MuonError.from(error).status === "permission_denied") {
        return new Map();
      }
      throw error;
    });
  }

  async #updateAliases(broker: OwnBroker): Promise<void> {
    const { clock, log } = this.#options;
    const ownBrokerName = broker.name();
    const storedIds = await this.#readStoredIds(ownBrokerName);
    const otherBrokerNames = [...storedIds.keys()].filter((name) => name !== ownBrokerName);
    const isIdNeeded = otherBrokerNames.length > 0 && !storedIds.has(ownBrokerName);
    let [ownBrokerId, updateDelay] = [storedIds.get(ownBrokerName), UPDATE_INTERVAL];
    try {
      if (this.#isPublisher || otherBrokerNames.length > 0) {
        ownBrokerId =
          await this.#requestId(broker, isIdNeeded ? BROKER_ID_TIMEOUT.needed : BROKER_ID_TIMEOUT.usual) ??
            ownBrokerId;
      }
      if (this.#isPublisher && ownBrokerId !== storedIds.get(ownBrokerName)) {
        await this.#idStore.noteId(ownBrokerName, ownBrokerId!);
      }
    } catch (error) {
      // Fail the update. Otherwise, when the broker is reachable again, new events could overtake the events under its
      // old address.
      if (isIdNeeded && ownBrokerId === undefined && isUnreachable(error)) throw error;
      if (isUnreachable(error)) updateDelay = RETRY_DELAY;
      log.debug("the outbox cannot note the id of its broker", { error });
    }
    const aliasNames = otherBrokerNames.filter((name) => storedIds.get(name) === ownBrokerId);
    for (const address of aliasNames.filter((name) => !this.names.includes(name))) {
      log.info("the outbox has events for another address of this broker, and publishes them, too", {
        address,
      });
    }
    this.names = aliasNames;
    this.#otherBrokerNames = otherBrokerNames;
    this.#nextUpdateAt = clock.now() + updateDelay;
  }

  #requestId(broker: OwnBroker, ms: number): Promise<string | undefined> {
    const timeoutError = (): MuonError =>
      new MuonError("deadline_exceeded", "The broker does not respond", { id: "muon.outbox" });
    this.#idRequest ??= broker.id().finally(() => this.#idRequest = undefined);
    return rejectAfter(this.#options.clock, ms, this.#idRequest, timeoutError);
  }
}

function isUnreachable(error: unknown): boolean {
  return ["unavailable", "deadline_exceeded"].includes(MuonError.from(error).status);
}
