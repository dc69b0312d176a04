/** A service that stops while somebody still listens to a stream: handlers and routes learn it from `stopping`. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dial } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  Method,
  Service,
  type ServiceOptions,
  SILENT,
} from "../../../mod.ts";
import type { MuonError } from "../../../mod.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { ownSystem } from "../../support/own_adapter.ts";

/** Long enough that a test which waits for it fails. */
const NEVER = 600_000;

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}

@Service("clock")
class Clock {
  @Method({ output: z.string() })
  async *polite(_: void, ctx: Context) {
    yield "tick";
    await aborted(ctx.stopping);
    yield "bye";
  }

  @Method({ output: z.string() })
  async *stubborn() {
    yield "tick";
    await new Promise(() => {});
  }

  @Method({ output: z.string() })
  async wait(_: void, ctx: Context) {
    await aborted(ctx.stopping);
    return "done";
  }
}

const options = { registry: "memory", broker: "memory", log: SILENT } as const;

for (const transport of ["ws", "http", "memory"] as const) {
  describe(`a service that stops, over ${transport}`, () => {
    const over = (more: ServiceOptions) => ({
      ...options,
      ...more,
      ...(transport === "memory" ? { transport } : {}),
    });

    test("waits for a stream and a call whose handlers heed ctx.stopping, and no longer", async () => {
      const service = createService(over({ stopTimeout: NEVER })).handle(Clock);
      await service.start();
      await using mesh = await connect(over({}));
      const call = mesh.call("clock", "Clock.Wait", undefined, { transport, timeout: NEVER });
      const items: unknown[] = [];
      let stopped: Promise<void> | undefined;
      for await (const item of mesh.call("clock", "Clock.Polite", undefined, { transport })) {
        items.push(item);
        stopped ??= service.stop();
      }
      assert.deepEqual(items, ["tick", "bye"]);
      assert.equal(await call, "done");
      await stopped;
    });

    test("ends a stream that does not heed it when its time is over, and says why", async () => {
      const service = createService(over({ stopTimeout: 50 })).handle(Clock);
      await service.start();
      await using mesh = await connect(over({}));
      let stopped: Promise<void> | undefined;
      const read = async () => {
        for await (const _ of mesh.call("clock", "Clock.Stubborn", undefined, { transport })) {
          stopped ??= service.stop();
        }
      };
      await assert.rejects(read(), (error: MuonError) => {
        assert.equal(error.status, "unavailable");
        assert.match(error.detail, /the service stopped before the stream had ended/);
        return true;
      });
      await stopped;
    });
  });
}

test("a route that sends events to an open browser tab ends with c.env.stopping", async () => {
  const service = createService({ ...options, name: "pages", stopTimeout: NEVER }).app((app) =>
    app.get("/events", (c) => {
      const body = new ReadableStream<Uint8Array>({
        async start(controller) {
          controller.enqueue(new TextEncoder().encode("data: tick\n\n"));
          await aborted(c.env.stopping);
          controller.close();
        },
      });
      return new Response(body, { headers: { "content-type": "text/event-stream" } });
    })
  );
  await service.start();
  const response = await fetch(`http://${service.address}/events`);
  const reader = response.body!.getReader();
  await reader.read();
  const stopped = service.stop();
  assert.equal((await reader.read()).done, true);
  await stopped;
});

test("an event's handler learns from ctx.stopping that its service stops", async () => {
  const handled = Promise.withResolvers<string>();
  const began = Promise.withResolvers<void>();
  const service = createService({ ...options, name: "ledger", stopTimeout: NEVER })
    .subscribe("booked", async (_: unknown, ctx: Context) => {
      began.resolve();
      await aborted(ctx.stopping);
      handled.resolve("handled");
    }, { everyNode: true });
  await service.start();
  await service.publish("booked", {});
  await began.promise;
  await service.stop();
  assert.equal(await handled.promise, "handled");
});

test("a stop answers each request that is on its way over HTTP", async () => {
  const service = createService({ name: "pages", registry: "memory", broker: "memory", log: SILENT });
  await service.app((app) => app.get("/", (c) => c.text("well"))).start();
  const [hostname, port] = service.address!.split(":");
  const sockets = await Promise.all(Array.from({ length: 50 }, async () => {
    const socket = dial(Number(port), hostname);
    await once(socket, "connect");
    return socket;
  }));
  const answers = sockets.map(async (socket) => {
    socket.write("GET / HTTP/1.1\r\nhost: muon\r\n\r\n");
    const [answer] = await Promise.race(
      [once(socket, "data"), once(socket, "close")].map((one) => one.catch(() => [])),
    );
    return /^HTTP\/1.1 (200|503) /.test(String(answer));
  });
  await service.stop();
  assert.deepEqual((await Promise.all(answers)).filter((answered) => !answered), []);
});

describe("a handler's call to its own process succeeds if the stop begins", () => {
  @Service("stock")
  class Stock {
    @Method()
    count() {
      return 3;
    }
  }

  @Service("shop")
  class Shop {
    @Method()
    buy(_, ctx) {
      return this.handle(ctx);
    }
  }

  /** Begins the stop. Resolves when the node has left the registry and has told its callers to go. */
  async function stopDuring(service, ctx) {
    void service.stop();
    await aborted(ctx.stopping);
    await sleep(50);
  }

  async function buy(handle, more) {
    const shop = new Shop();
    const service = createService({ ...options, ...more }).handle(Stock).handle(shop);
    shop.handle = (ctx) => handle(ctx, () => stopDuring(service, ctx));
    await service.start();
    try {
      return await service.call("shop", "Shop.Buy");
    } finally {
      await service.stop();
    }
  }

  test("after the call has picked its connection", async () => {
    const count = await buy((ctx, stop) =>
      ctx.call("stock", "Stock.Count", undefined, { credentials: () => stop().then(() => ({})) })
    );
    assert.equal(count, 3);
  });

  test("while the call waits for the registry", async () => {
    const memory = createMemoryRegistry({ system: await ownSystem() });
    const gone = Promise.withResolvers();
    async function* watch(how) {
      if (how?.service === "stock") await gone.promise;
      yield* memory.watch(how);
    }
    const registry = new Proxy(memory, {
      get: (_, key) => key === "watch" ? watch : memory[key]?.bind?.(memory) ?? memory[key],
    });
    const count = await buy((ctx, stop) => {
      const counted = ctx.call("stock", "Stock.Count");
      void stop().then(gone.resolve);
      return counted;
    }, { registry });
    assert.equal(count, 3);
  });

  test("and the own node is full, while another node has room", async () => {
    await using other = createService(options).handle(Stock);
    await other.start();
    const count = await buy((ctx, stop) => stop().then(() => ctx.call("stock", "Stock.Count")), {
      maxConcurrentCalls: 1,
    });
    assert.equal(count, 3);
  });
});
