/**
 * UDP and TCP ports of simulated processes, for the `gossip` registry.
 *
 * @module
 */

import { isLoopback } from "../runtime/base/system/host_port.ts";
import {
  type Cipher,
  formatPeer,
  type PeerAddress,
  type PeerConnection,
  type PeerConnectionEvents,
  type PeerPort,
  type PeerPortOptions,
  type Peers,
} from "../runtime/base/system/peers.ts";
import type { EventLoop } from "./event_loop.ts";
import type { Channel } from "./network_faults.ts";
import type { VirtualLink } from "./virtual_link.ts";
import { VirtualPorts } from "./virtual_ports.ts";

/** The peer-to-peer ports of a simulation. Its simulated DNS resolves the names of the simulation's machines. */
export class VirtualPeers {
  readonly #link: VirtualLink;
  readonly #ports: VirtualPorts<PeerPortOptions>;
  #nextPort = 32_768;

  /** @param link The simulated network, which must have `faults`. */
  constructor(link: VirtualLink) {
    this.#link = link;
    this.#ports = new VirtualPorts(link);
  }

  /** Returns the peer-to-peer interface for one process. */
  of(loop: EventLoop, cipher: Cipher): Peers {
    return {
      cipher,
      lookup: (name) => Promise.resolve([name === "localhost" ? "127.0.0.1" : this.#link.addressOf(name)]),
      bind: (options) => Promise.resolve().then(() => this.#bindPort(loop, options)),
    };
  }

  #bindPort(loop: EventLoop, options: PeerPortOptions): PeerPort {
    const port = options.port || this.#nextPort++;
    const address = formatPeer({ ip: options.ip, port });
    const close = this.#ports.open(address, { listener: options, loop });
    if (close === undefined) {
      throw Object.assign(new Error(`listen EADDRINUSE ${address}`), { code: "EADDRINUSE" });
    }
    const sourceAddressFor = ({ ip }: PeerAddress) => ({
      ip: isLoopback(ip) ? ip : this.#link.addressOf(loop.machine),
      port,
    });
    return {
      port,
      close,
      send: (data, to) => {
        const targetPort = this.#ports.find(formatPeer(to), loop);
        if (targetPort === undefined) return;
        this.#link.faults!.datagram(
          loop,
          targetPort.loop!,
          data,
          () => targetPort.listener.datagram(data, sourceAddressFor(to)),
        );
      },
      connect: (to, events) => {
        const client = new ConnectionEnd(events);
        void this.#ports.connect(formatPeer(to), loop).then((connected) => {
          if (connected === undefined) return client.end(true);
          const { listener, route } = connected;
          const serverEnd = new ConnectionEnd();
          serverEnd.join({ peer: client, channel: route.back, loop: route.server });
          route.server.handle(() => serverEnd.events = listener.accept(serverEnd, sourceAddressFor(to)));
          client.join({ peer: serverEnd, channel: route.out, loop });
        });
        return client;
      },
    };
  }
}

interface PeerAttachment {
  readonly peer: ConnectionEnd;
  readonly channel: Channel;
  readonly loop: EventLoop;
}

class ConnectionEnd implements PeerConnection {
  events: PeerConnectionEvents | undefined;
  readonly #unsentChunks: Uint8Array[] = [];
  #attachment: PeerAttachment | undefined;
  #removeCrashHandler: (() => void) | undefined;
  #isOpen = true;

  constructor(events?: PeerConnectionEvents) {
    this.events = events;
  }

  join(attachment: PeerAttachment): void {
    this.#attachment = attachment;
    if (!this.#isOpen) return this.close();
    this.#removeCrashHandler = attachment.loop.onCrash(() => this.close());
    for (const data of this.#unsentChunks.splice(0)) this.write(data);
  }

  write(data: Uint8Array): void {
    if (this.#attachment === undefined) return void this.#unsentChunks.push(data);
    const { peer, channel } = this.#attachment;
    channel.post(() => peer.#isOpen && peer.events?.data(data), data);
  }

  close(): void {
    this.#isOpen = false;
    this.#removeCrashHandler?.();
    this.#attachment?.channel.reset(() => this.#attachment!.peer.end(false));
  }

  end(refused: boolean): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#removeCrashHandler?.();
    this.events?.closed(refused);
  }
}
