/**
 * An Ethernet switch that delays, drops and cuts frames. It does no I/O: `programs/switch.ts` gives it the frames of the
 * hosts' interfaces.
 *
 * @module
 */

/** The link between a host and the switch. */
export interface Link {
  /** What the link adds to a round trip, in ms. @default {0} */
  readonly rtt?: number;
  /** The share of frames that it loses, in each direction. @default {0} */
  readonly loss?: number;
  /** Bytes a second, in each direction. @default No limit. */
  readonly rate?: number;
}

/** A frame on its way to a host. */
export interface Delivery {
  /** When it arrives, in ms. */
  readonly at: number;
  readonly to: number;
  readonly frame: Uint8Array;
}

/** A link with a `rate` drops a frame that would wait longer than this, in ms. */
const LONGEST_QUEUE = 200;
const ETHER_TYPE = { ip4: 0x0800, arp: 0x0806 };
const TCP = 6;

/** One direction of a link. */
class Wire {
  readonly #link: Link;
  /** When the frames that wait will have been sent. */
  #freeAt = 0;

  constructor(link: Link) {
    this.#link = link;
  }

  /** Returns when a frame that enters at a time leaves the wire, or `undefined` if it is lost. */
  carry(bytes: number, at: number): number | undefined {
    const { rtt = 0, loss = 0, rate = Infinity } = this.#link;
    if (Math.random() < loss) return undefined;
    if (rate === Infinity) return at + rtt / 2;
    if (this.#freeAt - at > LONGEST_QUEUE) return undefined;
    this.#freeAt = Math.max(at, this.#freeAt) + bytes / rate * 1_000;
    return this.#freeAt + rtt / 2;
  }
}

/** Returns the hardware address of a host. The switch reads its last byte. */
export function macOf(host: number): string {
  return `02:00:00:00:00:${host.toString(16).padStart(2, "0")}`;
}

/** The switch. A host is known by its number. */
export class Switch {
  readonly #ports = new Map<number, { readonly up: Wire; readonly down: Wire }>();
  readonly #cuts = new Set<string>();
  readonly #connections = new Set<string>();
  #forgotten = new Set<string>();
  /** Ordered by time. */
  readonly #onTheirWay: Delivery[] = [];

  /** When the next frame arrives, in ms. */
  get nextAt(): number {
    return this.#onTheirWay[0]?.at ?? Infinity;
  }

  /** Adds a host, or replaces the host with that number. */
  plug(host: number, link: Link): void {
    this.#ports.set(host, { up: new Wire(link), down: new Wire(link) });
  }

  /** Silently drops all frames from each of `sources` to each of `targets`. */
  cut(sources: readonly number[], targets: readonly number[]): void {
    for (const from of sources) for (const to of targets) this.#cuts.add(`${from}>${to}`);
  }

  /** Ends all cuts. */
  repair(): void {
    this.#cuts.clear();
  }

  /** Silently drops the frames of all TCP connections that exist now, as a NAT does that has lost its table. */
  forgetConnections(): void {
    this.#forgotten = new Set(this.#connections);
  }

  /** Takes a frame from a host. */
  receive(from: number, frame: Uint8Array, now: number): void {
    const type = frame[12]! << 8 | frame[13]!;
    const isForAll = (frame[0]! & 1) === 1;
    if (type === ETHER_TYPE.ip4 && frame[23] === TCP) {
      const connection = connectionOf(frame);
      this.#connections.add(connection);
      if (this.#forgotten.has(connection)) return;
    }
    for (const [to, port] of this.#ports) {
      if (to === from || !isForAll && to !== frame[5]) continue;
      // ARP always passes. Otherwise the kernel would report a cut, which it cannot do if a router lies between.
      if (type === ETHER_TYPE.arp) this.#send({ at: now, to, frame });
      else if (!this.#cuts.has(`${from}>${to}`)) {
        const atSwitch = this.#ports.get(from)!.up.carry(frame.length, now);
        const at = atSwitch === undefined ? undefined : port.down.carry(frame.length, atSwitch);
        if (at !== undefined) this.#send({ at, to, frame });
      }
    }
  }

  /** Removes the frames that have arrived, and returns them. */
  arrived(now: number): Delivery[] {
    const later = this.#onTheirWay.findIndex(({ at }) => at > now);
    return this.#onTheirWay.splice(0, later === -1 ? Infinity : later);
  }

  #send(delivery: Delivery): void {
    const before = this.#onTheirWay.findLastIndex(({ at }) => at <= delivery.at);
    this.#onTheirWay.splice(before + 1, 0, delivery);
  }
}

/** Returns the same name for both directions of a TCP connection. The IP header has no options here. */
function connectionOf(frame: Uint8Array): string {
  const source = `${frame[29]}:${frame[34]! << 8 | frame[35]!}`;
  const target = `${frame[33]}:${frame[36]! << 8 | frame[37]!}`;
  return source < target ? `${source} ${target}` : `${target} ${source}`;
}
