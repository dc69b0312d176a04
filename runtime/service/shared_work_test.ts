/** What a node learns from nodes of a release without `Debug.Work`, and from nodes that are silent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { MuonError } from "../model/errors.ts";
import { jobWork, queueWork, type SharedWork, takenByOthers } from "./shared_work.ts";

const QUEUE = queueWork(
  { service: "s", topic: "orders", queue: "q" },
  { broker: { name: "redis" } } as never,
);
const subscriptions = [{ topic: "orders", queue: "q" }];

/** Returns a node of 7c65f33. */
function released(description: object, { broker = "redis", failing = {} } = {}) {
  const responses: Record<string, unknown> = { "Debug.Ready": { failing }, "Debug.Describe": description };
  return { node: { metadata: { broker } }, responses };
}

async function isTaken(work: SharedWork, ...peers: ReturnType<typeof released>[]): Promise<boolean> {
  const askNode = ({ responses }: typeof peers[number], endpoint: string): unknown =>
    responses[endpoint] ?? Promise.reject(new MuonError("unimplemented", "no such endpoint"));
  const components = {
    selector: { ready() {}, candidates: () => peers },
    system: { clock: new VirtualClock() },
  };
  return (await takenByOthers([work], { mesh: { askNode }, components } as never)).has(work);
}

test("a node of a release takes a queue if it is ready, and has that queue at the same kind of broker", async () => {
  assert.equal(await isTaken(QUEUE, released({ subscriptions })), true);
  assert.equal(await isTaken(QUEUE, released({ subscriptions }, { failing: { database: "away" } })), false);
  assert.equal(await isTaken(QUEUE, released({ subscriptions }, { broker: "kafka" })), false);
  const others = [{ topic: "orders" }, { topic: "users", queue: "q" }];
  assert.equal(await isTaken(QUEUE, released({ subscriptions: others })), false);
});

test("a node of a release takes a job only if it has as many jobs with that schedule", async () => {
  const jobs = ["remind", "report"].map((member) => ({ member, scheduler: { name: "daily" } }));
  const job = jobWork({ name: "s", jobs } as never, jobs[1] as never);
  assert.equal(await isTaken(job, released({ uses: ["daily", "daily"] })), true);
  assert.equal(await isTaken(job, released({ uses: ["daily", "hourly"] })), false);
});

test("a silent node does not delay the result once another node takes the work", async () => {
  assert.equal(await isTaken(QUEUE, released(new Promise(() => {})), released({ subscriptions })), true);
});
