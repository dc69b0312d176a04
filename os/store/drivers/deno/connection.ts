/**
 * The client of Deno KV, with a time limit for each request. The clients have none, and would wait for ever on a connection
 * that a firewall has dropped.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../../runtime/model/errors.ts";
import type { Clock } from "../../../../runtime/system/clock.ts";
import type { DenoKvStore } from "../../../../runtime/system/kv_store.ts";

/** How long a request may take, in ms. An operation of a bucket waits as long. */
const SILENCE = 5_000;

/** Options of {@link KvConnection}. */
export interface KvConnectionOptions {
  /** Opens a client. */
  readonly connect: () => Promise<DenoKvStore>;
  /** Whether a silent client is replaced. A database in memory would lose its entries. */
  readonly isRemote: boolean;
  /** Measures the time limits. */
  readonly clock: Clock;
}

/** Opens the database when it is first needed, and a remote one again after a request has got no response. */
export class KvConnection {
  readonly #options: KvConnectionOptions;
  /** Fails each request that has no response yet. */
  readonly #pending = new Set<(error: unknown) => void>();
  #opening: Promise<DenoKvStore> | undefined;
  #isClosed = false;

  constructor(options: KvConnectionOptions) {
    this.#options = options;
  }

  /** Whether the database is remote, or {@link KvConnection.open} has created its file. */
  get isCreated(): boolean {
    return this.#options.isRemote || this.#opening !== undefined;
  }

  /** Opens the database, which creates its file. */
  open(): Promise<DenoKvStore> {
    if (this.#isClosed) return Promise.reject(unavailable(new Error("the store is closed")));
    if (this.#opening !== undefined) return this.#opening;
    const { connect, isRemote } = this.#options;
    const opening = this.#opening = isRemote ? this.#within(connect(), SILENCE) : connect();
    opening.catch(() => this.#opening === opening && (this.#opening = undefined));
    return opening;
  }

  /**
   * Makes a request.
   *
   * @throws {MuonError} `unavailable`, if it fails or takes longer than `timeout` ms.
   */
  async use<T>(request: (kv: DenoKvStore) => Promise<T>, timeout: number = SILENCE): Promise<T> {
    const kv = await this.open().catch((error) => {
      throw this.#options.isRemote ? unavailable(error) : error;
    });
    try {
      return await this.#within(request(kv), timeout);
    } catch (error) {
      throw unavailable(error);
    }
  }

  /** Closes the database. Later requests fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#closeClient();
  }

  async #within<T>(response: Promise<T>, timeout: number): Promise<T> {
    const { clock, isRemote } = this.#options;
    const { promise: failed, reject } = Promise.withResolvers<never>();
    const timer = clock.after(timeout, () => {
      const error = unavailable(
        new Error(`no response within ${timeout} ms. If this was a write, it may still happen`),
      );
      if (!isRemote) return reject(error);
      for (const fail of this.#pending) fail(error);
      void this.#closeClient();
    });
    this.#pending.add(reject);
    try {
      return await Promise.race([response, failed]);
    } finally {
      this.#pending.delete(reject);
      timer.cancel();
    }
  }

  async #closeClient(): Promise<void> {
    const opening = this.#opening;
    this.#opening = undefined;
    await opening?.then((kv) => kv.close(), () => {});
  }
}

/** Returns the error for a request that has failed. */
export function unavailable(cause: unknown): MuonError {
  return cause instanceof MuonError
    ? cause
    : new MuonError("unavailable", `Deno KV: ${messageOf(cause)}`, { id: "muon.kv", cause });
}
