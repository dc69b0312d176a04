/**
 * The open streams of each account on this node. A logout checks them at once, instead of leaving them to their next
 * repeated check.
 *
 * @module
 */

import type { Resource } from "../../../runtime/base/model/resource.ts";

/** Checks the token of a stream, and ends the stream if the token is refused. It never rejects. */
type CheckStream = () => Promise<void>;

/** Keeps the checks by account, so that the cost of a logout does not grow with the streams of other users. */
export class AccountStreams {
  readonly #checksByAccount = new Map<string, Set<CheckStream>>();

  /** Adds a stream of the account with this id. Returns the function that removes the stream. */
  add(id: string, check: CheckStream): () => void {
    const checks = this.#checksByAccount.get(id) ?? new Set();
    this.#checksByAccount.set(id, checks.add(check));
    return () => {
      if (checks.delete(check) && checks.size === 0) this.#checksByAccount.delete(id);
    };
  }

  /** Ends those streams of an account whose tokens are no longer valid. */
  async recheck(id: string): Promise<void> {
    await Promise.all([...this.#checksByAccount.get(id) ?? []].map((check) => check()));
  }
}

/** The node's {@link AccountStreams}. */
export const accountStreams: Resource<AccountStreams> = {
  name: "account streams",
  open: () => new AccountStreams(),
};
