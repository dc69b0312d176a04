/** The browser's client repeats only a call that has not run, or whose method is idempotent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Context,
  createService,
  type Interceptor,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../mod.ts";
import { allow, allowPublic, auth, cached, once } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { createClient } from "./mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const ownGuard: Interceptor = (next) => (call) => {
  if (call.metadata.get("authorization") === "Bearer old") throw new MuonError("unauthenticated", "expired");
  return next(call);
};
const copying: Interceptor = (next) => (call) => next({ ...call, context: call.context });
const refusingAfterwards: Interceptor = (next) => async (call) => {
  await next(call);
  throw new MuonError("unauthenticated", "expired", { notProcessed: true });
};
let runs = 0;

@Service("shop", { interceptors: [allowPublic], passOn: ["unauthenticated"], forward: ["authorization"] })
class Shop {
  @Method({ interceptors: [allow("*")] })
  guarded() {
    runs++;
  }

  @Method({ interceptors: [ownGuard] })
  async *guardedStream() {
    yield runs++;
  }

  @Method({ interceptors: [allowPublic] })
  async passesOn(_: void, ctx: Context) {
    runs++;
    await ctx.client<Shop>("shop").guarded().catch((error: MuonError) => {
      ctx.setTrailer(error.trailer);
      throw error;
    });
  }

  @Method()
  async *verifies(_: void, ctx: Context) {
    runs++;
    yield await ctx.use(auth).verify("old");
  }

  @Method({ interceptors: [allow("*")] })
  async *quiet(_: void, { signal }: Context) {
    if (++runs === 1) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    yield runs;
  }

  @Method({ interceptors: [once({ compare: () => "anyone" })] })
  behindOnce() {
    throw new MuonError("unauthenticated", `wrong PIN ${++runs}`);
  }

  @Method({ interceptors: [cached({ ttl: 1_000, by: () => "everyone" })] })
  behindCache() {
    this.behindOnce();
  }

  @Method({ interceptors: [refusingAfterwards, copying] })
  refusedLate() {
    runs++;
  }

  @Method({ interceptors: [refusingAfterwards, (next) => (call) => next({ ...call })] })
  refusedAfterPlainCopy() {
    runs++;
  }
}

for (const transport of ["memory", "ws", "http"]) {
  test(`${transport}: a guard's refusal is repeated, and a handler's only renews the token`, async () => {
    await using service = createService({ ...inMemory({ isolated: true }), transport, log: SILENT }).handle(
      Shop,
    );
    await service.start();
    await using gateway = await testGateway({ mesh: service, expose: "shop" });
    const valid = await service.use(auth).issue({ id: "ada" });
    const refused = "unauthenticated";
    const table = {
      guarded: "ok",
      guardedStream: "ok",
      passesOn: refused,
      verifies: refused,
      behindOnce: refused,
      behindCache: refused,
      refusedLate: refused,
      refusedAfterPlainCopy: refused,
    };
    for (const [method, expected] of Object.entries(table)) {
      runs = 0;
      let stored = "old";
      const shop = createClient("shop", {
        url: "http://localhost",
        fetch: (request) => gateway.fetch(request),
        token: ({ renew }) => renew ? stored = valid : stored,
      });
      const status = await Array.fromAsync(shop[method](undefined, { idempotencyKey: method })).then(
        () => "ok",
        (error) => error.status,
      );
      assert.deepEqual([status, runs, stored], [expected, 1, valid], method);
    }
  });
}

for (const who of ["gateway", "service"]) {
  test(`a stream that the ${who} ends before its first item is not repeated`, async () => {
    await using world = new AuthWorld();
    const tokens = (await world.serve((service) => service.handle(Shop))).use(auth);
    const first = await tokens.issue({ id: "ada" });
    const second = await tokens.issue({ id: "ada" });
    let removed = "";
    const gateway = world.own(
      await testGateway({
        mesh: await world.mesh(),
        clock: world.clock,
        expose: "shop",
        authorize({ header }) {
          if (header("authorization") !== removed) return { name: "ada" };
          throw new MuonError("unauthenticated", "removed", { notProcessed: true });
        },
      }),
    );
    const shop = createClient<Shop>("shop", {
      url: "http://localhost",
      fetch: (request) => gateway.fetch(request),
      token: ({ renew }) => renew ? second : first,
    });
    runs = 0;
    const ended = Array.fromAsync(shop.quiet()).catch((error) => error.status);
    await until(() => runs === 1);
    if (who === "service") await tokens.revoke(first);
    else removed = `Bearer ${first}`;
    await world.clock.advance(10_000);
    assert.deepEqual([await ended, runs], ["unauthenticated", 1]);
  });
}

test("calls share a renewal, also one whose refusal arrives after it", async () => {
  const delayed = Promise.withResolvers<void>();
  let renewals = 0;
  let valid = 1;
  const shop = createClient<{ early(): void; late(): void }>("shop", {
    url: "http://localhost",
    token: ({ renew }) => String(renew ? ++renewals : renewals),
    async fetch({ url, headers }) {
      if (url.endsWith("late")) await delayed.promise;
      return Response.json({}, { status: headers.get("authorization") === `Bearer ${valid}` ? 200 : 401 });
    },
  });
  const late = shop.late();
  await Promise.all([shop.early(), shop.early()]);
  delayed.resolve();
  await late;
  assert.equal(renewals, 1);
  valid = 2;
  await shop.early();
  assert.equal(renewals, 2);
});

/** Starts a node for each version, whose handlers refuse all tokens but `new`. Returns a client and the tokens seen. */
async function checkingTokens(world, versions, { renewed = "new", interceptors = [] } = {}) {
  const seen = [];
  for (const [version, options] of Object.entries(versions)) {
    @Service("notes", { version })
    class Notes {
      @Method({ ...options, interceptors })
      read(_: void, { metadata }: Context) {
        seen.push(metadata.get("authorization").replace("Bearer ", ""));
        if (seen.at(-1) !== "new") throw new MuonError("unauthenticated", "expired");
        return "text";
      }

      @Method(options)
      async *follow(before: string[], ctx: Context) {
        yield* before;
        yield this.read(undefined, ctx);
      }
    }
    await world.serve((service) => service.handle(Notes));
  }
  const gateway = world.own(
    await testGateway({ mesh: await world.mesh(), clock: world.clock, expose: "notes" }),
  );
  const notes = createClient("notes", {
    url: "http://localhost",
    fetch: (request) => gateway.fetch(request),
    token: ({ renew }) => renew ? renewed : "old",
  });
  return { notes, seen };
}

for (const option of ["idempotent", "readOnly"]) {
  test(`a handler's refusal is repeated if the method is ${option}, but not after an item`, async () => {
    await using world = new AuthWorld();
    const { notes, seen } = await checkingTokens(world, { "1.0.0": { [option]: true } });
    assert.equal(await notes.read(), "text");
    assert.deepEqual(await Array.fromAsync(notes.follow([])), ["text"]);
    await assert.rejects(Array.fromAsync(notes.follow(["first"])), { status: "unauthenticated" });
    assert.deepEqual(seen, ["old", "new", "old", "new", "old"]);
  });
}

test("an idempotent call is repeated once, and its error still says that the handler has run", async () => {
  await using world = new AuthWorld();
  const { notes, seen } = await checkingTokens(world, { "1.0.0": { idempotent: true } }, {
    renewed: "wrong",
  });
  await assert.rejects(notes.read(), { name: "CallError", status: "unauthenticated", notProcessed: false });
  assert.deepEqual(seen, ["old", "wrong"]);
});

test("a call is not repeated while a version runs in which its method is not idempotent", async () => {
  await using world = new AuthWorld();
  const { notes, seen } = await checkingTokens(world, { "1.0.0": {}, "1.1.0": { idempotent: true } });
  await assert.rejects(notes.read(), { status: "unauthenticated" });
  assert.deepEqual(seen, ["old"]);
});

test("a refusal that once has stored under the caller's key is not repeated", async () => {
  await using world = new AuthWorld();
  const { notes, seen } = await checkingTokens(world, { "1.0.0": { idempotent: true } }, {
    interceptors: [once({ compare: () => "anyone" })],
  });
  await assert.rejects(notes.read(undefined, { idempotencyKey: "k" }), { status: "unauthenticated" });
  assert.deepEqual(seen, ["old"]);
  // Without the caller's key, each call gets a new key from the gateway.
  assert.equal(await notes.read(), "text");
});

test("a key does not prevent the repeat for a method without once", async () => {
  await using world = new AuthWorld();
  const { notes } = await checkingTokens(world, { "1.0.0": { idempotent: true } });
  assert.equal(await notes.read(undefined, { idempotencyKey: "k" }), "text");
});
