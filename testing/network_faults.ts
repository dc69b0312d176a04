/**
 * What happens to packets between simulated processes: latency, loss, duplication and partitions.
 *
 * @module
 */

import type { Clock } from "../runtime/base/system/clock.ts";
import type { Random } from "../runtime/base/system/random.ts";
import { backoff } from "../runtime/base/util/backoff.ts";
import type { EventLoop } from "./event_loop.ts";

/** The quality of a simulated network. */
export interface NetworkConditions {
  /** Shortest and longest time that a packet takes, in ms. @default {[0.1, 1]} */
  readonly latency?: readonly [min: number, max: number];
  /** The fraction of packets that are lost, from 0 to 1. Connections send lost packets again, as TCP does. @default {0} */
  readonly loss?: number;
  /** The fraction of datagrams that arrive twice, from 0 to 1. @default {0} */
  readonly duplication?: number;
}

/** One direction of a connection. It preserves the order of packets, and loses none. */
export interface Channel {
  /**
   * Sends a packet: `arrive` runs in the receiving process when the packet arrives. `data` is the packet's content,
   * which is added to the fingerprint of the run.
   */
  post(arrive: () => void, data?: Uint8Array | string): void;
  /** Like `post`, but the packet is sent by the operating system, so it is also sent for a process that has crashed. */
  reset(arrive: () => void): void;
}

/** Options of {@link NetworkFaults}. */
export interface NetworkFaultsOptions {
  /** The clock that all processes share. */
  readonly clock: Clock;
  /** The random numbers that decide what happens to each packet. */
  readonly random: Random;
  /** Called for each packet that arrives. */
  readonly arrived: (from: EventLoop, to: EventLoop, data: Uint8Array | string) => void;
}

/** The first and the longest wait before TCP retransmits a packet, in ms, as on Linux. */
const RETRANSMIT_DELAY = { first: 200, longest: 120_000 };

/** Delays, loses and duplicates packets. */
export class NetworkFaults {
  readonly #options: NetworkFaultsOptions;
  readonly #partitions = new Set<ReadonlySet<string>>();
  /** For each call of {@link NetworkFaults.forget}, the processes and machines whose connections were dropped. */
  readonly #droppedConnectionGroups: ReadonlySet<string>[] = [];
  #conditions: Required<NetworkConditions> = { latency: [0.1, 1], loss: 0, duplication: 0 };

  /** Creates a fast network that loses nothing. */
  constructor(options: NetworkFaultsOptions) {
    this.#options = options;
  }

  /**
   * Changes the given conditions.
   *
   * @throws {RangeError} If a value is out of range.
   */
  set(conditions: NetworkConditions): void {
    const mergedConditions = { ...this.#conditions, ...conditions };
    for (const name of ["loss", "duplication"] as const) {
      if (mergedConditions[name] >= 0 && mergedConditions[name] <= 1) continue;
      throw new RangeError(`${name} must be from 0 to 1: current value is ${mergedConditions[name]}`);
    }
    const { 0: min, 1: max } = mergedConditions.latency;
    if (!(min >= 0 && max >= min && Number.isFinite(max))) {
      throw new RangeError(
        `latency must be [min, max] in ms: current value is ${JSON.stringify(mergedConditions.latency)}`,
      );
    }
    this.#conditions = mergedConditions;
  }

  /** Separates these processes or machines from all other processes. Returns a function that ends the partition. */
  partition(names: readonly string[]): () => void {
    const partitionSide = new Set(names);
    this.#partitions.add(partitionSide);
    return () => void this.#partitions.delete(partitionSide);
  }

  /**
   * Silently drops all further packets on the currently open connections between these processes or machines and all
   * other processes.
   */
  forget(names: readonly string[]): void {
    this.#droppedConnectionGroups.push(new Set(names));
  }

  /** Sends a datagram. It may be lost, arrive twice, or overtake another datagram. */
  datagram(from: EventLoop, to: EventLoop, data: Uint8Array, arrive: () => void): void {
    const { clock, random, arrived } = this.#options;
    if (from.crashed) return;
    for (
      let remainingCopies = random.next() < this.#conditions.duplication ? 2 : 1;
      remainingCopies > 0;
      remainingCopies--
    ) {
      clock.after(this.#randomLatency(), () => {
        if (this.#isPacketLost(from, to)) return;
        arrived(from, to, data);
        to.handle(arrive);
      });
    }
  }

  /** Opens one direction of a connection. A lost packet delays all packets that follow it. */
  channel(from: EventLoop, to: EventLoop): Channel {
    const { clock, arrived } = this.#options;
    const queue: { readonly due: number; readonly data: Uint8Array | string; arrive(): void }[] = [];
    const dropCountAtOpen = this.#droppedConnectionGroups.length;
    const scheduleNextPacket = () =>
      clock.after(Math.max(0, queue[0]!.due - clock.now()), () => attemptDelivery(1));
    const attemptDelivery = (attempt: number) => {
      const isForgotten = this.#droppedConnectionGroups.slice(dropCountAtOpen).some((partitionSide) =>
        isSeparatedBy(partitionSide, from, to)
      );
      if (to.crashed || isForgotten) return void queue.splice(0);
      if (this.#isPacketLost(from, to)) {
        return void clock.after(backoff(RETRANSMIT_DELAY, attempt), () => attemptDelivery(attempt + 1));
      }
      const { data, arrive } = queue.shift()!;
      if (queue.length > 0) scheduleNextPacket();
      arrived(from, to, data);
      to.handle(arrive);
    };
    const send = (arrive: () => void, data: Uint8Array | string = "") => {
      if (queue.push({ due: clock.now() + this.#randomLatency(), data, arrive }) === 1) scheduleNextPacket();
    };
    return { post: (arrive, data) => from.crashed ? undefined : send(arrive, data), reset: send };
  }

  #randomLatency(): number {
    const [minLatency, maxLatency] = this.#conditions.latency;
    return minLatency + (maxLatency - minLatency) * this.#options.random.next();
  }

  #isPacketLost(from: EventLoop, to: EventLoop): boolean {
    for (const partitionSide of this.#partitions) if (isSeparatedBy(partitionSide, from, to)) return true;
    return this.#options.random.next() < this.#conditions.loss;
  }
}

/** Whether a partition separates two processes: exactly one of them is among the processes and machines in `partitionSide`. */
function isSeparatedBy(partitionSide: ReadonlySet<string>, from: EventLoop, to: EventLoop): boolean {
  return (partitionSide.has(from.name) || partitionSide.has(from.machine)) !==
    (partitionSide.has(to.name) || partitionSide.has(to.machine));
}
