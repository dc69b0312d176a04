/**
 * The connection on which Redis announces changes. Events need a separate connection, because by default Redis closes a
 * connection that has subscribed to a channel as soon as 32 MB of replies are queued for it.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { RedisConnection } from "../client/redis.ts";
import { type Keyspace, SHORT_RETRY_OPTIONS } from "./keys.ts";

/** The minimum time between two checks of the connection, in ms. */
const MIN_CHECK_INTERVAL = 1_000;

/** Listens for changes of topics. A process that only publishes never opens this connection. */
export class Notifications implements AsyncDisposable {
  readonly #connection: RedisConnection;
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  /** When the last check began, and how many times the connection for events had been opened by then. */
  #lastCheck = { at: -Infinity, connections: 0 };

  constructor(connection: RedisConnection, keyspace: Keyspace, clock: Clock) {
    this.#connection = connection;
    this.#keyspace = keyspace;
    this.#clock = clock;
  }

  /** Calls `onChange` whenever a topic has changed. */
  listen(topic: string, onChange: () => void): Promise<Disposable> {
    return this.#connection.listen(this.#keyspace.key("events", topic), onChange);
  }

  /** Reopens the connection if it was lost. Listeners call this before they wait. */
  check(): void {
    const checkedAt = this.#clock.now();
    const { connections } = this.#keyspace.connection;
    if (checkedAt - this.#lastCheck.at < MIN_CHECK_INTERVAL && connections === this.#lastCheck.connections) {
      return;
    }
    this.#lastCheck = { at: checkedAt, connections };
    // Send HELLO instead of PING, because every user is allowed to send HELLO.
    this.#connection.run((client) => client.call("HELLO", "3"), SHORT_RETRY_OPTIONS).catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#connection[Symbol.asyncDispose]();
  }
}
