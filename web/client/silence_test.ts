/** Nothing in the browser's client waits for ever. Its intervals and the gateway run on a virtual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Method, Service } from "../../mod.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { createClient } from "./mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { defineWeb, typedCalls } from "../site/mod.ts";

const never = () => new Promise<never>(() => {});

async function start(world: AuthWorld) {
  const { clock } = world;
  const pause = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));
  @Service("lab")
  class Lab {
    @Method()
    quick() {}

    @Method({ timeout: 300_000 })
    slow() {
      return pause(70_000);
    }

    @Method({ timeout: Infinity })
    endless() {}

    @Method()
    async *quiet() {
      yield 1;
      await pause(70_000);
    }
  }
  await world.serve((service) => service.handle(Lab));
  const gateway = world.own(
    await testGateway({
      mesh: await world.mesh(),
      clock,
      expose: "lab",
      web: defineWeb({ hosts: ["*"], timeout: 5_000, handlers: [typedCalls] }),
    }),
  );
  const { setInterval, clearInterval } = globalThis;
  const checks = new Set<() => void>();
  Object.assign(globalThis, {
    setInterval(check: () => void, ms: number) {
      assert.equal(ms, 15_000);
      checks.add(check);
      return check;
    },
    clearInterval: (check: () => void) => checks.delete(check) || clearInterval(check as never),
  });
  world.own({
    [Symbol.asyncDispose]: () =>
      Promise.resolve(void Object.assign(globalThis, { setInterval, clearInterval })),
  });
  const fetch = (request: Request) => gateway.fetch(request);
  const settle = async () => {
    for (let turn = 0; turn < 5; turn++) await nextTurn();
  };
  return {
    fetch,
    lab: (options = {}) => createClient<Lab>("lab", { url: "http://localhost", fetch, ...options }),
    /** Lets time pass until a call ends, and says how and when it did. */
    async endOf(call: Promise<unknown>, { serversToo = false } = {}): Promise<string> {
      let status: string | undefined;
      call.then(() => status = "ok", (error) => status = error.status);
      for (let seconds = 0; seconds < 4_000; seconds += 15) {
        await settle();
        if (status !== undefined) {
          assert.equal(checks.size, 0);
          return `${status} after ${seconds} s`;
        }
        if (serversToo) await clock.advance(15_000);
        for (const check of [...checks]) check();
      }
      return "still waits";
    },
  };
}

test("a call, a body and a stream fail on a silent connection", async () => {
  await using world = new AuthWorld();
  const { lab, endOf } = await start(world);
  assert.equal(await endOf(lab({ fetch: never }).slow()), "unavailable after 60 s");
  for (const [type, text] of [["application/json", "[1,"], ["text/event-stream", "data: 1\n\n"]]) {
    const body = new ReadableStream({
      start: (controller) => controller.enqueue(new TextEncoder().encode(text)),
    });
    const fetch = () => Promise.resolve(new Response(body, { headers: { "content-type": type } }));
    assert.equal(await endOf(Array.fromAsync(lab({ fetch }).quiet())), "unavailable after 60 s");
  }
});

test("a call takes as long as its method allows, and heartbeats keep a stream open", async () => {
  await using world = new AuthWorld();
  const { lab, endOf } = await start(world);
  const calls = [lab().slow(), lab({ timeout: 295_000 }).slow(), Array.fromAsync(lab().quiet())];
  assert.equal(await endOf(Promise.all(calls), { serversToo: true }), "ok after 75 s");
});

test("a lost call fails although new connections reach the gateway", async () => {
  await using world = new AuthWorld();
  const { lab, endOf, fetch } = await start(world);
  const losing = (respond: typeof fetch) =>
    lab({ fetch: (request: Request) => request.method === "POST" ? never() : respond(request) });
  assert.equal(await endOf(losing(fetch).quick()), "unavailable after 60 s");
  assert.equal(await endOf(losing(fetch).slow()), "unavailable after 360 s");
  const notFound = () => Promise.resolve(new Response("<h1>", { status: 404 }));
  assert.equal(await endOf(losing(notFound).slow()), "unavailable after 3660 s");
  assert.equal(await endOf(losing(fetch).endless()), "still waits");
});

test("a function for the token that hangs fails its call, but not later calls", async () => {
  await using world = new AuthWorld();
  const { lab, endOf, fetch } = await start(world);
  assert.equal(await endOf(lab({ token: never }).quick()), "deadline_exceeded after 60 s");
  assert.equal(
    await endOf(lab({ token: never }).quick(undefined, { signal: AbortSignal.abort() })),
    "canceled after 0 s",
  );
  const renewals = [never(), "new"];
  const client = lab({
    token: ({ renew }) => renew ? renewals.shift() : undefined,
    fetch: (request: Request) =>
      request.headers.has("authorization")
        ? fetch(request)
        : Promise.resolve(new Response(null, { status: 401 })),
  });
  assert.equal(await endOf(client.quick()), "deadline_exceeded after 60 s");
  assert.equal(await endOf(client.quick()), "ok after 0 s");
});
