/**
 * The open ports of a virtual network, and connections to them.
 *
 * @module
 */

import { EventLoop } from "./event_loop.ts";
import type { Channel } from "./network_faults.ts";
import type { VirtualLink } from "./virtual_link.ts";

/** A port that is open. */
export interface OpenPort<T> {
  /** The listener on this port. */
  readonly listener: T;
  /** The process that listens, in a simulation; otherwise `undefined`. */
  readonly loop: EventLoop | undefined;
}

/** Both directions of a connection between simulated processes. */
export interface Route {
  /** The channel from the client to the server. */
  readonly out: Channel;
  /** The channel from the server to the client. */
  readonly back: Channel;
  /** The client's process. */
  readonly client: EventLoop;
  /** The server's process. */
  readonly server: EventLoop;
}

/**
 * The listeners of a virtual network, by `host:port`. In a simulation, each machine has its own ports and its own
 * loopback.
 */
export class VirtualPorts<T> {
  readonly #link: VirtualLink;
  readonly #openPorts = new Map<string, OpenPort<T>>();

  /** @param link The virtual network, which knows the machines' addresses. */
  constructor(link: VirtualLink) {
    this.#link = link;
  }

  /** Opens a port. Returns a function that closes it, or `undefined` if the port is in use. */
  open(address: string, port: OpenPort<T>): (() => void) | undefined {
    const key = `${port.loop?.machine ?? ""} ${address}`;
    if (this.#openPorts.has(key)) return undefined;
    this.#openPorts.set(key, port);
    const close = () => void (this.#openPorts.get(key) === port && this.#openPorts.delete(key));
    port.loop?.onCrash(close);
    return close;
  }

  /** Returns the port that a process reaches at an address. */
  find(address: string, from: EventLoop | undefined): OpenPort<T> | undefined {
    if (from === undefined) return this.#openPorts.get(` ${address}`);
    const machine = this.#machineAt(address, from);
    return this.#openPorts.get(`${machine} ${address}`) ??
      this.#openPorts.get(`${machine} 0.0.0.0${address.slice(address.lastIndexOf(":"))}`);
  }

  /**
   * Connects a simulated process to an address. Connecting takes a round trip, and does not complete during a
   * partition.
   *
   * @returns `undefined` if the connection is refused.
   */
  connect(address: string, client: EventLoop): Promise<{ listener: T; route: Route } | undefined> {
    const faults = this.#link.faults!;
    const machine = this.#machineAt(address, client);
    // Use a separate event loop for the server's operating system, which accepts or refuses a connection even while the
    // process is blocked.
    const kernelLoop = new EventLoop(client, {
      name: this.find(address, client)?.loop?.name ?? machine,
      machine,
    });
    return new Promise((resolve) =>
      faults.channel(client, kernelLoop).post(() => {
        const port = this.find(address, client);
        faults.channel(kernelLoop, client).post(() => {
          if (port === undefined || port !== this.find(address, client)) return resolve(undefined);
          const serverLoop = port.loop!;
          const route = {
            client,
            server: serverLoop,
            out: faults.channel(client, serverLoop),
            back: faults.channel(serverLoop, client),
          };
          resolve({ listener: port.listener, route });
        });
      }, address)
    );
  }

  #machineAt(address: string, from: EventLoop): string {
    const host = address.slice(0, address.lastIndexOf(":"));
    return host === "127.0.0.1" || host === "localhost" ? from.machine : this.#link.machineAt(host) ?? host;
  }
}
