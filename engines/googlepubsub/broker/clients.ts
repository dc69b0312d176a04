/**
 * Manages the clients of the package `@google-cloud/pubsub`. A client keeps the service account key that it started
 * with, so a rotated key needs new clients.
 *
 * @module
 */

import type * as Package from "@google-cloud/pubsub";
import { type Environment, readFileFromVariable } from "../../../runtime/base/system/secret_files.ts";

type ClientOptions = ConstructorParameters<typeof Package.v1.PublisherClient>[0];

/** Options of {@link PubSubClients.open}. */
export interface PubSubClientsOptions {
  /** The low-level client classes of `@google-cloud/pubsub`. */
  readonly v1: typeof Package.v1;
  /** The options for the constructors of the client classes. */
  readonly config: ClientOptions;
  /** Gives access to environment variables and files, to read the service account key. */
  readonly platform: Environment;
}

/** The pair of API clients that use one service account key. */
export interface PubSubClientPair {
  /** The client for calls on topics. */
  readonly publisher: Package.v1.PublisherClient;
  /** The client for calls on subscriptions. */
  readonly subscriber: Package.v1.SubscriberClient;
}

/** Holds the API clients for the service account key in the file that `GOOGLE_APPLICATION_CREDENTIALS` names. */
export class PubSubClients implements AsyncDisposable {
  /** The clients to use for the next call. */
  current: PubSubClientPair;
  readonly #options: PubSubClientsOptions;
  #serviceAccountKey: string | undefined;
  #isClosed = false;

  private constructor(options: PubSubClientsOptions, clients: PubSubClientPair, key: string | undefined) {
    this.#options = options;
    this.current = clients;
    this.#serviceAccountKey = key;
  }

  /**
   * Creates the clients.
   *
   * @throws If the package finds no credentials.
   */
  static async open(options: PubSubClientsOptions): Promise<PubSubClients> {
    const key = await readServiceAccountKey(options.platform);
    return new PubSubClients(options, await createClients(options.v1, options.config), key);
  }

  /**
   * Reads the key file again, and replaces the clients if the file has a different, usable key. Calls in progress
   * continue. Never rejects.
   */
  async renew(): Promise<void> {
    const { v1, config, platform } = this.#options;
    const key = await readServiceAccountKey(platform);
    if (key === undefined || key === this.#serviceAccountKey) return;
    try {
      const newClients = await createClients(v1, { ...config, credentials: JSON.parse(key) });
      if (this.#isClosed) return await closeClients(newClients);
      const oldClients = this.current;
      this.current = newClients;
      this.#serviceAccountKey = key;
      await closeClients(oldClients);
    } catch {
      // Ignore the error, because the key file may be half written. The previous key stays in use until the next read.
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await closeClients(this.current);
  }
}

/**
 * Reads the service account key, or returns `undefined` on failure. The error is ignored because the package itself
 * reports an unreadable file at startup, and an emulator needs no key file.
 */
function readServiceAccountKey(platform: Environment): Promise<string | undefined> {
  return readFileFromVariable("GOOGLE_APPLICATION_CREDENTIALS", platform).catch((): undefined => undefined);
}

async function createClients(v1: typeof Package.v1, config: ClientOptions): Promise<PubSubClientPair> {
  const publisher = new v1.PublisherClient(config);
  const subscriber = new v1.SubscriberClient(config);
  await Promise.all([publisher.initialize(), subscriber.initialize()]);
  return { publisher, subscriber };
}

async function closeClients({ publisher, subscriber }: PubSubClientPair): Promise<void> {
  await Promise.all([publisher.close(), subscriber.close()]);
}
