/**
 * A workflow with everything that a fault could disturb, its callers, and the check of what its steps have done. It runs in
 * the simulator, and on real stores.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { type Mesh, MuonError, Service } from "../../../mod.ts";
import { type Flow, type RunStatus, Workflow, workflows } from "../../../os/mod.ts";
import { type Clock, sleep, type System } from "../../../plugin.ts";

/** An attempt of a step or undo. `seen`: what the method had seen when it reached the step. */
export type Note = Readonly<Record<"id" | "name" | "key" | "seen", string>>;
/** The time and the random numbers of a process. */
export type Machine = Pick<System, "clock" | "random">;
type Orders = InstanceType<ReturnType<typeof ordersWith>>;
type End = RunStatus & { readonly output?: string };

const signals = { part: z.number() };
const retry = { attempts: 50, backoff: 20, maxBackoff: 200 };

/** Returns the service. Each attempt of a step has a random output, so a second record of a step would show. */
export function ordersWith(
  { clock, random }: Machine,
  { note, lease, keys }: { note(attempt: Note): void; lease: number; keys: number },
) {
  @Service("orders")
  class Orders {
    @Workflow({
      input: z.number(),
      output: z.string(),
      signals,
      lease,
      limit: { by: (n) => `${n % keys}`, runs: 2 },
    })
    async fulfil(n: number, flow: Flow<typeof signals>) {
      const { id } = flow;
      const seen: string[] = [];
      const step = async (name: string, work = (_attempt: number) => {}) => {
        const before = seen.join();
        const output = await flow.step(name, async (_, { key, attempt }) => {
          note({ id, name, key, seen: before });
          await sleep(clock, 20 * random.next());
          work(attempt);
          return Math.floor(1e6 * random.next());
        }, { retry, undo: (_ctx, _output, { key }) => note({ id, name: `undo ${name}`, key, seen: "" }) });
        seen.push(`${name}=${output}`);
        return name;
      };
      const chains = [step("a").then(() => step("a2")), step("b").then(() => step("b2"))];
      seen.push(`winner=${await Promise.race(chains)}`);
      await Promise.all(chains);
      await step("flaky", (attempt) => assert.ok(attempt > 1 || n % 3 !== 0));
      for (const name of ["first", "second"]) seen.push(`${name}=${(await flow.wait(name, "part")).data}`);
      await flow.sleep("pause", 50);
      await step("last");
      if (expectedState(n) === "failed") throw new MuonError("not_found", "lost");
      return seen.join();
    }
  }
  return Orders;
}

function expectedState(n: number) {
  return n % 7 === 0 ? "canceled" : n % 5 === 0 ? "failed" : "done";
}

/** Repeats a call until a node has taken it and responded. */
export async function insisting<T>(clock: Clock, call: () => Promise<T>) {
  for (let tries = 1;; tries++) {
    try {
      return await call();
    } catch (error) {
      const { id, status } = MuonError.from(error);
      const isOverloaded = id === "muon.server" && status === "resource_exhausted";
      if (tries === 500 || !(isOverloaded || ["unavailable", "deadline_exceeded"].includes(status))) {
        throw error;
      }
      await sleep(clock, 250);
    }
  }
}

/** Starts the run with a number, and sends its signals or cancels it. It repeats calls, as a careless caller does. */
export async function drive(mesh: Mesh, { clock, random }: Machine, n: number) {
  const run = workflows<Orders>(mesh, "orders").fulfil(`${n}`);
  const send = (part: number) => () => run.send("part", part, { idempotencyKey: `part ${part}` });
  const last = expectedState(n) === "canceled" ? () => run.cancel() : send(2);
  for (const call of [() => run.start(n), send(1), n % 2 ? send(1) : () => run.start(n), last]) {
    await insisting(clock, call);
    await sleep(clock, 60 * random.next());
  }
}

/** Waits for the end of a run, and returns its status and output. */
export async function endOf(mesh: Mesh, { clock }: Machine, n: number): Promise<End> {
  const run = workflows<Orders>(mesh, "orders").fulfil(`${n}`);
  for (let seconds = 0;; seconds++) {
    const status = await insisting(clock, () => run.status());
    if (status.state === "done") return { ...status, output: await insisting(clock, () => run.result()) };
    if (status.ended !== undefined) return status;
    assert.ok(seconds < 300 && status.state !== "blocked", `The run is stuck: ${JSON.stringify(status)}`);
    await sleep(clock, 1_000);
  }
}

/** Checks the end of a run against the notes of its attempts. Returns how many attempts were repeated. */
export function checkRun({ id, state, output, unread }: End, notes: readonly Note[] = []) {
  const about = JSON.stringify({ id, state, output, notes });
  assert.equal(state, expectedState(Number(id)), about);
  const byName = Map.groupBy(notes, ({ name }) => name);
  for (const [first, ...repeats] of byName.values()) {
    for (const repeat of repeats) assert.deepEqual(repeat, first, about);
  }
  // Every node has seen a beginning of the same history.
  const history = output ??
    notes.reduce((longest, { seen }) => seen.length > longest.length ? seen : longest, "");
  for (const { seen } of notes) assert.ok(history.startsWith(seen), about);
  const steps = [...byName.keys()].filter((name) => !name.startsWith("undo "));
  if (state !== "canceled") {
    assert.deepEqual([steps.length, unread, history.includes("first=1,second=2")], [6, [], true], about);
  }
  for (const name of steps) assert.equal(byName.has(`undo ${name}`), state !== "done", about);
  return notes.length - byName.size - Number(Number(id) % 3 === 0 && (byName.get("flaky")?.length ?? 0) > 1);
}
