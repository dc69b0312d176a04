/**
 * UDP and TCP ports of simulated processes, for the `gossip` registry.
 *
 * @module
 */

import { isLoopback } from "../runtime/system/host_port.ts";
import {
  type Cipher,
  formatPeer,
  type PeerAddress,
  type PeerConnection,
  type PeerConnectionEvents,
  type PeerPort,
  type PeerPortOptions,
  type Peers,
} from "../runtime/system/peers.ts";
import type { EventLoop } from "./event_loop.ts";
import type { Channel } from "./network_faults.ts";
import type { VirtualLink } from "./virtual_link.ts";
import { VirtualPorts } from "./virtual_ports.ts";

/** The peer-to-peer ports of a simulation. DNS knows the names of its machines. */
export class VirtualPeers {
  readonly #link: VirtualLink;
  readonly #ports: VirtualPorts<PeerPortOptions>;
  #nextPort = 32_768;

  /** @param link A link with faults. */
  constructor(link: VirtualLink) {
    this.#link = link;
    this.#ports = new VirtualPorts(link);
  }

  /** Returns what one process uses. */
  of(loop: EventLoop, cipher: Cipher): Peers {
    return {
      cipher,
      lookup: (name) => Promise.resolve([name === "localhost" ? "127.0.0.1" : this.#link.addressOf(name)]),
      bind: (options) => Promise.resolve().then(() => this.#bind(loop, options)),
    };
  }

  #bind(loop: EventLoop, options: PeerPortOptions): PeerPort {
    const port = options.port || this.#nextPort++;
    const address = formatPeer({ ip: options.ip, port });
    const close = this.#ports.open(address, { listener: options, loop });
    if (close === undefined) {
      throw Object.assign(new Error(`listen EADDRINUSE ${address}`), { code: "EADDRINUSE" });
    }
    const source = ({ ip }: PeerAddress) => ({
      ip: isLoopback(ip) ? ip : this.#link.addressOf(loop.machine),
      port,
    });
    return {
      port,
      close,
      send: (data, to) => {
        const target = this.#ports.find(formatPeer(to), loop);
        if (target === undefined) return;
        this.#link.faults!.datagram(
          loop,
          target.loop!,
          data,
          () => target.listener.datagram(data, source(to)),
        );
      },
      connect: (to, events) => {
        const client = new ConnectionEnd(events);
        void this.#ports.connect(formatPeer(to), loop).then((connected) => {
          if (connected === undefined) return client.end(true);
          const { listener, route } = connected;
          const server = new ConnectionEnd();
          server.join({ peer: client, channel: route.back, loop: route.server });
          route.server.handle(() => server.events = listener.accept(server, source(to)));
          client.join({ peer: server, channel: route.out, loop });
        });
        return client;
      },
    };
  }
}

interface Joined {
  readonly peer: ConnectionEnd;
  readonly channel: Channel;
  readonly loop: EventLoop;
}

class ConnectionEnd implements PeerConnection {
  events: PeerConnectionEvents | undefined;
  readonly #unsent: Uint8Array[] = [];
  #joined: Joined | undefined;
  #forget: (() => void) | undefined;
  #open = true;

  constructor(events?: PeerConnectionEvents) {
    this.events = events;
  }

  join(joined: Joined): void {
    this.#joined = joined;
    if (!this.#open) return this.close();
    this.#forget = joined.loop.onCrash(() => this.close());
    for (const data of this.#unsent.splice(0)) this.write(data);
  }

  write(data: Uint8Array): void {
    if (this.#joined === undefined) return void this.#unsent.push(data);
    const { peer, channel } = this.#joined;
    channel.post(() => peer.#open && peer.events?.data(data), data);
  }

  close(): void {
    this.#open = false;
    this.#forget?.();
    this.#joined?.channel.reset(() => this.#joined!.peer.end(false));
  }

  end(refused: boolean): void {
    if (!this.#open) return;
    this.#open = false;
    this.#forget?.();
    this.events?.closed(refused);
  }
}
