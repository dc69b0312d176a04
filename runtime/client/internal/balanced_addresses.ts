/**
 * Calls to an address such as `dns+grpc://payments:50051`, which are balanced over all addresses of its name.
 *
 * @module
 */

import type { CallOptions } from "../../base/model/call.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { PickContext } from "../../base/model/selection.ts";
import type { Pick, Selector } from "../../selector/selector.ts";
import { untilAborted } from "../../base/util/async.ts";
import { pickOfAddress } from "./direct_address.ts";

/**
 * Maximum number of cached selectors. At the limit, the oldest selector is closed. It is created again when a call
 * needs it.
 */
const MAX_SELECTORS = 1_000;

/** A selector over the IP addresses of one DNS name. Disposing it stops its DNS lookups. */
export interface NameSelector extends AsyncDisposable {
  /** Picks among the addresses. */
  readonly selector: Selector;
}

/** Loads the factory of name selectors. The factory takes a node whose address is `name:port`. */
export type LoadNameSelector = () => Promise<(named: Node) => NameSelector>;

/**
 * Holds one selector for each load-balanced address that a client calls. Each method takes the options of a call to
 * such an address.
 */
export class BalancedAddresses implements AsyncDisposable {
  readonly #loadFactory: LoadNameSelector;
  readonly #selectorsByAddress = new Map<string, NameSelector>();
  #isClosed = false;

  constructor(load: LoadNameSelector) {
    this.#loadFactory = load;
  }

  /** Returns the selector of an address that has been called before. */
  selector(options: CallOptions): Selector | undefined {
    return this.#selectorsByAddress.get(keyOf(options))?.selector;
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
    const createSelectorFor = await untilAborted(this.#loadFactory(), signal);
    if (this.#isClosed) throw unavailableError("The client is closed");
    const selector = this.selector(options) ?? this.#add(keyOf(options), createSelectorFor(node));
    await selector.ready(call.service, { signal });
    if (selector.candidates(call.service).length > 0) return selector.pick(call);
    throw unavailableError(
      `The name in ${options.address} has no IP address: check it, and that a server is ready`,
    );
  }

  #add(key: string, nameSelector: NameSelector): Selector {
    if (this.#selectorsByAddress.size >= MAX_SELECTORS) {
      const [oldestKey, oldest] = this.#selectorsByAddress.entries().next().value!;
      this.#selectorsByAddress.delete(oldestKey);
      void oldest[Symbol.asyncDispose]();
    }
    this.#selectorsByAddress.set(key, nameSelector);
    return nameSelector.selector;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#selectorsByAddress.values()].map((name) => name[Symbol.asyncDispose]()));
  }
}

function keyOf({ address, transport = "", authority = "" }: CallOptions): string {
  return `${address} ${transport} ${authority}`;
}

function unavailableError(detail: string): MuonError {
  return new MuonError("unavailable", detail, { id: "muon.client", notProcessed: true });
}
