/**
 * Wraps the client of Deno KV with a timeout for each request. The clients have no timeout of their own, and would wait
 * forever on a connection that a firewall has dropped.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, rejectAfter } from "../../../runtime/base/system/clock.ts";
import type { DenoKvStore } from "../../../runtime/base/system/kv_store.ts";

/** How long a request may take, in ms. It equals the timeout of a bucket's operations. */
const REQUEST_TIMEOUT = 5_000;

/** Options of {@link DenoKvConnection}. */
export interface DenoKvConnectionOptions {
  /** Opens a client. */
  readonly connect: () => Promise<DenoKvStore>;
  /**
   * Whether the database is remote. Only then is an unresponsive client replaced, because an in-memory database would
   * lose its entries.
   */
  readonly isRemote: boolean;
  /** The clock for the timeouts. */
  readonly clock: Clock;
}

/** The `cause` of the error for a request that has timed out. */
export class Silence extends Error {}

/** A Deno KV client. After it has been replaced, it stays open until its requests have ended. */
interface Client {
  readonly opening: Promise<DenoKvStore>;
  requests: number;
}

/** Opens the database when it is first needed. Reconnects to a remote database after a request has timed out. */
export class DenoKvConnection {
  readonly #options: DenoKvConnectionOptions;
  readonly #clients = new Set<Client>();
  /** The client for new requests. */
  #current: Client | undefined;
  #isClosed = false;

  constructor(options: DenoKvConnectionOptions) {
    this.#options = options;
  }

  /** Whether the database is remote, or {@link DenoKvConnection.open} has created its file. */
  get isCreated(): boolean {
    return this.#options.isRemote || this.#current !== undefined;
  }

  /** Opens the database, which creates its file. */
  async open(): Promise<void> {
    await this.#currentClient().opening;
  }

  /**
   * Runs a request with the current client.
   *
   * @throws {MuonError} `unavailable`, if the request fails or takes longer than `timeout` ms.
   */
  async use<T>(request: (kv: DenoKvStore) => Promise<T>, timeout: number = REQUEST_TIMEOUT): Promise<T> {
    const { clock, isRemote } = this.#options;
    const client = this.#currentClient();
    const kv = await client.opening.catch((error) => {
      throw isRemote ? denoKvUnavailableError(error) : error;
    });
    const timer = isRemote ? clock.after(REQUEST_TIMEOUT, () => this.#retireClient(client)) : undefined;
    client.requests++;
    try {
      return await this.#withTimeout(request(kv), timeout);
    } catch (error) {
      throw denoKvUnavailableError(error);
    } finally {
      timer?.cancel();
      if (--client.requests === 0 && client !== this.#current) void this.#closeClient(client);
    }
  }

  /** Closes the database. Later requests fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(Array.from(this.#clients, (client) => this.#closeClient(client)));
  }

  #currentClient(): Client {
    if (this.#isClosed) throw denoKvUnavailableError(new Error("the store is closed"));
    if (this.#current !== undefined) return this.#current;
    const { connect, isRemote } = this.#options;
    const client = this.#current = {
      opening: isRemote ? this.#withTimeout(connect(), REQUEST_TIMEOUT) : connect(),
      requests: 0,
    };
    this.#clients.add(client);
    client.opening.catch(() => this.#closeClient(client));
    return client;
  }

  #withTimeout<T>(response: Promise<T>, timeout: number): Promise<T> {
    const message = `no response within ${timeout} ms. If this was a write, it may still happen`;
    return rejectAfter(
      this.#options.clock,
      timeout,
      response,
      () => denoKvUnavailableError(new Silence(message)),
    );
  }

  #retireClient(client: Client): void {
    if (this.#current === client) this.#current = undefined;
  }

  async #closeClient(client: Client): Promise<void> {
    this.#retireClient(client);
    if (this.#clients.delete(client)) await client.opening.then((kv) => kv.close(), () => {});
  }
}

/** Converts the failure of a request into an `unavailable` error, unless it is already a `MuonError`. */
export function denoKvUnavailableError(cause: unknown): MuonError {
  return cause instanceof MuonError
    ? cause
    : new MuonError("unavailable", `Deno KV: ${messageOf(cause)}`, { id: "muon.kv", cause });
}
