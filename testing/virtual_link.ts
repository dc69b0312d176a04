/**
 * A network link in memory that carries datagrams between virtual machines.
 *
 * @module
 */

import type { DatagramOptions, DatagramSocket } from "../runtime/base/system/platform.ts";
import type { EventLoop } from "./event_loop.ts";
import type { NetworkFaults } from "./network_faults.ts";
import type { Turns } from "./turns.ts";

/** The largest datagram that UDP over IPv4 carries, in bytes. */
const MAX_DATAGRAM = 65_507;
const LOOPBACK = "127.0.0.1";

interface Bound {
  readonly machine: string;
  readonly port: number;
  readonly options: DatagramOptions;
  readonly loop: EventLoop | undefined;
}

/**
 * Carries datagrams between virtual machines. Each machine has an address, 10.0.0.1 and onward in order of appearance,
 * and 127.0.0.1 for itself. No datagram is lost or reordered unless a test asks for it.
 *
 * @example
 * ```ts
 * const socket = await network.link.bind("a", { port: 0, receive: (data, from) => console.log(from.address) });
 * await socket.send(data, { address: network.link.addressOf("b"), port: 5353 });
 * ```
 */
export class VirtualLink {
  readonly #turns: Turns;
  readonly #bound = new Set<Bound>();
  readonly #addresses = new Map<string, string>();
  readonly #machines = new Map<string, string>();
  #nextPort = 49_152;
  /** Called for every datagram before it arrives. Return `true` to lose it. */
  loses: (data: Uint8Array, to: { readonly machine: string }) => boolean = () => false;
  /** Machines without a network. Only loopback works on them. */
  readonly unplugged: Set<string> = new Set();
  /** What happens to packets between simulated processes. */
  readonly faults: NetworkFaults | undefined;

  /** @param turns How datagrams are delivered outside of a simulation. */
  constructor(turns: Turns, faults?: NetworkFaults) {
    this.faults = faults;
    this.#turns = turns;
  }

  /** Number of open sockets. */
  get open(): number {
    return this.#bound.size;
  }

  /** Returns the address of a machine. */
  addressOf(machine: string): string {
    let address = this.#addresses.get(machine);
    if (address !== undefined) return address;
    const count = this.#addresses.size;
    address = `10.0.${Math.floor(count / 254)}.${count % 254 + 1}`;
    this.#addresses.set(machine, address);
    this.#machines.set(address, machine);
    return address;
  }

  /** Returns the machine that has an address. */
  machineAt(address: string): string | undefined {
    return this.#machines.get(address);
  }

  /** Opens a socket on a machine. Rejects if its port is taken and not shared. */
  bind(machine: string, options: DatagramOptions, loop?: EventLoop): Promise<DatagramSocket> {
    const port = options.port === 0 ? this.#nextPort++ : options.port;
    for (const other of this.#bound) {
      if (other.machine !== machine || other.port !== port) continue;
      if (options.group === undefined || other.options.group === undefined) {
        return Promise.reject(new Error(`bind EADDRINUSE 0.0.0.0:${port}`));
      }
    }
    const bound: Bound = { machine, port, options, loop };
    this.#bound.add(bound);
    loop?.onCrash(() => this.#bound.delete(bound));
    return Promise.resolve({
      port,
      send: (data, to) => this.#send(bound, data, to),
      [Symbol.asyncDispose]: () => {
        this.#bound.delete(bound);
        return Promise.resolve();
      },
    });
  }

  #send(
    from: Bound,
    data: Uint8Array,
    to: { readonly address: string; readonly port: number },
  ): Promise<void> {
    const refuse = (code: string) => Promise.reject(new Error(`send ${code} ${to.address}:${to.port}`));
    if (!this.#bound.has(from)) return refuse("EBADF");
    if (data.length > MAX_DATAGRAM) return refuse("EMSGSIZE");
    const own = this.addressOf(from.machine);
    const inside = to.address === LOOPBACK || from.options.through === LOOPBACK || to.address === own;
    if (!inside && this.unplugged.has(from.machine)) return refuse("ENETUNREACH");
    const copy = data.slice();
    this.#turns.post(() => {
      for (const target of [...this.#bound]) {
        const here = target.machine === from.machine;
        if (target.port !== to.port || (inside && !here)) continue;
        if (!here && this.unplugged.has(target.machine)) continue;
        const meant = target.options.group === to.address || this.addressOf(target.machine) === to.address ||
          (here && to.address === LOOPBACK);
        if (!meant || this.loses(copy, target)) continue;
        const address = inside && to.address !== own ? LOOPBACK : own;
        const arrive = () => target.options.receive(copy.slice(), { address, port: from.port, here });
        if (from.loop === undefined || target.loop === undefined) arrive();
        else this.faults!.datagram(from.loop, target.loop, copy, () => this.#bound.has(target) && arrive());
      }
    });
    return Promise.resolve();
  }
}
