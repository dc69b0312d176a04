/**
 * Simulated hosts with a node each, and a caller that notes what happens to its calls.
 *
 * @module
 */

import { z } from "zod";
import { connect, type Context, createService, Method, MuonError, Service } from "../../../mod.ts";
import { sleep, type System } from "../../../plugin.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { simulate, type Simulation } from "../../../testing.ts";

const Work = z.object({ id: z.number(), wait: z.number() });
type Work = z.infer<typeof Work>;

/** Answers with the name of its host. `read` is idempotent. */
@Service("shop")
export class Shop {
  readonly #system: System;
  readonly #ran: number[];
  readonly #onRun: (host: string) => void;
  /** Number of its reads and writes that wait. */
  running = 0;

  constructor(system: System, ran: number[], onRun: (host: string) => void = () => {}) {
    this.#system = system;
    this.#ran = ran;
    this.#onRun = onRun;
  }

  @Method({ input: Work, output: z.string() })
  async write({ id, wait }: Work, { signal }: Context) {
    this.#ran.push(id);
    this.#onRun(this.#system.platform.hostname);
    this.running++;
    try {
      if (wait > 0) await sleep(this.#system.clock, wait, { signal });
    } finally {
      this.running--;
    }
    return this.#system.platform.hostname;
  }

  @Method({ input: Work, output: z.string(), idempotent: true })
  read(work: Work, ctx: Context) {
    return this.write(work, ctx);
  }

  @Method({ input: z.number(), output: z.number(), kind: "client" })
  async sum(items: AsyncIterable<number>) {
    return (await Array.fromAsync(items)).reduce((a, b) => a + b, 0);
  }

  @Method({ output: z.number() })
  async *quiet(_: void, { signal }: Context) {
    yield 1;
    await sleep(this.#system.clock, 3_600_000, { signal });
  }
}

/** How a call has ended. `at` is when it was made. */
export interface Made {
  readonly id: number;
  readonly method: "read" | "write";
  readonly at: number;
  readonly took: number;
  readonly by?: string;
  readonly error?: MuonError;
}

/** Runs a world with one seed. */
export async function once(world: (sim: Simulation) => Promise<void>): Promise<void> {
  await simulate(world, { seeds: 1, verify: false });
}

/**
 * Starts a node on each host, and a caller. Their registry is in no process, so partitions do not reach it. Put a host
 * into `registryFaults`, and its requests to the registry fail with that status. Set `onRun`, and each read and write
 * calls it first.
 */
export async function shop(
  sim: Simulation,
  hosts: readonly string[],
  { client = {}, service = {}, env = {} } = {},
) {
  const registry = createMemoryRegistry({ system: { clock: sim.clock } });
  const registryFaults = new Map<string, MuonError["status"]>();
  const ran: number[] = [];
  const shops: Shop[] = [];
  const registryOf = (host: string) =>
    new Proxy(registry, {
      get(target, name) {
        if (name === Symbol.asyncDispose) return async () => {};
        const member = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return (...args: unknown[]) =>
          registryFaults.has(host)
            ? Promise.reject(new MuonError(registryFaults.get(host)!, "the registry fails"))
            : member.apply(target, args);
      },
    });
  const start = (host: string, name = host, options = {}) =>
    sim.spawn(name, async (system) => {
      const address = `${sim.addressOf(host)}:8080`;
      const node = createService({
        system,
        registry: registryOf(host),
        address,
        insecure: true,
        ...service,
        ...options,
      });
      shops.push(new Shop(system, ran, (name) => world.onRun(name)));
      await node.handle(shops.at(-1)!).start();
      return node;
    }, { machine: host, env });
  const nodes = Object.fromEntries(hosts.map((host) => [host, start(host)]));
  await Promise.all(Object.values(nodes).map(({ result }) => result));
  const caller = sim.spawn(
    "caller",
    (system) => connect({ system, registry: registryOf("caller"), selector: "roundrobin", ...client }),
    { machine: "caller", env },
  );
  const mesh = await caller.result;
  const methods = mesh.client<Shop>("shop");
  let made = 0;
  const call = async (method: Made["method"], { wait = 0, ...options } = {}): Promise<Made> => {
    const [id, at] = [made++, sim.elapsed];
    const end = await methods[method]({ id, wait }, options).then((by) => ({ by }), (error) => ({ error }));
    return { id, method, at, took: sim.elapsed - at, ...end };
  };
  /** Makes ten calls a second, half of them idempotent, whether or not they are answered. */
  const load = async (ms: number, options = {}): Promise<Made[]> => {
    const calls = [];
    for (let n = 0; n < ms / 100; n++, await sim.sleep(100)) {
      calls.push(call(n % 2 ? "read" : "write", options));
    }
    return await Promise.all(calls);
  };
  /** Removes a node's record, as an operator does. */
  const remove = async (host: string): Promise<void> => {
    const record = (await registry.getService("shop"))[0]!;
    const nodes = record.nodes.filter(({ address }) => address.startsWith(`${sim.addressOf(host)}:`));
    await registry.deregister({ ...record, nodes });
    await sim.sleep(0);
  };
  const ranTwice = () => ran.filter((id, at) => ran.indexOf(id) !== at);
  const running = () => shops.reduce((sum, one) => sum + one.running, 0);
  const world = {
    nodes,
    caller,
    mesh,
    methods,
    registry,
    registryFaults,
    ran,
    ranTwice,
    running,
    start,
    call,
    load,
    remove,
    onRun: (_host: string): void => {},
  };
  return world;
}

/** The calls that have failed, as `write deadline_exceeded`. */
export function failuresOf(calls: readonly Made[]): string[] {
  return calls.flatMap(({ method, error }) => error === undefined ? [] : [`${method} ${error.status}`]);
}

/** The time from `since` to the first call that a host has answered, in ms. */
export function backAfter(calls: readonly Made[], host: string, since: number): number {
  return Math.min(
    ...calls.filter(({ by }) => by === host).map(({ at, took }) => at + took - since).filter((ms) => ms > 0),
  );
}
