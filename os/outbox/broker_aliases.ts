/**
 * Finds the other addresses under which an outbox has events for the broker of this process.
 *
 * An event names its broker by an address, which is all that earlier releases know. Beside the events, the outbox notes
 * the id of the broker that was last seen at each address. So the id also covers the events of earlier releases, and
 * those that were written while the broker was away.
 *
 * @module
 */

import { failureOf } from "../../runtime/engine_support/errors.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import { type Clock, rejectAfter } from "../../runtime/system/clock.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../runtime/util/fnv.ts";

/** The pause between two updates, in ms. */
const INTERVAL = 60_000;
/** How long an update waits for the broker, in ms. `needed`: if only its id can tell whose events are waiting. */
const PATIENCE = { usual: 1_000, needed: 5_000 };
/** The pause after the broker has failed to tell its id, in ms. */
const RETRY = 5_000;

/**
 * For how long an event of another address must have been due, in ms. A copy of a broker has the same id, and must not take
 * the events that the processes of the original are about to publish.
 */
export const OVERDUE = 5_000;

/** Where an outbox notes the ids of brokers. Brokers are named as in events. */
export interface BrokerNotes {
  /** Returns the noted ids of the broker `own`, and of the others that have events. */
  notedIds(own: string): Promise<ReadonlyMap<string, string>>;
  /** Notes the id of a broker, in place of any other. */
  noteId(broker: string, id: string): Promise<void>;
}

/** The broker of a process, if it can have an id. */
export interface OwnBroker {
  /** Returns its name with its address. */
  name(): string;
  /** Asks for its id: 16 hexadecimal digits that also depend on the namespace. */
  id(): Promise<string | undefined>;
}

/** Returns the broker of a process; `undefined` if only its address identifies it. */
export function ownBrokerOf(context: ResourceContext): OwnBroker | undefined {
  const { broker } = partsOf(context);
  // On the edge, each request would ask again.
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
  /** The broker of the process. @default {it has no id, and so no aliases} */
  readonly broker?: OwnBroker | undefined;
  /** Paces the updates. */
  readonly clock: Clock;
  /** Gets each alias that is found. */
  readonly log: Logger;
}

/** The other names of a process's broker. */
export class BrokerAliases {
  /** The names that had events at the last update. */
  names: readonly string[] = [];
  readonly #notes: BrokerNotes;
  readonly #options: BrokerAliasesOptions;
  /** The other brokers and addresses that had events then. */
  #others: readonly string[] = [];
  /** Whether the process publishes events. Otherwise it asks its broker only if other brokers have events. */
  #publishes = false;
  /** When the next update is due, on the steady clock. */
  #next = -Infinity;
  #updating: Promise<void> | undefined;
  #asking: Promise<string | undefined> | undefined;

  constructor(notes: BrokerNotes, options: BrokerAliasesOptions) {
    this.#notes = notes;
    this.#options = options;
  }

  /**
   * Updates the names if it is time. With `publishes`, it also notes the id of the process's broker.
   *
   * @throws If the outbox cannot be read, or if the broker is away and may be the one for which older events wait.
   */
  async update({ publishes }: { readonly publishes: boolean }): Promise<void> {
    const { broker, clock } = this.#options;
    if (broker === undefined) return;
    if (publishes && !this.#publishes) {
      await this.#updating;
      this.#publishes = true;
      this.#next = -Infinity;
    }
    if (clock.now() < this.#next) return;
    await (this.#updating ??= this.#update(broker).finally(() => this.#updating = undefined));
  }

  /**
   * Returns the names that have events now, also those that have got their first event since the last update.
   *
   * @throws As {@link BrokerAliases.update}.
   */
  async current(): Promise<readonly string[]> {
    const own = this.#options.broker?.name();
    if (own === undefined) return [];
    const noted = await this.#noted(own);
    if ([...noted.keys()].some((name) => name !== own && !this.#others.includes(name))) {
      await this.#updating;
      this.#next = -Infinity;
    }
    await this.update({ publishes: false });
    return this.names.filter((name) => noted.has(name));
  }

  #noted(own: string): Promise<ReadonlyMap<string, string>> {
    return this.#notes.notedIds(own).catch((error): ReadonlyMap<string, string> => {
      if (failureOf(error) === "denied" || MuonError.from(error).status === "permission_denied") {
        return new Map();
      }
      throw error;
    });
  }

  async #update(broker: OwnBroker): Promise<void> {
    const { clock, log } = this.#options;
    const own = broker.name();
    const noted = await this.#noted(own);
    const others = [...noted.keys()].filter((name) => name !== own);
    const isNeeded = others.length > 0 && !noted.has(own);
    let [id, pause] = [noted.get(own), INTERVAL];
    try {
      if (this.#publishes || others.length > 0) {
        id = await this.#ask(broker, isNeeded ? PATIENCE.needed : PATIENCE.usual) ?? id;
      }
      if (this.#publishes && id !== noted.get(own)) await this.#notes.noteId(own, id!);
    } catch (error) {
      // When the broker is back, new events must not pass those of its old address.
      if (isNeeded && id === undefined && isAway(error)) throw error;
      if (isAway(error)) pause = RETRY;
      log.debug("the outbox cannot note the id of its broker", { error });
    }
    const names = others.filter((name) => noted.get(name) === id);
    for (const address of names.filter((name) => !this.names.includes(name))) {
      log.info("the outbox has events for another address of this broker, and publishes them, too", {
        address,
      });
    }
    this.names = names;
    this.#others = others;
    this.#next = clock.now() + pause;
  }

  #ask(broker: OwnBroker, ms: number): Promise<string | undefined> {
    const late = (): MuonError =>
      new MuonError("deadline_exceeded", "The broker does not respond", { id: "muon.outbox" });
    this.#asking ??= broker.id().finally(() => this.#asking = undefined);
    return rejectAfter(this.#options.clock, ms, this.#asking, late);
  }
}

function isAway(error: unknown): boolean {
  return ["unavailable", "deadline_exceeded"].includes(MuonError.from(error).status);
}
