/**
 * Calls to an address such as `dns+grpc://payments:50051`, which are balanced over all addresses of its name.
 *
 * @module
 */

import type { CallOptions } from "../model/call.ts";
import { MuonError } from "../model/errors.ts";
import type { Node } from "../model/record/record.ts";
import type { PickContext } from "../model/selection.ts";
import type { Pick, Selector } from "../selector/selector.ts";
import { untilAborted } from "../util/async.ts";
import { pickOfAddress } from "./direct_address.ts";

/** Most selectors that are kept. With more, the oldest is closed, and created again if it is needed. */
const MAX_NAMES = 1_000;

/** A selector over the addresses of one name. Disposing it ends its lookups. */
export interface NameSelector extends AsyncDisposable {
  /** Picks among the addresses. */
  readonly selector: Selector;
}

/** Loads the function that creates the selector for a node at `name:port`. */
export type LoadNameSelector = () => Promise<(named: Node) => NameSelector>;

/** The selectors of a client's balanced addresses. Each method takes the options of a call with such an address. */
export class BalancedAddresses implements AsyncDisposable {
  readonly #load: LoadNameSelector;
  readonly #names = new Map<string, NameSelector>();
  #closed = false;

  constructor(load: LoadNameSelector) {
    this.#load = load;
  }

  /** Returns the selector of an address that has been called before. */
  selector(options: CallOptions): Selector | undefined {
    return this.#names.get(keyOf(options))?.selector;
  }

  /** Picks a node. Returns `undefined` if the name has to be looked up first. */
  pickNow(options: CallOptions, call: PickContext): Pick | undefined {
    const selector = this.selector(options);
    return selector?.candidates(call.service).length ? selector.pick(call) : undefined;
  }

  /**
   * Looks up the name, then picks a node.
   *
   * @throws {MuonError} `unavailable`, if the name has no address or cannot be looked up.
   */
  async pickLater(options: CallOptions, call: PickContext, signal: AbortSignal): Promise<Pick> {
    const { node } = pickOfAddress(options.address!, options.transport, options.authority).candidate;
    const create = await untilAborted(this.#load(), signal);
    if (this.#closed) throw unavailable("The client is closed");
    const selector = this.selector(options) ?? this.#add(keyOf(options), create(node));
    await selector.ready(call.service, { signal });
    if (selector.candidates(call.service).length > 0) return selector.pick(call);
    throw unavailable(
      `The name in ${options.address} has no IP address: check it, and that a server is ready`,
    );
  }

  #add(key: string, created: NameSelector): Selector {
    if (this.#names.size >= MAX_NAMES) {
      const [oldestKey, oldest] = this.#names.entries().next().value!;
      this.#names.delete(oldestKey);
      void oldest[Symbol.asyncDispose]();
    }
    this.#names.set(key, created);
    return created.selector;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    await Promise.all([...this.#names.values()].map((name) => name[Symbol.asyncDispose]()));
  }
}

function keyOf({ address, transport = "", authority = "" }: CallOptions): string {
  return `${address} ${transport} ${authority}`;
}

function unavailable(detail: string): MuonError {
  return new MuonError("unavailable", detail, { id: "muon.client", notProcessed: true });
}
