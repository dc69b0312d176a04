/** After which ends of a stream an `EventSource` connects again. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { simulate } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { commandDoor, publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const aborted = (signal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));
let finish = Promise.withResolvers();

@Service("feed")
class Feed {
  @Method({ input: z.object({ end: z.string() }), output: z.string(), http: "GET /:end" })
  async *items({ end }, ctx: Context) {
    if (end === "refuse") throw new MuonError("unavailable", "closed on Sundays");
    yield "item";
    if (end === "throw") throw new MuonError("unavailable", "closed on Sundays");
    if (end === "never") await aborted(ctx.signal);
    if (end === "stop") await aborted(ctx.stopping);
    if (end === "finish") await finish.promise;
  }
}

const headers = { accept: "text/event-stream" };

/** Returns what an `EventSource` does after a response. */
async function next(response) {
  const text = await response.text();
  if (response.status !== 200 || text.includes("id: end\n")) return "closes";
  assert.match(text, /\nretry: \d+\n/);
  return "reconnects";
}

test("the end of a stream and a handler's own error are final", async () => {
  await using site = await siteDoors([Feed], defineWeb());
  await site.each(async ({ address }) => {
    for (const end of ["return", "throw", "refuse"]) {
      assert.equal(await next(await fetch(`http://${address}/${end}`, { headers })), "closes", end);
    }
  });
});

test("an EventSource reconnects at a stop", async () => {
  finish = Promise.withResolvers();
  await using own = await publicDoor([Feed], { stopTimeout: 600 });
  await using api = await commandDoor("api");
  const open = (end) =>
    Promise.all([own, api].map(({ address }) => fetch(`http://${address}/${end}`, { headers })));
  const [stop, never, finite] = [await open("stop"), await open("never"), await open("finish")];
  const stopped = own.service.stop();
  for (const response of stop) assert.equal(await next(response), "reconnects");
  finish.resolve();
  for (const response of finite) assert.equal(await next(response), "closes", "it is complete");
  for (const response of never) assert.equal(await next(response), "reconnects");
  await stopped;
  assert.equal(
    await next(await fetch(`http://${api.address}/never`, { headers })),
    "reconnects",
    "no node runs",
  );
  assert.equal((await api.send("GET /never")).status, 503);
});

test("an EventSource reconnects when its token expires, and at a crash", async () => {
  await simulate(async (sim) => {
    const mesh = { registry: "file", broker: "memory", log: SILENT };
    const node = sim.spawn("feed", (system) => createService({ ...mesh, system }).handle(Feed).start());
    await node.result;
    const system = await sim.spawn("gateway", (system) => system).result;
    let isValid = true;
    const authorize = () =>
      isValid ? { name: "ada" } : Promise.reject(new MuonError("unauthenticated", "expired"));
    const gateway = await testGateway({
      mesh: await connect({ ...mesh, system }),
      clock: system.clock,
      authorize,
    });
    const open = () => gateway.fetch(new Request("http://localhost/never", { headers }));
    const expiring = await open();
    isValid = false;
    await sleep(system.clock, 5_000);
    assert.equal(await next(expiring), "reconnects");
    assert.equal(await next(await open()), "closes", "the token was not renewed");
    isValid = true;
    const crashing = await open();
    node.crash();
    await sleep(system.clock, 100);
    assert.equal(await next(crashing), "reconnects");
    assert.equal(await next(await open()), "reconnects", "the registry still lists the node");
  });
});
