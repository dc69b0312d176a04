/**
 * Keeps the links of a store or a broker on the primary. After a switchover, the old primary may go on answering reads, so a
 * link that only reads would never leave it.
 *
 * @module
 */

import { savesStatements, untilBeat } from "../../../runtime/system/beat.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { type Checked, IS_READ_ONLY, isReadOnly, PostgresLink, type PostgresOptions } from "./postgres.ts";

/** How often a group with several servers asks whether its server still takes writes, in ms. */
const CHECK = 5_000;
/** In a process that saves statements, one link's check of the tables also serves the links that begin within this many ms. */
const INHERITED = 15_000;

/** Links that all move once one of them has found a new primary. While there is no primary, they keep their server. */
export class LinkGroup<State> {
  readonly #links: Pick<PostgresLink<State>, "follow">[] = [];
  readonly #closing = new AbortController();
  /** A store that is never used must not connect, which would create its tables. */
  #hasConnected = false;
  #last: { readonly checked: Checked<State>; readonly until: number } | undefined;

  /** Creates a link, which the caller must close. The first link also checks its server, as the process may never write. */
  add(options: PostgresOptions<State>): PostgresLink<State> {
    const { clock, address: { servers, target } } = options;
    const inherits = savesStatements(clock) && servers.length === 1;
    const link = new PostgresLink({
      ...options,
      foundPrimary: this.#foundPrimary,
      prepared: (checked) => this.#last = { checked, until: clock.now() + INHERITED },
      inherited: () =>
        inherits && this.#last && clock.now() < this.#last.until ? this.#last.checked : undefined,
    });
    if (this.#links.length === 0 && servers.length > 1 && target !== "standby") {
      void this.#check(link, options);
    }
    this.#links.push(link);
    return link;
  }

  /** Ends the checks. */
  close(): void {
    this.#closing.abort();
  }

  readonly #foundPrimary = (server: string): void => {
    this.#hasConnected = true;
    for (const link of this.#links) link.follow(server);
  };

  async #check(
    link: PostgresLink<State>,
    { postgres, address, clock }: PostgresOptions<State>,
  ): Promise<void> {
    const { signal } = this.#closing;
    const nothing = (): Promise<void> => Promise.resolve();
    while (!signal.aborted) {
      try {
        await sleep(clock, untilBeat(clock, CHECK), { signal, background: true, routine: true });
        const isDemoted = this.#hasConnected && await link.run(
          async (session) => await session.mayHold(IS_READ_ONLY, []) && await isReadOnly(session),
          { signal },
        );
        if (!isDemoted) continue;
        await using probe = new PostgresLink({
          postgres,
          address,
          clock,
          connections: 1,
          prepare: nothing,
          foundPrimary: this.#foundPrimary,
        });
        await probe.run(nothing, { signal, patience: 0 });
      } catch {
        // There is no primary yet. The users of the links report that, and the next check looks again.
      }
    }
  }
}
