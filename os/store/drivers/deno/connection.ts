/**
 * The client of Deno KV, with a time limit for each request. The clients have none, and would wait for ever on a connection
 * that a firewall has dropped.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../../runtime/model/errors.ts";
import { type Clock, rejectAfter } from "../../../../runtime/system/clock.ts";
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

/** The cause of the error of a request without a response. */
export class Silence extends Error {}

/** A client, which stays open after it was replaced until its requests have ended. */
interface Client {
  readonly opening: Promise<DenoKvStore>;
  requests: number;
}

/** Opens the database when it is first needed, and a remote one again after a request has got no response. */
export class KvConnection {
  readonly #options: KvConnectionOptions;
  readonly #clients = new Set<Client>();
  /** The client for new requests. */
  #current: Client | undefined;
  #isClosed = false;

  constructor(options: KvConnectionOptions) {
    this.#options = options;
  }

  /** Whether the database is remote, or {@link KvConnection.open} has created its file. */
  get isCreated(): boolean {
    return this.#options.isRemote || this.#current !== undefined;
  }

  /** Opens the database, which creates its file. */
  async open(): Promise<void> {
    await this.#client().opening;
  }

  /**
   * Makes a request.
   *
   * @throws {MuonError} `unavailable`, if it fails or takes longer than `timeout` ms.
   */
  async use<T>(request: (kv: DenoKvStore) => Promise<T>, timeout: number = SILENCE): Promise<T> {
    const { clock, isRemote } = this.#options;
    const client = this.#client();
    const kv = await client.opening.catch((error) => {
      throw isRemote ? unavailable(error) : error;
    });
    const timer = isRemote ? clock.after(SILENCE, () => this.#replace(client)) : undefined;
    client.requests++;
    try {
      return await this.#within(request(kv), timeout);
    } catch (error) {
      throw unavailable(error);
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

  #client(): Client {
    if (this.#isClosed) throw unavailable(new Error("the store is closed"));
    if (this.#current !== undefined) return this.#current;
    const { connect, isRemote } = this.#options;
    const client = this.#current = {
      opening: isRemote ? this.#within(connect(), SILENCE) : connect(),
      requests: 0,
    };
    this.#clients.add(client);
    client.opening.catch(() => this.#closeClient(client));
    return client;
  }

  #within<T>(response: Promise<T>, timeout: number): Promise<T> {
    const message = `no response within ${timeout} ms. If this was a write, it may still happen`;
    return rejectAfter(this.#options.clock, timeout, response, () => unavailable(new Silence(message)));
  }

  #replace(client: Client): void {
    if (this.#current === client) this.#current = undefined;
  }

  async #closeClient(client: Client): Promise<void> {
    this.#replace(client);
    if (this.#clients.delete(client)) await client.opening.then((kv) => kv.close(), () => {});
  }
}

/** Returns the error for a request that has failed. */
export function unavailable(cause: unknown): MuonError {
  return cause instanceof MuonError
    ? cause
    : new MuonError("unavailable", `Deno KV: ${messageOf(cause)}`, { id: "muon.kv", cause });
}
