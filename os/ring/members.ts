/**
 * The members of a ring: the nodes of its service in the registry.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Node } from "../../runtime/model/record/record.ts";
import { RecordWatch } from "../../runtime/model/record/record_watch.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import { ownerOf } from "../../runtime/selector/rendezvous.ts";

/** Told of changes. */
export interface MemberEvents {
  /** The members have changed. `joined`: the addresses of the new ones. */
  changed(joined: readonly string[]): void;
  /** The watch was interrupted, so a member may have come and gone unnoticed. */
  missed(): void;
}

/** Follows the registry from the first use on. */
export class Members implements AsyncDisposable {
  readonly #service: string;
  readonly #context: Pick<ResourceContext, "registry" | "system" | "log">;
  readonly #events: MemberEvents | undefined;
  /** By address, not by id: a process that replaces a dead one at its address takes over its keys at once. */
  #nodes: ReadonlyMap<string, Node> = new Map();
  #addresses: readonly string[] = [];
  #watch: RecordWatch | undefined;
  #closed = false;

  constructor(
    service: string,
    context: Pick<ResourceContext, "registry" | "system" | "log">,
    events?: MemberEvents,
  ) {
    this.#service = service;
    this.#context = context;
    this.#events = events;
  }

  /** Whether the registry has responded once. If not, wait for {@link Members.load}. */
  get known(): boolean {
    return this.#watch?.known === true;
  }

  /** Whether a member has this address. */
  has(address: string): boolean {
    return this.#nodes.has(address);
  }

  /** Returns the member that keeps a key; `undefined` if the ring has none. */
  ownerOf(key: string): Node | undefined {
    return this.#nodes.get(ownerOf(key, this.#addresses) ?? "");
  }

  /**
   * Waits until the members are known.
   *
   * @throws {MuonError} `unavailable`, if the registry cannot be read.
   */
  async load(): Promise<void> {
    const watch = this.#closed ? undefined : this.#watch ??= this.#follow();
    try {
      await (watch?.first ?? Promise.reject());
    } catch (cause) {
      if (this.#watch === watch) this.#watch = undefined;
      const why = cause === undefined ? "the store is closed" : MuonError.from(cause).detail;
      throw new MuonError("unavailable", `Cannot find the members of ${this.#service}: ${why}`, {
        id: "muon.kv",
        cause,
      });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    const watch = this.#watch;
    this.#watch = undefined;
    await watch?.[Symbol.asyncDispose]();
  }

  #follow(): RecordWatch {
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
        const before = this.#nodes;
        this.#nodes = new Map(records.flatMap(({ nodes }) => nodes).map((node) => [node.address, node]));
        this.#addresses = [...this.#nodes.keys()];
        this.#events?.changed(this.#addresses.filter((address) => !before.has(address)));
      },
    });
  }
}
