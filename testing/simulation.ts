/**
 * One run of a simulated system: its processes, its network and its faults.
 *
 * @module
 */

import { type Clock, sleep } from "../runtime/base/system/clock.ts";
import type { StopSignal, System } from "../runtime/base/system/platform.ts";
import { below, type Random, seeded } from "../runtime/base/system/random.ts";
import { EventLoop } from "./event_loop.ts";
import { type NetworkConditions, NetworkFaults } from "./network_faults.ts";
import { SimulatedDisk } from "./simulated_disk.ts";
import { VirtualClock } from "./virtual_clock.ts";
import { VirtualNetwork } from "./virtual_network.ts";
import { VirtualPeers } from "./virtual_peers.ts";
import { createVirtualSystem, type VirtualSystem } from "./virtual_platform.ts";

/** Options of {@link Simulation.spawn}. */
export interface SpawnOptions {
  /**
   * The machine on which the process runs. Processes on one machine share a disk, an IP address and loopback.
   * @default {"virtual"}
   */
  readonly machine?: string;
  /** Environment variables. @default {none} */
  readonly env?: Readonly<Record<string, string>>;
  /** Command-line arguments. @default {none} */
  readonly args?: readonly string[];
}

/** A process in a simulation. */
export interface SimulatedProcess<T = unknown> {
  /** The name of the process. */
  readonly name: string;
  /**
   * The result of the process's main function in its latest start. It never resolves if the process crashes before that
   * function returns.
   */
  readonly result: Promise<T>;
  /** Whether the process is running. It is `false` after a crash or an exit, until the process is restarted. */
  readonly running: boolean;
  /** What the process has logged since its last start. */
  readonly stderr: string;
  /** Ends the process, as `kill -9` does: timers stop, sockets are reset, and open transactions roll back. */
  crash(): void;
  /** Crashes the process if it is running, and runs its main function again. Files and databases are preserved. */
  restart(): void;
  /** Blocks the process's event loop for `ms`, as a long computation or `SIGSTOP` does. */
  block(ms: number): void;
  /** Sends a signal to the process. A process that has no listener for the signal ends. */
  signal(signal: StopSignal): void;
}

/** The result of one run of a simulation. */
export interface SimulationResult {
  /** The seed of the run. */
  readonly seed: number;
  /** A hash of all packets, faults and lines added with `note`, with their times. Equal runs have equal fingerprints. */
  readonly fingerprint: string;
  /** The run's faults and the lines added with `note`, each with its time. */
  readonly history: readonly string[];
  /** The error that was thrown; `undefined` if the run passed. */
  readonly failure: { readonly error: unknown } | undefined;
}

/** The scenario of a simulation: a function that starts processes, causes faults, and throws if the system misbehaves. */
export type World = (simulation: Simulation) => unknown;

/** If more timers than this fire without the time advancing, the run counts as an endless loop. */
const MAX_STEPS_AT_ONCE = 1_000_000;

/**
 * The object through which a {@link World} starts processes and causes faults. `simulate` creates a simulation for each
 * seed.
 */
export class Simulation {
  /** The seed of this run. */
  readonly seed: number;
  /** Seeded random numbers for the decisions of the {@link World} function itself. */
  readonly random: Random;
  readonly #clock = new VirtualClock();
  readonly #startTime = this.#clock.now();
  readonly #realSystem: System;
  readonly #faults: NetworkFaults;
  readonly #network: VirtualNetwork;
  readonly #peers: VirtualPeers;
  readonly #disksByMachine = new Map<string, SimulatedDisk>();
  readonly #processNames = new Set<string>();
  readonly #loops: EventLoop[] = [];
  readonly #history: string[] = [];
  readonly #pendingRealWork: Promise<unknown>[] = [];
  readonly #clockOfProcesses: Clock = {
    now: () => this.#clock.now(),
    wall: () => this.#clock.wall(),
    after: (ms, callback) => this.#clock.after(ms, callback),
    outside: (work) => this.outside(work),
  };
  #hash = 0x811c9dc5;
  #failure: SimulationResult["failure"];

  /** @param real The real system, which provides the event loop and SQLite. */
  constructor(seed: number, real: System) {
    this.seed = seed;
    this.random = seeded(seed);
    this.#realSystem = real;
    this.#faults = new NetworkFaults({
      clock: this.#clock,
      random: seeded(this.#nextSeed()),
      arrived: (from, to, data) => this.#addToFingerprint(from.name, to.name, data),
    });
    this.#network = new VirtualNetwork(this.#faults);
    this.#peers = new VirtualPeers(this.#network.link);
  }

  /**
   * The clock for the {@link World} function. Code in a process uses the clock of its `system` instead, which stops
   * when the process does.
   */
  get clock(): Clock {
    return this.#clock;
  }

  /** Virtual time since the start, in ms. */
  get elapsed(): number {
    return this.#clock.now() - this.#startTime;
  }

  /** Waits for `ms` of virtual time. */
  sleep(ms: number): Promise<void> {
    return sleep(this.#clock, ms);
  }

  /** Returns a random number from `min` to `max`. */
  between(min: number, max: number): number {
    return min + (max - min) * this.random.next();
  }

  /** Returns a random item. @throws {RangeError} If the list is empty. */
  pick<T>(items: readonly T[]): T {
    if (items.length === 0) throw new RangeError("Cannot pick from an empty list");
    return items[below(this.random, items.length)]!;
  }

  /** Adds a line to the history of the run, which is shown if the run fails. The line is also part of the fingerprint. */
  note(text: string): void {
    this.#history.push(`${this.elapsed.toFixed(1).padStart(9)} ms  ${text}`);
    this.#addToFingerprint(text);
  }

  /** Returns the IP address of a machine. */
  addressOf(machine: string): string {
    return this.#network.link.addressOf(machine);
  }

  /** Changes latency, loss or duplication between all processes. @throws {RangeError} If a value is out of range. */
  setNetwork(conditions: NetworkConditions): void {
    this.#faults.set(conditions);
    this.note(`network ${JSON.stringify(conditions)}`);
  }

  /**
   * Separates processes or machines from all other processes. Connections across the partition stall, and datagrams
   * across it are lost.
   *
   * @returns A function that ends the partition.
   * @throws {RangeError} If no process or machine has one of the names.
   */
  partition(...names: readonly string[]): () => void {
    this.#checkNames(names);
    const healPartition = this.#faults.partition(names);
    this.note(`partition ${names.join(", ")}`);
    return () => {
      healPartition();
      this.note(`heal ${names.join(", ")}`);
    };
  }

  /**
   * Permanently drops all packets on the open connections between these processes or machines and all other processes,
   * as a NAT does when it loses its table. New connections work.
   *
   * @throws {RangeError} If no process or machine has one of the names.
   */
  forgetConnections(...names: readonly string[]): void {
    this.#checkNames(names);
    this.#faults.forget(names);
    this.note(`forget the connections of ${names.join(", ")}`);
  }

  #checkNames(names: readonly string[]): void {
    const unknownName = names.find((name) =>
      !this.#processNames.has(name) && !this.#disksByMachine.has(name)
    );
    if (unknownName !== undefined) throw new RangeError(`No process or machine is called "${unknownName}"`);
  }

  /**
   * Stops the virtual time until work that takes real time has finished, such as an `import()` or a call of
   * `crypto.subtle`.
   */
  async outside<T>(work: Promise<T>): Promise<T> {
    this.#pendingRealWork.push(work.catch(() => {}));
    await this.sleep(0);
    return await work;
  }

  /**
   * Starts a process. It continues to run after `main` has returned. If `main` throws, the run fails.
   *
   * @param main The main function of the process. Pass its argument `system` to `createService` or `connect`.
   * @throws {RangeError} If the name is in use.
   */
  spawn<T>(
    name: string,
    main: (system: System) => T | Promise<T>,
    options: SpawnOptions = {},
  ): SimulatedProcess<T> {
    if (this.#processNames.has(name)) throw new RangeError(`A process is already called "${name}"`);
    this.#processNames.add(name);
    const start = () => {
      const loop = new EventLoop(this.#clockOfProcesses, { name, machine: options.machine ?? "virtual" });
      const system = this.#systemOf(loop, options);
      const result = sleep(loop, 0).then(() => main(system));
      result.catch((error) => loop.crashed || (this.#failure ??= { error }));
      return { loop, result, platform: system.platform };
    };
    let run = start();
    return {
      name,
      get result() {
        return run.result;
      },
      get running() {
        return !run.loop.crashed;
      },
      get stderr() {
        return run.platform.stderr;
      },
      crash: () => {
        this.note(`crash ${name}`);
        run.loop.crash();
      },
      restart: () => {
        this.note(`restart ${name}`);
        run.loop.crash();
        run = start();
      },
      block: (ms) => {
        this.note(`block ${name} for ${Math.round(ms)} ms`);
        run.loop.block(ms);
      },
      signal: (signal) => {
        this.note(`${signal} to ${name}`);
        const { loop, platform } = run;
        loop.handle(() => platform.raise(signal) === 0 && loop.crash());
      },
    };
  }

  /**
   * Runs a {@link World} function to its end, and then ends all processes. `simulate` calls this.
   *
   * @param timeout Virtual time after which the run fails, in ms.
   */
  async run(world: World, timeout: number): Promise<SimulationResult> {
    let isDone = false;
    this.sleep(0).then(() => world(this)).then(() => isDone = true, (error) => this.#failure ??= { error });
    try {
      for (let stepCount = 0; !isDone && this.#failure === undefined;) {
        const elapsedBefore = this.elapsed;
        if (!this.#clock.step()) {
          throw new Error("The world waits, but no timer or packet is left to wake it");
        }
        if (this.elapsed > timeout) {
          throw new Error(`The world did not end within ${timeout} ms of virtual time`);
        }
        stepCount = this.elapsed === elapsedBefore ? stepCount + 1 : 0;
        if (stepCount > MAX_STEPS_AT_ONCE) {
          throw new Error("The time stands still: timers of 0 ms set each other");
        }
        // Wait for a real tick of the event loop. That runs all pending microtasks, however many each runtime needs.
        await new Promise<void>((resolve) => this.#realSystem.platform.endOfTurn(resolve));
        while (this.#pendingRealWork.length > 0) await this.#pendingRealWork.pop();
      }
    } catch (error) {
      this.#failure ??= { error };
    }
    this.#addToFingerprint("end");
    for (const loop of this.#loops) loop.crash();
    for (const disk of this.#disksByMachine.values()) await disk[Symbol.asyncDispose]();
    const fingerprint = (this.#hash >>> 0).toString(16).padStart(8, "0");
    return { seed: this.seed, fingerprint, history: this.#history, failure: this.#failure };
  }

  #systemOf(loop: EventLoop, { env = {}, args = [] }: SpawnOptions): VirtualSystem {
    const { machine } = loop;
    const disk = this.#disksByMachine.get(machine) ?? new SimulatedDisk({
      clock: this.#clock,
      random: seeded(this.#nextSeed()),
      realSystem: this.#realSystem,
      runOutsideVirtualTime: (work) => this.outside(work),
    });
    this.#disksByMachine.set(machine, disk);
    const pid = this.#loops.push(loop);
    const address = this.addressOf(machine);
    const system = createVirtualSystem({
      clock: loop,
      seed: this.#nextSeed(),
      network: this.#network,
      files: disk.filesOf(loop),
      hostname: machine,
      pid,
      env,
      args,
    });
    Object.assign(
      system.platform,
      {
        peers: async () =>
          this.#peers.of(loop, (await this.outside(this.#realSystem.platform.peers!())).cipher),
        ownAddress: () => address,
        openDatabase: (path) => disk.openDatabase(loop, path),
        processes: { own: `${pid}`, hasEnded: (id) => this.#loops[Number(id) - 1]?.crashed === true },
      } satisfies Partial<System["platform"]>,
    );
    return system;
  }

  #nextSeed(): number {
    return below(this.random, 2 ** 32);
  }

  /** Adds the current time and the given data to the fingerprint, with the hash function FNV-1a. */
  #addToFingerprint(...parts: readonly (Uint8Array | string)[]): void {
    let hash = Math.imul(this.#hash ^ (this.elapsed * 1000), 0x01000193);
    for (const part of parts) {
      for (let i = 0; i < part.length; i++) {
        hash = Math.imul(hash ^ (typeof part === "string" ? part.charCodeAt(i) : part[i]!), 0x01000193);
      }
    }
    this.#hash = hash;
  }
}
