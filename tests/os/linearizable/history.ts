/**
 * Records what concurrent clients of a store see while its servers are killed and frozen, and has
 * {@link https://github.com/anishathalye/porcupine | Porcupine} check that some order of their operations explains it.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { isUnavailable, type Kv, type KvStep } from "../../../os/store/kv.ts";
import { below, type Random, seeded } from "../../../runtime/base/system/random.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import type { Server } from "../../../tools/servers/server.ts";
import { buildGo } from "../../interop/go.ts";

/** The keys of a group. Its history is checked alone, so it must stay short. */
const [LOCK, A, B] = [0, 1, 2];
/** Number of operations after which the clients turn to a new group. */
const GROUP = 200;
const TTL = 3_600_000;

/** An operation, as `checker_go/main.go` reads it. Times are in µs. */
export interface Operation {
  /** When it began. */
  readonly call: number;
  /** When it ended. */
  readonly return: number;
  /** The values that it has read, or whose revisions were its conditions. */
  readonly expects: Readonly<Record<number, number>>;
  /** The values that it writes; 0 deletes. */
  readonly writes: Readonly<Record<number, number>>;
  /** What its client has received. */
  readonly outcome: "ok" | "conflict" | "unknown";
}

/** Options of {@link record}. */
export interface Faults {
  /** Chooses the operations, and how long each fault lasts. */
  readonly seed: number;
  /** The servers to kill and to freeze, one at a time. */
  readonly victims: readonly Server[];
  /** Whether the other servers must take over, so that a fault lasts until writes succeed again. */
  readonly survives: boolean;
  /** The shortest fault, in ms. @default {300} */
  readonly least?: number;
  /** Waits until the next fault may come. @default {at once} */
  readonly healthy?: () => Promise<void>;
  /** The faults. @default {both} */
  readonly kinds?: readonly ("kill" | "freeze")[];
}

/** Returns the histories of groups of keys, which two clients of each store have used during the faults. */
export async function record(stores: readonly Kv[], faults: Faults): Promise<Operation[][]> {
  const { seed, victims, survives, healthy, least = 300, kinds = ["kill", "freeze"] } = faults;
  const random = seeded(seed);
  const recording = new Recording(seed);
  const clients = [...stores, ...stores].map((kv, n) => new Client(kv, recording, seeded(seed * 100 + n)));
  const stop = new AbortController();
  const running = Promise.all(clients.map((client) => client.run(stop.signal)));
  const allWrite = () => {
    const before = clients.map(({ written }) => written);
    return Promise.race([running, until(() => clients.every(({ written }, n) => written > before[n]! + 3))]);
  };
  const outage = async () => {
    await sleep(least + below(random, 700));
    if (survives) await allWrite();
  };
  try {
    await allWrite();
    for (const kind of kinds) {
      for (const victim of victims) {
        if (kind === "kill") {
          await victim.kill();
          await outage();
          await victim.restart();
        } else {
          using _frozen = victim.freeze();
          await outage();
        }
        await healthy?.();
        await allWrite();
      }
    }
  } finally {
    stop.abort();
    await running;
  }
  // An acknowledged write may also be lost after its group was left.
  for (const group of recording.groups.keys()) {
    await Promise.all(
      [LOCK, A, B].map((key) => until(() => clients[0]!.read(group, key), { despiteErrors: true })),
    );
  }
  return recording.groups;
}

/** Returns the histories that are not linearizable, or for which Porcupine cannot decide that. */
export function rejected(histories: readonly Operation[][]): { verdict: string; history: Operation[] }[] {
  const input = JSON.stringify(histories);
  const verdicts: string[] = JSON.parse(
    execFileSync(buildGo("tests/os/linearizable/checker_go"), { input, encoding: "utf8" }),
  );
  return verdicts.flatMap((verdict, n) => verdict === "Ok" ? [] : [{ verdict, history: histories[n]! }]);
}

class Recording {
  readonly groups: Operation[][] = [[]];
  readonly seed: number;
  values = 0;

  constructor(seed: number) {
    this.seed = seed;
  }

  /** The group for the next operations. Each unknown outcome doubles the orders that Porcupine may have to try. */
  get current(): number {
    const last = this.groups.at(-1)!;
    if (last.length >= GROUP || last.filter(({ outcome }) => outcome === "unknown").length >= 6) {
      this.groups.push([]);
    }
    return this.groups.length - 1;
  }
}

interface Seen {
  readonly value: number;
  readonly revision: number;
}

class Client {
  /** Number of its commits that have succeeded. */
  written = 0;
  readonly #kv: Kv;
  readonly #recording: Recording;
  readonly #random: Random;

  constructor(kv: Kv, recording: Recording, random: Random) {
    this.#kv = kv;
    this.#recording = recording;
    this.#random = random;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#act(this.#recording.current).catch((error) =>
        isUnavailable(error) ? sleep(100) : Promise.reject(error)
      );
      await sleep(below(this.#random, 5));
    }
  }

  async read(group: number, key: number): Promise<Seen> {
    const call = now();
    const entry = await this.#kv.get(this.#name(group, key), { signal: AbortSignal.timeout(20_000) });
    const value = entry === undefined ? 0 : Number(text(entry.value));
    this.#recording.groups[group]!.push({
      call,
      return: now(),
      expects: { [key]: value },
      writes: {},
      outcome: "ok",
    });
    return { value, revision: entry?.revision ?? 0 };
  }

  async #act(group: number): Promise<void> {
    const [one, other] = below(this.#random, 2) === 0 ? [A, B] : [B, A];
    const fresh = () => ++this.#recording.values;
    const seen = async (...keys: number[]) =>
      Object.fromEntries(
        await Promise.all(keys.map(async (key) => [key, await this.read(group, key)] as const)),
      );
    const commit = (conditions: Record<number, Seen>, writes: Record<number, number>) =>
      this.#commit(group, { conditions, writes });
    const actions = [
      () => commit({}, { [one]: fresh() }),
      async () => commit(await seen(one), { [one]: fresh() }),
      async () => commit(await seen(one), { [one]: 0 }),
      async () => commit(await seen(one, other), { [one]: fresh(), [other]: fresh() }),
      async () => commit(await seen(one, other), { [one]: fresh() }),
      // A lock is taken over, or is renewed, or fences a write.
      async () => commit(await seen(LOCK), { [LOCK]: fresh() }),
      async () => commit(await seen(LOCK), {}),
      async () => commit(await seen(LOCK), { [one]: fresh() }),
      async () => commit(await seen(LOCK, one), { [one]: fresh(), [other]: 0 }),
    ];
    await actions[below(this.#random, actions.length)]!();
  }

  async #commit(
    group: number,
    { conditions, writes }: {
      readonly conditions: Record<number, Seen>;
      readonly writes: Record<number, number>;
    },
  ): Promise<void> {
    const renews = Object.keys(writes).length === 0;
    const steps = [LOCK, A, B].filter((key) => key in conditions || key in writes).map((key): KvStep => ({
      key: this.#name(group, key),
      ...(key in conditions ? { revision: conditions[key]!.revision } : {}),
      ...(key in writes ? { value: writes[key] === 0 ? null : utf8(String(writes[key])) } : {}),
      ...(key === LOCK && (renews || key in writes) ? { ttl: TTL } : {}),
    }));
    const expects = Object.fromEntries(Object.entries(conditions).map(([key, { value }]) => [key, value]));
    const call = now();
    let outcome: Operation["outcome"] = "unknown";
    try {
      outcome = await this.#kv.commit(steps, { signal: AbortSignal.timeout(20_000) }) === undefined
        ? "conflict"
        : "ok";
      if (outcome === "ok") this.written++;
    } finally {
      if (outcome !== "unknown" || !renews) {
        this.#recording.groups[group]!.push({ call, return: now(), expects, writes, outcome });
      }
    }
  }

  #name(group: number, key: number): string {
    return `history${key}/${this.#recording.seed}.${group}`;
  }
}

function now(): number {
  return Math.round(performance.now() * 1_000);
}
