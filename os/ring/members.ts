/**
 * The members of a ring: the nodes of its service in the registry.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Node } from "../../runtime/base/model/record/record.ts";
import { RecordWatch } from "../../runtime/base/model/record/record_watch.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { ownerOf } from "../../runtime/selector/strategies/rendezvous.ts";

/** Callbacks for changes in the membership of a ring. */
export interface MemberEvents {
  /** Called when the members have changed. `joined` has the addresses of the new members. */
  changed(joined: readonly string[]): void;
  /** Called when the watch was interrupted, so that a member may have joined and left unnoticed. */
  missed(): void;
}

/** Tracks the members of a ring. It watches the registry from its first use on. */
export class RingMembers implements AsyncDisposable {
  readonly #service: string;
  readonly #context: Pick<ResourceContext, "registry" | "system" | "log">;
  readonly #events: MemberEvents | undefined;
  /**
   * The members, keyed by address and not by id, so that a process that replaces a dead member at the same address
   * takes over its keys at once.
   */
  #nodes: ReadonlyMap<string, Node> = new Map();
  #addresses: readonly string[] = [];
  #watch: RecordWatch | undefined;
  #isClosed = false;

  constructor(
    service: string,
    context: Pick<ResourceContext, "registry" | "system" | "log">,
    events?: MemberEvents,
  ) {
    this.#service = service;
    this.#context = context;
    this.#events = events;
  }

  /** Whether the registry has responded once. If not, wait for {@link RingMembers.load}. */
  get isLoaded(): boolean {
    return this.#watch?.known === true;
  }

  /** Whether a member has this address. */
  has(address: string): boolean {
    return this.#nodes.has(address);
  }

  /** Returns the member that owns a key, or `undefined` if the ring has no members. */
  ownerOf(key: string): Node | undefined {
    return this.#nodes.get(ownerOf(key, this.#addresses) ?? "");
  }

  /**
   * Waits until the members are known.
   *
   * @throws {MuonError} `unavailable`, if the registry cannot be read.
   */
  async load(): Promise<void> {
    const watch = this.#isClosed ? undefined : this.#watch ??= this.#startWatch();
    try {
      await (watch?.first ?? Promise.reject());
    } catch (cause) {
      if (this.#watch === watch) this.#watch = undefined;
      const reason = cause === undefined ? "the store is closed" : MuonError.from(cause).detail;
      throw new MuonError("unavailable", `Cannot find the members of ${this.#service}: ${reason}`, {
        id: "muon.kv",
        cause,
      });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    const watch = this.#watch;
    this.#watch = undefined;
    await watch?.[Symbol.asyncDispose]();
  }

  #startWatch(): RecordWatch {
    const { registry, log, system: { clock, random } } = this.#context;
    return new RecordWatch({
      registry,
      service: this.#service,
      clock,
      random,
      log,
      told: (event) => {
        if (event.type === "sync") this.#events?.missed();
        return [event];
      },
      changed: (_, records) => {
        const previousNodes = this.#nodes;
        this.#nodes = new Map(records.flatMap(({ nodes }) => nodes).map((node) => [node.address, node]));
        this.#addresses = [...this.#nodes.keys()];
        this.#events?.changed(this.#addresses.filter((address) => !previousNodes.has(address)));
      },
    });
  }
}
