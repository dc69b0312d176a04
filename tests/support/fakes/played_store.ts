/**
 * Processes that share a store in memory, each over a connection that the test can disturb.
 *
 * @module
 */

import { connect, type Mesh, type MeshOptions, MuonError } from "../../../mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import type { Kv, KvAbilities, KvStep } from "../../../os/store/kv.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { LogFields } from "../../../runtime/base/log/log.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { inMemory } from "../../../testing/in_memory.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { stores } from "../../../os/kv/stores.ts";
import { recordedLog, SteppedClock } from "../stepped_time.ts";

/** Rejects as a store that cannot be reached. */
export function unreachable(): Promise<never> {
  return Promise.reject(new MuonError("unavailable", "The test has disconnected the store"));
}

/** The connection of one process. */
export interface Connection {
  /** Options for a mesh or a service that uses it. Each random pause is half of its maximum. */
  readonly options: MeshOptions;
  /** The log of the process. */
  readonly lines: readonly LogFields[];
  /** When the process has sent each commit, in ms since the start of the test. */
  readonly commits: number[];
  /** The signals of all its watches. */
  readonly watches: (AbortSignal | undefined)[];
  /** Awaited before a commit reaches the store. */
  beforeCommit?: (steps: readonly KvStep[]) => unknown;
  /** Awaited before the response to a commit reaches the process. */
  afterCommit?: () => unknown;
  /** Replaces the watch of the store. */
  watch?: Kv["watch"];
}

/** The store `played:`. It has no real timers or sockets, so a test need not close its meshes. */
export class PlayedStore {
  readonly clock: SteppedClock = new SteppedClock();
  /** The entries, for changes that no process makes. */
  readonly memory: KvMemory = new KvMemory(this);
  readonly #began = this.clock.now();
  readonly #can: Partial<KvAbilities>;
  #processes = 0;

  /** @param can Where it differs from the store `memory`. */
  constructor(can: Partial<KvAbilities> = {}) {
    this.#can = can;
  }

  /** Returns the JSON under a key, or `undefined` if there is no entry. */
  read(key: string): unknown {
    const entry = this.memory.get(key);
    return entry && JSON.parse(text(entry.value));
  }

  /** Starts a process with a mesh that has opened the store. */
  async process(): Promise<Connection & { readonly mesh: Mesh }> {
    const connection = this.connection();
    const mesh = await connect(connection.options);
    await mesh.use(stores).of("").open();
    return Object.assign(connection, { mesh });
  }

  /** Returns the connection of a new process. */
  connection(): Connection {
    const pid = ++this.#processes;
    const system = {
      ...createVirtualSystem({ clock: this.clock, seed: pid, pid }),
      random: { next: () => 0.5 },
    };
    const { log, lines } = recordedLog();
    const create = (): Kv => this.#over(connection, new MemoryKv(system, this.memory));
    const plugins = [definePlugin({ kind: "kv", name: "played", create })];
    const options = { ...inMemory(), system, log, plugins, settings: { kv: "played:" } };
    const connection: Connection = { options, lines, commits: [], watches: [] };
    return connection;
  }

  #over(connection: Connection, kv: Kv): Kv {
    return {
      name: "played",
      can: { ...kv.can, ...this.#can },
      get: (key, options) => kv.get(key, options),
      list: (prefix, options) => kv.list(prefix, options),
      watch(prefix, options) {
        connection.watches.push(options?.signal);
        return connection.watch?.(prefix, options) ?? kv.watch(prefix, options);
      },
      commit: async (steps, options) => {
        if (steps.length > (this.#can.steps ?? Infinity)) {
          throw new RangeError(`${steps.length} steps are too many`);
        }
        connection.commits.push(this.clock.now() - this.#began);
        await connection.beforeCommit?.(steps);
        const revision = await kv.commit(steps, options);
        await connection.afterCommit?.();
        return revision;
      },
      [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
    };
  }
}
