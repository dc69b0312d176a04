/**
 * The connection on which Redis announces changes. Events cannot share it: by default, Redis closes a connection that has
 * subscribed to a channel as soon as 32 MB of replies wait for it.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { RedisLink } from "../client/redis.ts";
import { BRIEF, type Keyspace } from "./keys.ts";

/** Shortest time between two checks of the connection, in ms. */
const CHECK = 1_000;

/** Listens for changes of topics. A process that only publishes never opens this connection. */
export class Notifications implements AsyncDisposable {
  readonly #link: RedisLink;
  readonly #space: Keyspace;
  readonly #clock: Clock;
  /** When the last check began, and how many connections for events there had been. */
  #checked = { at: -Infinity, connections: 0 };

  constructor(link: RedisLink, space: Keyspace, clock: Clock) {
    this.#link = link;
    this.#space = space;
    this.#clock = clock;
  }

  /** Calls back when a topic has changed. */
  listen(topic: string, changed: () => void): Promise<Disposable> {
    return this.#link.listen(this.#space.key("events", topic), changed);
  }

  /** Opens the connection again if it is lost. Listeners call this before they wait. */
  check(): void {
    const at = this.#clock.now();
    const { connections } = this.#space.link;
    if (at - this.#checked.at < CHECK && connections === this.#checked.connections) return;
    this.#checked = { at, connections };
    // Unlike PING, every user may send HELLO.
    this.#link.run((client) => client.call("HELLO", "3"), BRIEF).catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#link[Symbol.asyncDispose]();
  }
}
