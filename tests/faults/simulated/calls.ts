/**
 * Worlds for calls: servers that crash, hang, are cut off and are replaced.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { connect, type Context, createService, Method, MuonError, Service } from "../../../mod.ts";
import { sleep, type System } from "../../../plugin.ts";
import type { Simulation } from "../../../testing.ts";
import { causeFaults, type Fault, spread } from "./faults.ts";

/** How late a deadline may fire, in ms: deadlines share timers. */
const SLACK = 20;

@Service("ledger")
class Ledger {
  readonly #system: System;
  readonly #booked: number[];

  constructor(system: System, booked: number[]) {
    this.#system = system;
    this.#booked = booked;
  }

  @Method({ input: z.number(), output: z.number() })
  book(id: number, ctx: Context) {
    this.#booked.push(id);
    return this.read(id, ctx);
  }

  @Method({ input: z.number(), output: z.number(), idempotent: true })
  async read(id: number, { signal }: Context) {
    await sleep(this.#system.clock, 300 * this.#system.random.next() * (id % 2), { signal });
    return id;
  }

  @Method({ input: z.number(), output: z.number() })
  async *list(id: number, ctx: Context) {
    for (let item = id; item < id + 4; item++) yield await this.read(item, ctx);
  }
}

async function start(sim: Simulation) {
  const booked: number[] = [];
  const servers = ["a", "b", "c"].map((name) =>
    sim.spawn(name, async (system) => {
      const service = createService({ system }).handle(new Ledger(system, booked));
      await service.start();
      return service;
    })
  );
  await Promise.all(servers.map(({ result }) => result));
  const transport = ["mucp", "ws", "http", "ws"][sim.seed % 4]!;
  const selector = sim.pick(["random", "roundrobin", "leastconn", "p2c"]);
  sim.note(`${transport}, ${selector}`);
  const mesh = await sim.spawn("client", (system) => connect({ system, transport, selector })).result;
  const ledger = mesh.client<Ledger>("ledger");
  const refused: number[] = [];
  /** Makes a random call and checks its result and its deadline. Returns its error. */
  const call = async (id: number, timeout: number): Promise<MuonError | undefined> => {
    const method = sim.pick(["book", "book", "read", transport === "mucp" ? "read" : "list"] as const);
    const began = sim.elapsed;
    try {
      if (method === "list") {
        const items = [];
        for await (const item of ledger.list(id, { timeout })) items.push(item);
        assert.deepEqual(items, [id, id + 1, id + 2, id + 3]);
      } else assert.equal(await ledger[method](id, { timeout }), id);
      assert.ok(method !== "book" || booked.includes(id), `call ${id} succeeded without running`);
      sim.note(`${method} ${id}: ok`);
      return undefined;
    } catch (error) {
      if (!(error instanceof MuonError)) throw error;
      sim.note(`${method} ${id}: ${error.status}`);
      assert.match(error.status, /^(unavailable|deadline_exceeded|not_found)$/, error.message);
      if (error.notProcessed) refused.push(id);
      return error;
    } finally {
      const took = sim.elapsed - began;
      assert.ok(method === "list" || took <= timeout + SLACK, `call ${id} took ${took} of ${timeout} ms`);
    }
  };
  const checkLedger = () => {
    assert.deepEqual(booked.filter((id, at) => booked.indexOf(id) !== at), [], "calls ran twice");
    assert.deepEqual(
      refused.filter((id) => booked.includes(id)),
      [],
      "calls ran, but failed as not processed",
    );
  };
  return { servers, transport, call, checkLedger };
}

/** Under any fault, a call that is not idempotent runs at most once, and deadlines hold. Afterwards, calls work again. */
export async function calls(sim: Simulation): Promise<void> {
  const { servers, transport, call, checkLedger } = await start(sim);
  // Over HTTP, only TCP's keepalive ends a stream on a forgotten connection, and that is not simulated.
  const faults: Fault[] = ["crash", "block", "partition", ...transport === "http" ? [] : ["forget" as const]];
  sim.setNetwork({ latency: [0.1, sim.pick([1, 40])], loss: sim.pick([0, 0.03]) });
  const duration = sim.pick([2_000, 10_000, 40_000]);
  await Promise.all([
    causeFaults(sim, { victims: servers, faults, duration }),
    spread(sim, { count: 50, duration }, async (id) => void await call(id, sim.pick([100, 1_000, 5_000]))),
  ]);
  sim.setNetwork({ loss: 0 });
  await sim.sleep(3 * duration);
  await spread(sim, { count: 10, duration: 500 }, async (id) => assert.ifError(await call(100 + id, 5_000)));
  checkLedger();
}

/** All servers stop gracefully and start again, one after the other. No call fails. */
export async function drain(sim: Simulation): Promise<void> {
  const { servers, call, checkLedger } = await start(sim);
  sim.setNetwork({ latency: [0.1, sim.pick([1, 10, 40])] });
  for (const [round, server] of servers.entries()) {
    await Promise.all([
      spread(
        sim,
        { count: 20, duration: 300 },
        async (id) => assert.ifError(await call(100 * round + id, 5_000)),
      ),
      sim.sleep(sim.between(0, 200)).then(async () => {
        sim.note(`stop ${server.name}`);
        await (await server.result).stop();
        server.restart();
        await server.result;
      }),
    ]);
  }
  checkLedger();
}
