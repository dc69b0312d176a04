/** Pausing and watching workflows: on PostgreSQL with node processes and a kill, and from a page. */
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService, type Filter, Service, SILENT } from "../../../mod.ts";
import {
  allow,
  auth,
  type Flow,
  pauseWorkflow,
  reportProgress,
  resumeWorkflow,
  type RunUpdate,
  Workflow,
  type WorkflowMethods,
  workflows,
} from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { createClient } from "../../../web/client/mod.ts";
import { defineWeb, typedCalls } from "../../../web/site/mod.ts";
import type { Videos } from "../../fixtures/releases/video_node.ts";
import { launchChromium } from "../../support/chromium.ts";
import { spawnOn } from "../../support/processes.ts";
import { lastRelease } from "../../support/releases.ts";

const NODE = "tests/fixtures/releases/video_node.ts";
const ENCODE = { service: "videos", workflow: "encode" };
const old = lastRelease();
const folder = mkdtempSync(join(tmpdir(), "muon-steering-"));
after(() => rmSync(folder, { recursive: true, force: true }));

async function startNode(root: string, registry: string, kv: string) {
  const node = spawnOn(currentRuntime(), join(root, NODE), {
    env: { MICRO_REGISTRY: registry, MICRO_BROKER: "memory", MUON_KV: kv },
  });
  await node.ready(/ready \S+\n/);
  const address = /ready (\S+)/.exec(node.stdout)![1];
  const kill = () => node.stop("SIGKILL");
  return {
    here: { name: "here", keep: (candidate) => candidate.node.address === address } satisfies Filter,
    steps: () =>
      Array.from(node.stdout.matchAll(/STEP (\w+ \d+) attempt (\d+) at (\d+)/g), ([, name, attempt, at]) => ({
        name,
        attempt: Number(attempt),
        at: Number(at),
      })),
    kill,
    [Symbol.asyncDispose]: kill,
  };
}

test(
  "on PostgreSQL, a pause and a watch outlast a kill",
  { skip: without("postgres"), timeout: 120_000 },
  async () => {
    await using server = await startServer("postgres");
    const registry = `file://${join(folder, "kill")}`;
    await using first = await startNode(ROOT, registry, server.url);
    await using second = await startNode(ROOT, registry, server.url);
    await using mesh = await connect({ registry, broker: "memory", log: SILENT });
    const through = ({ here }) => workflows<Videos>(mesh, "videos", { filters: [here] }).encode;
    await through(first)("a").start(25);
    await through(second)("b").start(25);

    // The stream begins on the node that is killed, which also executes the other run.
    let isKilled = false;
    const firstWhileAlive: Filter = {
      name: "first",
      keep: (candidate) => isKilled || first.here.keep(candidate),
    };
    const updates: RunUpdate[] = [];
    const watching = (async () => {
      const run = workflows<Videos>(mesh, "videos", { filters: [firstWhileAlive] }).encode("b");
      for await (const update of run.watch()) updates.push(update);
    })();
    await until(() => updates.some(({ progress }) => progress));
    await pauseWorkflow(mesh, ENCODE);
    const pausedAt = Date.now();
    await until(() => updates.at(-1)!.queued);
    await until(async () => {
      for await (const { queued } of through(second)("a").watch()) return queued;
    });
    isKilled = true;
    await first.kill();
    await using third = await startNode(ROOT, registry, server.url);
    await until(() => through(third)("c").start(1).then(() => true, () => false), { what: "the third node" });
    await until(() => Date.now() > pausedAt + 5_000, { what: "time for the nodes to disobey" });
    const steps = () => [first, second, third].flatMap((node) => node.steps());
    assert.deepEqual(steps().filter(({ at }) => at > pausedAt + 2_000), []);

    await resumeWorkflow(mesh, ENCODE);
    await watching;
    assert.deepEqual({ ...updates.at(-1), ended: 0 }, { state: "done", progress: 25, output: 25, ended: 0 });
    assert.deepEqual([await through(third)("a").result(), await through(third)("c").result()], [25, 1]);
    await until(() => steps().length >= 51);
    assert.deepEqual([steps().length, new Set(steps().map(({ name }) => name)).size], [51, 51]);
    assert.ok(steps().every(({ attempt }) => attempt === 1));
  },
);

test(`a node of ${old.commit} stores a pause, and obeys one that was stored while it was down`, {
  skip: old.skip,
}, async () => {
  const [registry, kv] = [`file://${join(folder, "old")}`, `sqlite://${join(folder, "old.db")}`];
  cpSync(join(ROOT, NODE), join(old.folder, NODE));
  await using mesh = await connect({ registry, broker: "memory", settings: { kv }, log: SILENT });
  const run = workflows<Videos>(mesh, "videos").encode("a");
  {
    await using released = await startNode(old.folder, registry, kv);
    await pauseWorkflow(mesh, ENCODE);
    await run.start(1);
    await resumeWorkflow(mesh, ENCODE);
    assert.equal(await run.result(), 1);
    await released.kill();
  }
  await pauseWorkflow(mesh, ENCODE);
  await using released = await startNode(old.folder, registry, kv);
  const next = workflows<Videos>(mesh, "videos", { filters: [released.here] }).encode("b");
  await until(() => next.start(2).then(() => true), { despiteErrors: true });
  await until(async () => {
    for await (const { queued } of next.watch()) return queued;
  });
  await resumeWorkflow(mesh, ENCODE);
  assert.equal(await next.result(), 2);
});

test(
  "a page watches only its own run, after a reload and a deployment",
  { skip: without("chromium") },
  async () => {
    @Service("media")
    class Media {
      @Workflow({
        input: z.string(),
        signals: { go: z.void() },
        perAccount: true,
        interceptors: [allow("*")],
        http: { start: "PUT /videos/:id", send: "POST /videos/:id/:signal", watch: "GET /videos/:id" },
      })
      async transcode(title: string, flow: Flow<{ go: z.ZodVoid }>) {
        await flow.step("probe", (ctx) => reportProgress(ctx, { percent: 50 }));
        await flow.wait("go", "go");
        return { title, at: new Date(7) };
      }
    }
    const deploy = async (publicAddress: string) => {
      const settings = { kv: `sqlite://${join(folder, "media.db")}` };
      const web = defineWeb({ handlers: [typedCalls] });
      const service = createService({
        registry: "memory",
        broker: "memory",
        settings,
        web,
        publicAddress,
        log: SILENT,
      });
      await service.handle(Media).start();
      return service;
    };
    await using before = await deploy("127.0.0.1:0");
    const address = before.publicAddress!;
    const url = `http://${address}`;
    const [ada, bob] = await Promise.all(
      ["ada", "bob"].map((id) => before.use(auth).issue({ id })),
    );
    type Api = Media & WorkflowMethods<Media, "transcode", { percent: number }>;
    const clientOf = (token?: string) => createClient<Api>("media", { url, token, routes: true });
    await clientOf(ada).transcodeStart({ id: "1", input: "Cats" });
    await assert.rejects(Array.fromAsync(clientOf().transcodeWatch({ id: "1" })), {
      status: "unauthenticated",
    });
    await assert.rejects(Array.fromAsync(clientOf(bob).transcodeWatch({ id: "1" })), { status: "not_found" });

    await using browser = new AsyncDisposableStack();
    const page = await browser.adopt(await launchChromium(), (one) => one.close()).newPage();
    for (const _load of ["first", "reload"]) {
      await page.goto(`${url}/healthz`);
      await page.evaluate(`{
      globalThis.seen = [];
      const events = new EventSource("/videos/1?access_token=${ada}");
      events.onmessage = ({ data }) => seen.push(JSON.parse(data));
      events.addEventListener("end", () => (events.close(), seen.push("end")));
    }`);
      await page.waitForFunction("seen.at(-1)?.progress?.percent === 50");
    }
    const typed = clientOf(ada).transcodeWatch({ id: "1" })[Symbol.asyncIterator]();
    assert.equal((await typed.next()).value?.progress?.percent, 50);
    await before.stop();
    await using _after = await deploy(address);
    await clientOf(ada).transcodeSend({ id: "1", signal: "go" });
    const rest = await Array.fromAsync({ [Symbol.asyncIterator]: () => typed });
    assert.deepEqual(rest.at(-1)!.output, { title: "Cats", at: new Date(7) });
    await page.waitForFunction(`seen.at(-1) === "end" && seen.at(-2).output.title === "Cats"`);
  },
);
