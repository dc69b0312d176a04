import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { system } from "../../preset.ts";
import { message } from "../../interop/protobuf/mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { testConfig } from "../../tests/support/conformance/config.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { FieldsSchema } from "../../tests/fixtures/proto/fields_pb.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { config, type ConfigChange, configChanged, configStore, livePolicy } from "../mod.ts";
import { remoteConfigStore, serveOs } from "../services.ts";

for (const name of ["memory", "muon.config and muon.kv"]) {
  testConfig({
    name,
    async create() {
      const world = new AuthWorld();
      const remote = name !== "memory";
      if (remote) await world.serve((service) => serveOs(service, ["config", "kv"]));
      return {
        store: (await world.mesh()).use(remote ? remoteConfigStore : configStore),
        reader: await world.mesh(remote ? { settings: { kv: "muon:" } } : {}),
        [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
      };
    },
  });
}

const ADA = { author: "ada" };
const range = config(
  "shop",
  z.object({ low: z.number().default(0), high: z.number().default(10) }).refine(
    ({ low, high }) => low <= high,
    "low is above high",
  ),
);

async function write({ files }: AuthWorld, name: string, content: unknown): Promise<void> {
  await files.makeDirectory("/etc");
  await files.writeAtomic(
    `/etc/${name}`,
    utf8(typeof content === "string" ? content : JSON.stringify(content)),
  );
}

@Service("shop", { uses: [range] })
class Shop {
  @Method({ output: z.number() })
  remaining(_: void, ctx: Context) {
    return Math.round(ctx.remaining());
  }

  @Method({ output: z.object({ low: z.number(), high: z.number() }) })
  async *follow(_: void, ctx: Context) {
    yield* ctx.use(range).watch();
  }
}

test("each source overrides the ones before it, and sources() names the winner", async () => {
  await using world = new AuthWorld();
  await write(world, "a.json", { auth_id: "first", routing: {}, shop: { b: 1, c: 1 } });
  await write(world, "a.production.json", { shop: { c: 2, d: 2 } });
  await write(world, "b.yaml", "auth_id: second\nshop:\n  d: 3\n  e: 3\n");
  await write(world, "c.toml", "[shop]\ne = 4\nf = 4\n");
  const env = {
    MUON_CONFIG_FILE: "/etc/a.json,/etc/b.yaml,/etc/c.toml",
    MICRO_ENVIRONMENT: "production",
    SHOP_G: "6",
  };
  const mesh = await world.mesh({ env });
  await mesh.use(configStore).update("shop", { f: 5, g: 5 }, ADA);
  const settings = config(
    "shop",
    z.object(Object.fromEntries([..."abcdefg"].map((key) => [key, z.number().default(0)]))),
  );
  assert.deepEqual(Object.values(await mesh.use(settings).get()), [0, 1, 2, 3, 4, 5, 6]);
  assert.deepEqual(Object.values(await mesh.use(settings).sources()), [
    "default",
    "file /etc/a.json",
    "file /etc/a.production.json",
    "file /etc/b.yaml",
    "file /etc/c.toml",
    "kv muon.config/shop, by ada",
    "variable SHOP_G",
  ]);
  assert.equal(mesh.use({ name: "id", open: ({ setting }) => setting("auth_id") }), "second");
  assert.equal((await (await world.mesh({ env, environment: false })).use(settings).get()).g, 5);
});

test("the layers of a protobuf message may use either name of a field", async () => {
  await using world = new AuthWorld();
  await write(world, "a.json", { shop: { oneInt32: 1, one_string: "a", oneLevel: 1 } });
  await write(world, "b.json", { shop: { one_int32: 2 } });
  const env = { MUON_CONFIG_FILE: "/etc/a.json,/etc/b.json", SHOP_ONE_STRING: "10", SHOP_ONE_INT64: "5" };
  const settings = (await world.mesh({ env })).use(config("shop", message(FieldsSchema)));
  const { oneInt32, oneString, oneLevel, oneInt64 } = await settings.get();
  assert.deepEqual([oneInt32, oneString, oneLevel, oneInt64], [2, "10", 1, 5n]);
  const { oneInt32: source, $typeName } = await settings.sources();
  assert.deepEqual([source, $typeName], ["file /etc/b.json", undefined]);
});

test("a misspelt variable is refused, unless the schema keeps it", async () => {
  await using world = new AuthWorld();
  const shape = {
    dryRun: z.boolean().default(false),
    mail: z.object({ host: z.string().optional() }).prefault({}),
  };
  for (const [name, meant] of [["SHOP_DRY_RNU", "SHOP_DRY_RUN"], ["SHOP_MAIL_HOST", "SHOP_MAIL__HOST"]]) {
    const mesh = await world.mesh({ env: { [name]: "true" } });
    await assert.rejects(
      mesh.use(config("shop", z.object(shape))).get(),
      new RegExp(`${name} .* ${meant}\\?`),
    );
    assert.equal((await mesh.use(config("shop", z.looseObject(shape))).get()).dryRun, false);
  }
});

test("variables find their setting, as JSON or as text; those of Kubernetes are ignored", async () => {
  await using world = new AuthWorld();
  const env = {
    MY_SHOP_ZIP: "10115",
    MY_SHOP_MAX_ITEMS: "3",
    MY_SHOP_MAIL__REPLY_TO: '["a"]',
    MY_SHOP_ZAP: "1",
    MY_SHOP_PORT: "tcp://10.0.0.1:80",
    MY_SHOP_SERVICE_HOST: "10.0.0.1",
    MY_SHOP_DB_PORT: "tcp://10.0.0.2:5432",
    MY_SHOP_DB_SERVICE_HOST: "10.0.0.2",
  };
  const mesh = await world.mesh({ env });
  const schema = z.object({
    zip: z.string(),
    maxItems: z.number(),
    port: z.number().default(1),
    dbPort: z.string().optional(),
    mail: z.object({ reply_to: z.array(z.string()) }),
  });
  const value = await mesh.use(config("my.shop", schema)).get();
  assert.deepEqual(value, { zip: "10115", maxItems: 3, port: 1, mail: { reply_to: ["a"] } });
  assert.throws(() => value.mail.reply_to.push("b"), TypeError);
  assert.match(world.logged(/no such settings/).join(), /"zap \(variable MY_SHOP_ZAP\)"/);
  assert.deepEqual(
    await mesh.use(config("my.shop", v.object({ zip: v.string(), maxItems: v.number() }))).get(),
    { zip: "10115", maxItems: 3 },
  );
});

test("a missing setting names the variable that sets it", async () => {
  await using world = new AuthWorld();
  const settings = config("my.shop", z.object({ mail: z.object({ apiKey: z.string() }).prefault({}) }));
  await assert.rejects((await world.mesh()).use(settings).get(), /\(not set\).*MY_SHOP_MAIL__API_KEY$/);
  const mesh = await world.mesh({ env: { MY_SHOP_MAIL__API_KEY: "k" } });
  assert.deepEqual(await mesh.use(settings).get(), { mail: { apiKey: "k" } });
});

test("a wrong setting fails the start, and the error names its source", async () => {
  await using world = new AuthWorld();
  await assert.rejects(
    world.serve((service) => service.handle(Shop), { env: { SHOP_LOW: "few" } }),
    /The config shop does not fit its schema: low: .* \(variable SHOP_LOW\)$/,
  );
  await write(world, "a.json", { settings: { sql: "x" } });
  await assert.rejects(world.mesh({ env: { MUON_CONFIG_FILE: "/etc/a.json" } }), /did you mean "setting"/);
});

test("a wrong change in the store blocks neither later changes nor the next start", async () => {
  await using world = new AuthWorld();
  const prices = config(
    "prices",
    z.object({
      rate: z.number().max(1).default(0),
      mail: z.object({ from: z.string(), to: z.string() }).partial().default({}),
    }),
  );
  const env = { MUON_ENVIRONMENT: "staging" };
  const running = await world.mesh({ env });
  await running.use(prices).get();
  const changes = [
    ["prices", { rate: 0.5 }, { rate: 0.5, mail: {} }],
    ["prices", { rate: 20, mail: { to: "with the wrong rate" } }, { rate: 0.5, mail: {} }],
    ["prices", { mail: { from: "ada" } }, { rate: 0.5, mail: { from: "ada" } }],
    ["prices@staging", { mail: { from: 7 } }, { rate: 0.5, mail: { from: "ada" } }],
    ["prices@staging", { mail: null }, { rate: 0.5, mail: { from: "ada" } }],
    ["prices", { rate: 1 }, { rate: 1, mail: { from: "ada", to: "with the wrong rate" } }],
  ] as const;
  for (const [name, change, expected] of changes) {
    await running.use(configStore).update(name, change, ADA);
    await world.clock.advance(100);
    await using started = await world.mesh({ env });
    for (const mesh of [running, started]) {
      assert.deepEqual(await mesh.use(prices).get(), expected, JSON.stringify(change));
      assert.equal((await mesh.use(prices).sources()).rate, "kv muon.config/prices, by ada");
      const [{ name: first }] = await prices.report!(mesh.use(prices));
      assert.equal(first === "ignored change", change !== changes[0][1] && change !== changes.at(-1)![1]);
    }
  }
});

test("if no version in the store fits, the start fails, and the error says how to repair it", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  await mesh.use(configStore).update("shop", { low: "few" }, ADA);
  await assert.rejects(
    mesh.use(config("shop", z.object({ low: z.number() }))).get(),
    /does not fit its schema: .*muon config set shop .*muon config rollback shop/,
  );
});

test("the error for a stored number where the schema takes a text says to quote it", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  await mesh.use(configStore).update("shop", { home: { zip: 20095 }, low: 1 }, ADA);
  const schema = z.object({ home: z.object({ zip: z.string() }), low: z.number().min(2) });
  await assert.rejects(mesh.use(config("shop", schema)).get(), ({ message }) => {
    assert.match(message, /home\.zip takes a text, so quote it: muon config set shop home\.zip='"…"'/);
    return !message.includes("low takes");
  });
});

test("the stored settings of an environment override the shared ones there, and nowhere else", async () => {
  await using world = new AuthWorld();
  await world.serve((service) => serveOs(service, ["config"]));
  const meshes = [
    await world.mesh({ env: { MUON_ENVIRONMENT: "staging" } }),
    await world.mesh({ env: { MUON_ENVIRONMENT: "production" } }),
    await world.mesh(),
  ];
  const all = () =>
    Promise.all(meshes.map(async (mesh) => Object.values(await mesh.use(range).get()).join()));
  await all();
  const store = meshes[2].use(remoteConfigStore);
  await store.update("shop@staging", { low: 5 }, ADA);
  await store.update("shop", { low: 1, high: 7 }, ADA);
  await world.clock.advance(100);
  assert.deepEqual(await all(), ["5,7", "1,7", "1,7"]);
  assert.equal((await meshes[0].use(range).sources()).low, "kv muon.config/shop@staging, by ada");
  assert.deepEqual((await store.auditLog("shop")).map(({ paths }) => paths), [["low", "high"]]);
  await store.rollback("shop@staging", 0, ADA);
  await world.clock.advance(100);
  assert.deepEqual(await all(), ["1,7", "1,7", "1,7"]);
  await assert.rejects(store.read("shop@a@b"), { status: "invalid_argument" });
});

test("a bad change is logged once, keeps the old values, and does not block other sources", async () => {
  await using world = new AuthWorld();
  await write(world, "a.json", { shop: { low: 1 } });
  const mesh = await world.mesh({ env: { MUON_CONFIG_FILE: "/etc/a.json" } });
  const after = async (change: unknown) => {
    await change;
    await world.clock.advance(3_000);
    return [...Object.values(await mesh.use(range).get()), world.logged(/is ignored/).length];
  };
  assert.deepEqual(await after(undefined), [1, 10, 0]);
  assert.deepEqual(await after(write(world, "a.json", { shop: { low: 2 } })), [2, 10, 0]);
  assert.deepEqual(await after(write(world, "a.json", '{ "shop": hunter2')), [2, 10, 1]);
  assert.deepEqual(await after(world.files.remove("/etc/a.json")), [2, 10, 2]);
  assert.deepEqual(await after(write(world, "a.json", '{ "shop": { "__proto__": { "low": 5 } } }')), [
    2,
    10,
    3,
  ]);
  assert.deepEqual(await after(write(world, "a.json", { shop: { low: 50 } })), [2, 10, 4]);
  assert.match(
    JSON.stringify((await range.report!(mesh.use(range)))[0]),
    /ignored change.*low is above high.*a\.json/,
  );
  assert.deepEqual(await after(mesh.use(configStore).update("shop", { high: 20 }, ADA)), [2, 20, 4]);
  assert.deepEqual(await after(mesh.use(configStore).update("shop", { high: 60 }, ADA)), [50, 60, 4]);
  assert.equal((await range.report!(mesh.use(range))).length, 3);
  assert.deepEqual(world.logged(/hunter2/), []);
});

test("a schema that throws or hangs does not block later changes", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  const check = (n: number) =>
    n === 1
      ? Promise.reject(new Error("boom"))
      : n === 2
      ? new Promise<never>(() => {})
      : Promise.resolve(true);
  const settings = mesh.use(
    config("shop", v.objectAsync({ n: v.pipeAsync(v.optional(v.number(), 0), v.checkAsync(check)) })),
  );
  for (const n of [1, 2, 3]) {
    assert.deepEqual(await settings.get(), { n: 0 });
    await mesh.use(configStore).update("shop", { n }, ADA);
    await world.clock.advance(6_000);
  }
  assert.deepEqual([await settings.get(), world.logged(/boom|took longer/).length], [{ n: 3 }, 2]);
});

test("a URL is read every 30 seconds, and its query is never shown", async () => {
  await using world = new AuthWorld();
  const real = { system: { ...await system(), clock: world.clock }, environment: false };
  let respond = () => new Response("", { status: 503 });
  const server = await world.serve((service) => service.app({ fetch: () => respond() }), {
    ...real,
    name: "files",
  });
  const url = `http://${server.address}/app.json`;
  const settings = (await world.mesh({ ...real, settings: { config_file: `${url}?sig=hunter2` } })).use(
    range,
  );
  await assert.rejects(settings.get(), { status: "unavailable", detail: `Cannot fetch ${url}: HTTP 503` });
  respond = () => Response.json({ kv: "memory:" });
  await assert.rejects(settings.get(), /sets the flag "kv"/);
  respond = () => Response.json({ shop: { low: 1 } });
  assert.equal((await settings.sources()).low, url);
  respond = () => Response.json({ shop: { low: 2 } });
  await world.clock.advance(30_000);
  await until(async () => (await settings.get()).low === 2);
  const unsafe = await world.mesh({ env: { MUON_CONFIG_FILE: "http://config.example/app.json" } });
  assert.throws(() => unsafe.use(range), /must be an https URL/);
});

test("reports, errors and events contain no secrets", async () => {
  await using world = new AuthWorld();
  const changed = Promise.withResolvers<ConfigChange>();
  const mesh = await world.serve(
    (service) => service.subscribe(configChanged, changed.resolve, { everyNode: true }),
    {
      name: "audit",
    },
  );
  const secret = "hunter2";
  const values = {
    rate: 2,
    stripeKey: secret,
    db: { url: `postgres://u:${secret}@db` },
    auth: { user: secret },
    banks: [{ iban: secret, password: secret }],
  };
  await mesh.use(configStore).create("shop", values, ADA);
  const settings = config("shop", z.looseObject({}), { secrets: ["banks.iban"] });
  const facts = await settings.report!(mesh.use(settings));
  assert.deepEqual(facts[0], { name: "rate", value: "2", note: "kv muon.config/shop, by ada" });
  const error = await mesh.use(config("shop", v.object({ stripeKey: v.number() }))).get().catch(String);
  const event = await changed.promise;
  assert.deepEqual([event.author, [...event.paths, "config store"]], ["ada", facts.map(({ name }) => name)]);
  assert.doesNotMatch(JSON.stringify([facts, error, event, world.lines]), /hunter2/);
});

test("a handler's watch ends when the service stops", async () => {
  await using world = new AuthWorld();
  const service = await world.serve((one) => one.handle(Shop));
  const values = (await world.mesh()).client<Shop>("shop").follow()[Symbol.asyncIterator]();
  await values.next();
  await service.stop();
  assert.equal((await values.next()).done, true);
});

test("livePolicy takes the timeouts of calls from the config muon.calls", async () => {
  await using world = new AuthWorld();
  const service = await world.serve((one) => one.handle(Shop));
  const shop = (await world.mesh({ policy: livePolicy({ timeout: 900 }) })).client<Shop>("shop");
  assert.equal(await shop.remaining(), 900);
  for (
    const [values, timeout] of [
      [{ "*": { timeout: 800 }, shop: { retries: 0 } }, 800],
      [{ shop: { timeout: 700 }, other: { timeout: 1 } }, 700],
      [{ "shop/Shop.Remaining": { timeout: -1 } }, 700],
      [{ "shop/Shop.Remaining": { timeout: 600 } }, 600],
    ] as const
  ) {
    await service.use(configStore).update("muon.calls", values, ADA);
    await world.clock.advance(50);
    assert.equal(await shop.remaining(), timeout);
  }
  const policy = livePolicy();
  const prepared = await world.serve((one) => one.handle(Shop), { policy, uses: [policy] });
  assert.equal(await prepared.client<Shop>("shop").remaining(), 600);
});

test("the metrics count a config, and pass over a copy of a config that opens another value", async () => {
  const schema = z.object({ discount: z.number().default(0) });
  const { ready: _ready, bind: _bind, report: _report, ...declared } = config("fixed", schema);
  const uses = [{ ...declared, open: () => ({}) }, { ...config("shop", schema) }];
  await using service = createService({ name: "shop", log: SILENT, uses });
  await service.start();
  const metrics = await (await fetch(`http://${service.address}/metrics`)).text();
  assert.deepEqual(metrics.match(/^muon_config_ignored_changes.*/gm), [
    'muon_config_ignored_changes{config="shop"} 0',
  ]);
});

test("a misspelt key of a file is refused, unless the file also has the right key", async () => {
  await using world = new AuthWorld();
  const mail = config(
    "mail",
    z.object({
      dryRun: z.boolean().default(false),
      smtp: z.object({ port: z.number() }).partial().default({}),
    }),
  );
  const read = async (file, declared = mail) => {
    await write(world, "a.json", file);
    return await (await world.mesh({ env: { MUON_CONFIG_FILE: "/etc/a.json" } })).use(declared).get();
  };
  for (
    const [file, key, meant] of [
      [{ mail: { dryrun: true } }, "dryrun", "dryRun"],
      [{ mail: { dry_run: true } }, "dry_run", "dryRun"],
      [{ mail: { smtp: { prot: 25 } } }, "smtp.prot", "smtp.port"],
      [{ mail: { stmp: { port: 25 } } }, "stmp", "smtp"],
      [{ mial: { dryRun: true } }, "mial", "mail"],
    ]
  ) {
    await assert.rejects(
      read(file),
      RegExp(`The key ${key} in file /etc/a.json is unknown; did you mean ${meant}\\?`),
    );
  }
  assert.equal((await read({ mail: { dryrun: false, dryRun: true } })).dryRun, true);
  for (
    const file of [{ mail: { dryRunAll: true } }, { email: { dryRun: true, from: "ada" } }]
  ) {
    assert.equal((await read(file)).dryRun, false);
  }
  await assert.rejects(read({ mail: { smtp: null, dryRun: { a: 1 } } }), /does not fit its schema/);
  const loose = config("mail", z.looseObject({ dryRun: z.boolean().optional() }));
  assert.deepEqual(await read({ mail: { dryrun: 1 } }, loose), { dryrun: 1 });
  await (await world.mesh()).use(configStore).update("mail", { dryrun: true }, ADA);
  assert.equal((await read({})).dryRun, false, "what is stored fails no start");
});
