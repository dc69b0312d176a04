/**
 * The clients of the package `@google-cloud/pubsub`. They keep their first key, so a new key needs new clients.
 *
 * @module
 */

import type * as Package from "@google-cloud/pubsub";
import { type Environment, fileOfVariable } from "../../../runtime/engine_support/files.ts";

type ClientOptions = ConstructorParameters<typeof Package.v1.PublisherClient>[0];

/** Options of {@link PubSubClients.open}. */
export interface PubSubClientsOptions {
  /** The package's classes. */
  readonly v1: typeof Package.v1;
  /** The options of those classes. */
  readonly config: ClientOptions;
  /** Has the variables and the files. */
  readonly platform: Environment;
}

/** The clients for one key. */
export interface Clients {
  /** For topics. */
  readonly publisher: Package.v1.PublisherClient;
  /** For subscriptions. */
  readonly subscriber: Package.v1.SubscriberClient;
}

/** Has clients for the key that is in the file of `GOOGLE_APPLICATION_CREDENTIALS`. */
export class PubSubClients implements AsyncDisposable {
  /** The clients for the next call. */
  current: Clients;
  readonly #options: PubSubClientsOptions;
  #key: string | undefined;
  #closed = false;

  private constructor(options: PubSubClientsOptions, clients: Clients, key: string | undefined) {
    this.#options = options;
    this.current = clients;
    this.#key = key;
  }

  /** @throws If the package finds no credentials. */
  static async open(options: PubSubClientsOptions): Promise<PubSubClients> {
    const key = await readKey(options.platform);
    return new PubSubClients(options, await createClients(options.v1, options.config), key);
  }

  /** Replaces the clients if the file has another usable key. Calls in progress go on. Never rejects. */
  async renew(): Promise<void> {
    const { v1, config, platform } = this.#options;
    const key = await readKey(platform);
    if (key === undefined || key === this.#key) return;
    try {
      const next = await createClients(v1, { ...config, credentials: JSON.parse(key) });
      if (this.#closed) return await close(next);
      const former = this.current;
      this.current = next;
      this.#key = key;
      await close(former);
    } catch {
      // The file may be half written. The last key stays until the next read.
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    await close(this.current);
  }
}

/** At the start, the package reports a file that cannot be read. An emulator needs no file. */
function readKey(platform: Environment): Promise<string | undefined> {
  return fileOfVariable("GOOGLE_APPLICATION_CREDENTIALS", platform).catch((): undefined => undefined);
}

async function createClients(v1: typeof Package.v1, config: ClientOptions): Promise<Clients> {
  const publisher = new v1.PublisherClient(config);
  const subscriber = new v1.SubscriberClient(config);
  await Promise.all([publisher.initialize(), subscriber.initialize()]);
  return { publisher, subscriber };
}

async function close({ publisher, subscriber }: Clients): Promise<void> {
  await Promise.all([publisher.close(), subscriber.close()]);
}
