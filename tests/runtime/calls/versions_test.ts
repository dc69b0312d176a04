/** Callers beside several versions of one service: what a client says once holds for each of its calls. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  byLabel,
  type ClientOptions,
  connect,
  type Context,
  createService,
  definitionOf,
  type Interceptor,
  type Logger,
  Method,
  type MuonError,
  Service,
  type Service as MuonService,
  SILENT,
} from "../../../mod.ts";
import { runningSystem } from "../../support/running_clock.ts";
import { openEdge } from "../../support/edge.ts";

const memory = {
  registry: "memory",
  broker: "memory",
  transport: "memory",
  log: SILENT,
  system: await runningSystem(),
} as const;

/** Who served a call, and what came with it. */
const Served = z.object({
  version: z.string(),
  metadata: z.record(z.string(), z.string()),
  remaining: z.number(),
});

abstract class Catalog {
  abstract readonly version: string;

  @Method({ output: Served })
  find(_: void, ctx: Context): z.infer<typeof Served> {
    return { version: this.version, metadata: ctx.metadata.toJSON(), remaining: ctx.remaining() };
  }

  @Method({ output: Served })
  async *list(_: void, ctx: Context): AsyncGenerator<z.infer<typeof Served>> {
    yield await Promise.resolve({
      version: this.version,
      metadata: ctx.metadata.toJSON(),
      remaining: Math.min(ctx.remaining(), Number.MAX_SAFE_INTEGER),
    });
  }
}

function catalog(name: string, version: string): object {
  @Service(name, { version })
  class Versioned extends Catalog {
    readonly version = version;
  }
  return new Versioned();
}

/** Starts a service a version. */
async function started(name: string, ...versions: readonly string[]): Promise<AsyncDisposable> {
  const services: MuonService[] = [];
  for (const version of versions) {
    const service = createService({ ...memory, metadata: { zone: `zone-${version}` } });
    await service.handle(catalog(name, version)).start();
    services.push(service);
  }
  return {
    async [Symbol.asyncDispose]() {
      for (const service of services) await service.stop();
    },
  };
}

/** The versions that serve 30 calls of a client. */
async function servedBy(client: { find(): PromiseLike<{ version: string }> }): Promise<string[]> {
  const versions = new Set<string>();
  for (let i = 0; i < 30; i++) versions.add((await client.find()).version);
  return [...versions].sort();
}

describe("the options of a client", () => {
  test("version keeps a client's calls and streams at the versions in its range", async () => {
    await using _services = await started("ranged", "1.1.0", "1.2.0", "1.3.1", "2.0.0", "latest");
    await using mesh = await connect({ ...memory, selector: "roundrobin" });
    const by = (version?: string) =>
      mesh.client<Catalog>("ranged", version === undefined ? undefined : { version });
    assert.deepEqual(await servedBy(by("^1.2")), ["1.2.0", "1.3.1"]);
    assert.deepEqual(await servedBy(by("latest")), ["latest"]);
    assert.deepEqual(await servedBy(by()), ["1.1.0", "1.2.0", "1.3.1", "2.0.0", "latest"]);
    for (let i = 0; i < 10; i++) {
      for await (const { version } of by("2.x").list()) assert.equal(version, "2.0.0");
    }
    const defined = mesh.client(definitionOf(catalog("ranged", "1.0.0") as Catalog), { version: "~1.3" });
    assert.deepEqual(await servedBy(defined), ["1.3.1"]);
  });

  test("where no version is in the range, the error names the range and the versions there are", async () => {
    await using _services = await started("renewed", "2.0.0", "2.1.0");
    await using mesh = await connect(memory);
    await assert.rejects(mesh.client<Catalog>("renewed", { version: "^1.2" }).find(), (error: MuonError) => {
      assert.equal(error.status, "unavailable");
      assert.match(error.detail, /version 2\.0\.0, 2\.1\.0;/);
      assert.match(error.detail, /version=\^1\.2/);
      return true;
    });
  });

  test("a call's own options override them, metadata key by key, and its filters are added", async () => {
    await using _services = await started("merged", "1.0.0", "1.1.0", "2.0.0");
    await using mesh = await connect(memory);
    const client = mesh.client<Catalog>("merged", {
      version: "^1",
      timeout: 600_000,
      metadata: { "X-Tenant": "acme", "x-team": "a" },
    });
    const own = await client.find(undefined, {
      timeout: 60_000,
      metadata: { "x-tenant": "other", "x-more": "b" },
      filters: [byLabel("zone", "zone-1.1.0")],
    });
    assert.equal(own.version, "1.1.0");
    const { "x-tenant": tenant, "x-team": team, "x-more": more } = own.metadata;
    assert.deepEqual({ tenant, team, more }, { tenant: "other", team: "a", more: "b" });
    assert.ok(own.remaining <= 60_000);
    const without = await client.find(undefined, { metadata: undefined, timeout: undefined });
    assert.equal(without.metadata["x-tenant"], "acme");
    assert.ok(without.remaining > 60_000);
    await assert.rejects(
      client.find(undefined, { filters: [byLabel("zone", "zone-2.0.0")] }),
      /No node .* fits/,
    );
  });

  test("version ranges apply to the clients of a service and of a handler", async () => {
    await using _services = await started("called", "1.0.0", "2.0.0");
    @Service("caller")
    class Caller {
      @Method({ output: z.array(z.string()) })
      async ask(_: void, ctx: Context) {
        return await servedBy(ctx.client<Catalog>("called", { version: "1.x" }));
      }
    }
    const service = createService(memory).handle(Caller);
    await service.start();
    try {
      assert.deepEqual(await servedBy(service.client<Catalog>("called", { version: "2.x" })), ["2.0.0"]);
      assert.deepEqual(await service.client<Caller>("caller").ask(), ["1.0.0"]);
    } finally {
      await service.stop();
    }
  });

  test("version ranges apply to the clients of a handler on the edge", async () => {
    @Service("caller")
    class Caller {
      @Method({ output: z.string() })
      async ask(_: void, ctx: Context) {
        const client = ctx.client<Catalog>("catalog", { version: "^1.2" });
        return await client.find().then(() => "", (error: MuonError) => error.detail);
      }
    }
    const node = { id: "catalog-1", address: "127.0.0.1:1", metadata: {} };
    const records = [{ name: "catalog", version: "2.0.0", metadata: {}, endpoints: [], nodes: [node] }];
    const { fetch } = openEdge(Caller, {
      log: SILENT,
      registry: {
        name: "fixed",
        register: () => Promise.resolve(),
        deregister: () => Promise.resolve(),
        getService: () => Promise.resolve(records),
        listServices: () => Promise.resolve([]),
        async *watch() {
          yield await Promise.resolve({ type: "sync" as const, services: records });
        },
        [Symbol.asyncDispose]: () => Promise.resolve(),
      },
    });
    const response = await fetch(
      new Request("http://edge/caller.Caller/Ask", {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: "{}",
      }),
    );
    assert.match(await response.text(), /version 2\.0\.0; .*version=\^1\.2/);
  });

  test("an invalid option is rejected when the client is created, and the error shows its value", async () => {
    await using mesh = await connect(memory);
    const wrong: readonly [unknown, RegExp][] = [
      [{ version: "^^1" }, /"\^\^1"/],
      [{ version: 1 }, /Version must .* 1$/],
      [{ timeout: -1 }, /"timeout" .* -1$/],
      [{ timeout: "1s" }, /"timeout" .* "1s"$/],
      [{ metadata: "acme" }, /Metadata must .* acme$/],
      [{ metadata: { "x tenant": "acme" } }, /"x tenant"/],
      [{ filters: byLabel("a", "b") }, /"filters" must be an array/],
      [{ filters: ["a"] }, /"filters" must be an array/],
      [{ retries: 0.5 }, /"retries" .* 0\.5$/],
      [{ versoin: "1" }, /Unknown client option "versoin"; there are version, timeout/],
      [{ signal: AbortSignal.abort() }, /Unknown client option "signal"/],
      ["^1.2", /must be an object: current value is \^1\.2$/],
    ];
    mesh.client<Catalog>("catalog", { version: "1" });
    for (const [options, message] of wrong) {
      const make = () => mesh.client<Catalog>("catalog", options as ClientOptions);
      assert.throws(make, message, JSON.stringify(options));
    }
  });
});

const Name = z.object({ name: z.string() });
const Title = z.object({ title: z.string() });

/** What a caller was built against; the versions below are what became of it. */
@Service("shop", { version: "1.0.0" })
class Shop {
  @Method({ output: Name })
  find() {
    return { name: "1.0.0" };
  }

  @Method({ output: Name })
  async *list() {
    yield await Promise.resolve({ name: "1.0.0" });
  }

  @Method({ output: z.string() })
  stays() {
    return "1.0.0";
  }
}

@Service("shop", { version: "1.1.0" })
class ShopWithPrice extends Shop {
  @Method({ output: Name.extend({ price: z.number() }) })
  override find() {
    return { name: "1.1.0", price: 1 };
  }

  override async *list() {
    yield await Promise.resolve({ name: "1.1.0" });
  }

  override stays() {
    return "1.1.0";
  }
}

@Service("shop", { version: "2.0.0" })
class Shop2 {
  @Method({ output: Title })
  find() {
    return { title: "2.0.0" };
  }

  @Method({ output: z.string() })
  stays() {
    return "2.0.0";
  }
}

describe("a client that has the definition", () => {
  /** Counts the questions for schemas, and keeps the warnings. */
  async function caller() {
    const asked: string[] = [];
    const warnings: string[] = [];
    const count: Interceptor = (next) => (invocation) => {
      if (invocation.endpoint === "Debug.Describe") asked.push(invocation.service);
      return next(invocation);
    };
    const log: Logger = {
      ...SILENT,
      warn: (message, fields) => void warnings.push(`${message} ${JSON.stringify(fields)}`),
    };
    const mesh = await connect({ ...memory, log, selector: "roundrobin", callInterceptors: [count] });
    return { mesh, asked, warnings };
  }
  async function serve(...services: readonly object[]): Promise<MuonService[]> {
    return await Promise.all(services.map(async (service) => {
      const one = createService(memory).handle(service);
      await one.start();
      return one;
    }));
  }

  test("a client gets no incompatible node while there is a compatible one, from its first call on", async () => {
    const services = await serve(ShopWithPrice, Shop2, Shop2, Shop2);
    const { mesh, asked, warnings } = await caller();
    try {
      const first = Array.from({ length: 20 }, () => mesh.client(definitionOf(Shop)).find());
      for (const { name } of await Promise.all(first)) assert.equal(name, "1.1.0");
      const shop = mesh.client(definitionOf(Shop));
      for (let i = 0; i < 20; i++) {
        assert.equal((await shop.find()).name, "1.1.0");
        for await (const { name } of shop.list()) assert.equal(name, "1.1.0");
      }
      // An endpoint that stayed as it was is served by every version.
      const versions = new Set<string>();
      for (let i = 0; i < 20; i++) versions.add(await shop.stays());
      assert.deepEqual([...versions].sort(), ["1.1.0", "2.0.0"]);
      assert.equal(asked.length, 2, "each version is asked once");
      assert.deepEqual(warnings, []);
    } finally {
      await mesh[Symbol.asyncDispose]();
      for (const service of services) await service.stop();
    }
  });

  test("a client does not check versions whose schemas equal its own", async () => {
    const services = await serve(Shop, Shop);
    const { mesh, asked } = await caller();
    try {
      const shop = mesh.client(definitionOf(Shop));
      for (let i = 0; i < 4; i++) assert.equal((await shop.find()).name, "1.0.0");
      assert.deepEqual(asked, []);
    } finally {
      await mesh[Symbol.asyncDispose]();
      for (const service of services) await service.stop();
    }
  });

  test("an output of an incompatible version that does not fit the caller fails, and says why", async () => {
    const services = await serve(Shop2);
    const { mesh } = await caller();
    try {
      const shop = mesh.client(definitionOf(Shop));
      await assert.rejects(async () => await shop.find(), {
        status: "internal",
        detail: /version 2\.0\.0 of "shop" breaks this caller: output\.name is missing/,
      });
      services.push(...await serve(Shop));
      while (await shop.find().then(() => false, () => true));
      for (let i = 0; i < 10; i++) assert.equal((await shop.find()).name, "1.0.0");
    } finally {
      await mesh[Symbol.asyncDispose]();
      for (const service of services) await service.stop();
    }
  });

  test("a client in a handler prefers compatible nodes, too, also within a version range", async () => {
    @Service("shopper")
    class Shopper {
      @Method({ output: z.array(z.string()) })
      async buy(_: void, ctx: Context) {
        const names: string[] = [];
        // Nodes are picked at random, and 1.1.0 gets calls only once it has described its schemas.
        while (names.length < 10 || new Set(names).size < 2) {
          names.push((await ctx.client(definitionOf(Shop)).find()).name);
        }
        return names;
      }
    }
    const services = await serve(Shop, ShopWithPrice, Shop2, Shopper);
    const { mesh } = await caller();
    try {
      const names = await mesh.client<Shopper>("shopper").buy();
      assert.deepEqual([...new Set(names)].sort(), ["1.0.0", "1.1.0"]);
      const ranged = mesh.client(definitionOf(Shop), { version: ">=1.1" });
      for (let i = 0; i < 10; i++) assert.equal((await ranged.find()).name, "1.1.0");
    } finally {
      await mesh[Symbol.asyncDispose]();
      for (const service of services) await service.stop();
    }
  });
});
