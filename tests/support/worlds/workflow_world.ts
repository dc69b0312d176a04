/**
 * Nodes with workflows on one virtual clock. They share a store in memory, and a test can disturb the way of each to it.
 *
 * @module
 */

import { definitionOf, type Filter, MuonError, Service } from "../../../mod.ts";
import {
  type Flow,
  type Kv,
  type KvListOptions,
  type KvStep,
  type RunOptions,
  type RunStatus,
  Workflow,
  workflows,
} from "../../../os/mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import {
  decode,
  encode,
  type JournalEntry,
  type JournalStartEntry,
} from "../../../os/workflow/replay/journal_entries.ts";
import { decodeRunRecord, encodeRunRecord, type RunRecord } from "../../../os/workflow/store/run_record.ts";
import type { WorkflowScheduler } from "../../../os/workflow/workflow.ts";
import { definePlugin, type PluginContext } from "../../../plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { AuthWorld } from "./auth_world.ts";
import {
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  writePositionOf,
} from "../../../os/store/internal/written_since.ts";

export const MINUTE = 60_000;
export const DAY = 86_400_000;

type Method = (input: void, flow: Flow) => void;
type Operation = { name: string; key: string; steps?: readonly KvStep[]; range?: KvListOptions };
type ShopOptions = { pack?: { method: Method; options?: object } };
type Run = { status(): Promise<RunStatus> };

/** Returns the service `shop` with the workflow `order`. With the option `pack`, a method and its options, it has a second. */
export function shopWith(method: Method, { pack, ...options }: ShopOptions = {}, serviceOptions = {}) {
  @Service("shop", serviceOptions)
  class Shop {
    @Workflow(options)
    order(input: void, flow: Flow) {
      return method(input, flow);
    }
  }
  if (pack === undefined) return Shop;
  const { method: packMethod, options: packOptions } = pack;

  @Service("shop", serviceOptions)
  class PackingShop extends Shop {
    @Workflow(packOptions)
    pack(input: void, flow: Flow) {
      return packMethod(input, flow);
    }
  }
  return PackingShop;
}

/** Rejects as a store that cannot be reached. */
export function away() {
  return Promise.reject(new MuonError("unavailable", "The store is away"));
}

/** Work that never ends, and ignores its signal. */
export function never() {
  return new Promise(() => {});
}

/** @throws {Error} If a commit of a workflow has no condition, or writes a head or a gate whatever its revision is. */
export function checkConditions(steps: readonly KvStep[]): void {
  const unconditional = steps.filter(({ key, revision }) =>
    key.startsWith("muon.flow/") && revision === undefined
  );
  if (
    unconditional.length === steps.length ||
    unconditional.some(({ key }) => /^muon.flow\/(run|gate)\//.test(key))
  ) {
    throw new Error(`A commit may undo the work of another node: ${steps.map(({ key }) => key)}`);
  }
}

/** See the module. */
export class WorkflowWorld extends AuthWorld {
  readonly memory: KvMemory = new KvMemory(this);
  /** Changes when the store forgets what was written. */
  origin = "first";
  readonly #polls;
  readonly #knowsWrites;

  /**
   * @param options `polls`: the nodes ask the store each second, as they do in real time. `knowsWrites`: the store tells
   * what was written, so that the nodes keep the index of runs.
   */
  constructor({ polls = false, knowsWrites = false } = {}) {
    super();
    this.#knowsWrites = knowsWrites;
    this.#polls = polls;
  }

  /**
   * Starts a node of {@link shopWith}. Its `run` is a client that calls only this node. `operations` lists its uses of the
   * store, and its `around` may change each: `(perform, { name, key, steps }) => perform()`.
   */
  async node(method: Method, options = {}, { can = {}, service: serviceOptions = {}, ...process } = {}) {
    const node = {
      operations: [] as Operation[],
      around: <T>(perform: () => Promise<T>, _: Operation) => perform(),
    };
    const through = async <T>(operation: Operation, perform: () => Promise<T>) => {
      if (!operation.key.startsWith("muon.flow/")) return await perform();
      node.operations.push(operation);
      return await node.around(perform, operation);
    };
    const create = ({ system }: PluginContext): Kv => {
      const kv = new MemoryKv(system, this.memory);
      return {
        name: this.#polls ? "played" : "memory",
        can: { ...kv.can, steps: 100, ...can },
        get: (key) => through({ name: "get", key }, () => kv.get(key)),
        commit(steps) {
          // What the smallest of the real stores allows.
          const isTooLarge = steps.length > 100 || steps.some(({ value }) => (value?.length ?? 0) > 900_000);
          if (isTooLarge || new Set(steps.map(({ key }) => key)).size < steps.length) {
            throw new Error("Invalid commit");
          }
          checkConditions(steps);
          return through({ name: "commit", key: steps[0]!.key, steps }, () => kv.commit(steps));
        },
        async *list(key, range) {
          yield* await through({ name: "list", key, range }, () => Array.fromAsync(kv.list(key, range)));
        },
        watch: (prefix, how) => kv.watch(prefix, how),
        ...this.#knowsWrites &&
          { writtenSince: (query: RecentWritesQuery) => Promise.resolve(this.#written(query)) },
        [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
      };
    };
    const Shop = shopWith(method, options, serviceOptions);
    const service = await this.serve((one) => one.handle(Shop), {
      plugins: [definePlugin({ kind: "kv", name: "played", create })],
      settings: { kv: "played:" },
      ...process,
    });
    const stop = () => this.until(service.stop());
    this.own({ [Symbol.asyncDispose]: stop });
    const mesh = await this.mesh();
    const here: Filter = { name: "here", keep: (candidate) => candidate.node.address === service.address };
    const client = workflows<InstanceType<typeof Shop>>(mesh, "shop", { filters: [here] });
    const operate = async (action: "delete" | "retry", id: string, workflow = "order") => {
      const job = definitionOf(Shop).jobs!.find(({ member }) => member === workflow)!;
      const { operations } = await (service.use(job.scheduler) as WorkflowScheduler).engineOf("shop");
      await operations[action]({ id }, { service: "shop", remaining: () => Infinity });
    };
    await this.clock.advance(0);
    return Object.assign(node, {
      Shop,
      service,
      mesh,
      stop,
      client,
      run: (id = "1", how?: RunOptions) => client.order(id, how),
      /** Deletes a run, as an operator does. */
      remove: (id: string, workflow?: string) => operate("delete", id, workflow),
      /** Retries a run on this node. The client's `retry` may choose any node. */
      retry: (id: string) => operate("retry", id),
      /** For the other nodes, this is a crash: nothing reaches the store any more. */
      cut: () => void (node.around = away),
    });
  }

  #written({ prefix, since, limit }: RecentWritesQuery): RecentWrites {
    const from = Number(momentOfPosition(since, this.origin));
    const all = this.memory.list(prefix);
    const entries = all.filter(({ revision }) => revision > from);
    return {
      entries: Number.isNaN(from) || entries.length > limit ? undefined : entries,
      position: writePositionOf(
        this.origin,
        all.reduce((last, { revision }) => Math.max(last, revision), from || 0),
      ),
      askAgainIn: 60_000,
    };
  }

  /** Waits in virtual time, as the work of a step does. */
  sleep(ms: number, signal?: AbortSignal) {
    return sleep(this.clock, ms, { signal });
  }

  /** Lets time pass until a promise has settled. */
  async until<T>(promise: Promise<T>) {
    let isSettled = false;
    const settled = Promise.allSettled([promise]).then(() => isSettled = true);
    for (let ms = 0; !isSettled; ms = Math.min(1_000, ms + 10)) await this.clock.advance(ms);
    await settled;
    return promise;
  }

  /** Lets time pass, and returns the status of a run. */
  async status(run: Run, ms = 0) {
    await this.clock.advance(ms);
    return await run.status();
  }

  /** Lets time pass, and returns the state of a run. */
  async state(run: Run, ms = 0) {
    return (await this.status(run, ms)).state;
  }

  /** Returns the stored keys of the workflow, without what all of them have. */
  keys(area = "") {
    return this.memory.list(`muon.flow/${area}`).map(({ key }) =>
      key.replace(/^muon.flow\/(\w+)\/shop\/order/, "$1")
    );
  }

  /** Returns the stored journal entries of a run. */
  journalEntries(id = "1") {
    return this.memory.list(`muon.flow/log/shop/order/${id}/`).flatMap(({ value }) =>
      decode<JournalEntry[]>(value)
    );
  }

  /** Changes fields of the stored record of a run. */
  changeRunRecord(fields: Partial<RunRecord>, id = "1") {
    this.memory.commit([{
      key: `muon.flow/run/shop/order/${id}`,
      value: encodeRunRecord({ ...this.runRecord(id), ...fields }),
    }]);
  }

  /** Rewrites the first journal entry of a run as 0.1.0 has stored it. */
  markAsOld(id = "1") {
    const { key, value } = this.memory.list(`muon.flow/log/shop/order/${id}/`)[0]!;
    const [{ isStrict: _, ...start }] = decode<[JournalStartEntry]>(value);
    this.memory.commit([{ key, value: encode([start]) }]);
  }

  /** Returns the stored record of a run. */
  runRecord(id = "1", workflow = "order") {
    const entry = this.memory.get(`muon.flow/run/shop/${workflow}/${id}`);
    return (entry && decodeRunRecord(entry.value))!;
  }
}
