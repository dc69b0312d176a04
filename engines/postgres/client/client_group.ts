/**
 * Keeps all clients of a store or a broker connected to the primary. After a switchover, the old primary may go on
 * serving reads, so a client that only reads would never move to the new primary by itself.
 *
 * @module
 */

import { timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import {
  IS_READ_ONLY_SQL,
  isReadOnly,
  PostgresClient,
  type PostgresOptions,
  type PreparedServer,
} from "./postgres.ts";

/** How often a group with several servers checks whether its server still accepts writes, in ms. */
const PRIMARY_CHECK_INTERVAL = 5_000;
/**
 * How long a new client may reuse another client's check of the tables, in ms. This applies only if the process
 * minimizes SQL statements (see `Clock.savesStatements`).
 */
const CHECK_REUSE_TIME = 15_000;

/**
 * A group of clients that all move to a new primary as soon as one of them has found it. While there is no primary,
 * they stay with their server.
 */
export class PostgresClientGroup<State> {
  readonly #clients: Pick<PostgresClient<State>, "follow">[] = [];
  readonly #closeController = new AbortController();
  /**
   * Whether any client has connected. The periodic check waits for that, because connecting would create the tables of
   * a store that is never used.
   */
  #hasConnected = false;
  #lastCheck: { readonly checked: PreparedServer<State>; readonly until: number } | undefined;

  /**
   * Creates a client, which the caller must close. The first client also checks periodically that its server is still
   * the primary, because the process may never write.
   */
  add(options: PostgresOptions<State>): PostgresClient<State> {
    const { clock, address: { servers, target } } = options;
    const mayReuseCheck = clock.savesStatements && servers.length === 1;
    const client = new PostgresClient({
      ...options,
      foundPrimary: this.#onPrimaryFound,
      prepared: (checked) => this.#lastCheck = { checked, until: clock.now() + CHECK_REUSE_TIME },
      inherited: () =>
        mayReuseCheck && this.#lastCheck && clock.now() < this.#lastCheck.until
          ? this.#lastCheck.checked
          : undefined,
    });
    if (this.#clients.length === 0 && servers.length > 1 && target !== "standby") {
      void this.#watchForDemotion(client, options);
    }
    this.#clients.push(client);
    return client;
  }

  /** Stops the periodic checks. */
  close(): void {
    this.#closeController.abort();
  }

  readonly #onPrimaryFound = (server: string): void => {
    this.#hasConnected = true;
    for (const client of this.#clients) client.follow(server);
  };

  async #watchForDemotion(
    client: PostgresClient<State>,
    { postgres, address, clock }: PostgresOptions<State>,
  ): Promise<void> {
    const { signal } = this.#closeController;
    const doNothing = (): Promise<void> => Promise.resolve();
    while (!signal.aborted) {
      try {
        await sleep(clock, timeUntilPollTick(clock, PRIMARY_CHECK_INTERVAL), {
          signal,
          background: true,
          routine: true,
        });
        const isDemoted = this.#hasConnected && await client.run(
          async (session) => await session.mayHold(IS_READ_ONLY_SQL, []) && await isReadOnly(session),
          { signal },
        );
        if (!isDemoted) continue;
        await using probeClient = new PostgresClient({
          postgres,
          address,
          clock,
          connections: 1,
          prepare: doNothing,
          foundPrimary: this.#onPrimaryFound,
        });
        await probeClient.run(doNothing, { signal, retryTimeout: 0 });
      } catch {
        // There is no primary yet. The callers of the clients report that, and the next check tries again.
      }
    }
  }
}
