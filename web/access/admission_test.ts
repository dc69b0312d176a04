/** Each kind of `--api_auth` in front of each guard, and what a service learns of a client. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { type Context, Method, Service, SILENT } from "../../mod.ts";
import { accountOf, allow, allowAnyone, allowPublic, auth } from "../../os/mod.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { createVirtualSystem } from "../../testing.ts";
import { authorizeBy } from "./authorize.ts";
import { networkOf } from "../../runtime/base/system/private_network.ts";
import { ipOf } from "./client_address.ts";
import { type GatewayOptions } from "../gateway/gateway.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-keys-"));
after(() => rmSync(folder, { recursive: true }));
const hash = (key: string) => createHash("sha256").update(key).digest("hex");
writeFileSync(join(folder, "keys"), `app ${hash("k1")} scopes=partner\nreader ${hash("k2")} shop.open`);
const KEYS = `keys:${join(folder, "keys")}`;

const seen = (ctx: Context) =>
  ["muon-account", "x-api-key"].map((key) => ctx.metadata.get(key) ?? "-").concat(accountOf(ctx)?.id ?? "-")
    .join();

@Service("shop")
class Shop {
  @Method({ output: z.string(), http: "GET /open", interceptors: [allowAnyone] })
  open(_: void, ctx: Context) {
    return seen(ctx);
  }

  @Method({ output: z.string(), http: "GET /scoped", interceptors: [allow("staff")] })
  scoped(_: void, ctx: Context) {
    return seen(ctx);
  }

  @Method({ output: z.string(), http: "GET /address", interceptors: [allowPublic] })
  address(_: void, ctx: Context) {
    return ctx.metadata.get("muon-client-address") ?? "-";
  }
}

async function start(world: AuthWorld) {
  await world.serve((service) => service.handle(Shop));
  const mesh = await world.mesh();
  const { clock } = world;
  const open = async (
    text: string,
    { rules = false, ...options }: Partial<GatewayOptions> & { rules?: boolean } = {},
  ) => {
    const how = {
      mesh,
      system: createVirtualSystem({ clock }),
      log: SILENT,
      setting: () => undefined,
      rules,
    };
    const gateway = world.own(
      await testGateway({ mesh, clock, authorize: await authorizeBy(text, how), ...options }),
    );
    return async (path: string, headers: Record<string, string> = {}, address = "192.0.2.1:1234") => {
      const response = await gateway.fetch(new Request(`http://api${path}`, { headers }), {
        peer: { address },
      });
      const body = await response.json();
      return response.ok ? body : response.status;
    };
  };
  const authorization = `Bearer ${await mesh.use(auth).issue({ id: "ada", scopes: ["staff"] })}`;
  return { open, rules: mesh.use(auth), user: { authorization } };
}

test("keys and users' tokens combine, and no key reaches a service", async () => {
  await using world = new AuthWorld();
  const { open, user } = await start(world);
  const requests = [
    {},
    { "x-api-key": "k1" },
    { authorization: "Bearer k1" },
    { "x-api-key": "k1", authorization: "Bearer k1" },
    user,
    { "x-api-key": "k1", ...user },
    { "x-api-key": "k2", ...user },
    { "x-api-key": "wrong", ...user },
    { "x-api-key": "k1", authorization: "Bearer wrong" },
  ];
  const [app, both, ada] = ["app,-,-", "app,-,ada", "ada,-,ada"];
  for (
    const [text, path, expected] of [
      [KEYS, "/open", [401, app, app, app, 401, both, "reader,-,ada", 401, 401]],
      [KEYS, "/scoped", [401, 401, 401, 401, 401, both, 403, 401, 401]],
      [`${KEYS},auth:`, "/open", [401, app, app, app, ada, ada, ada, 401, 401]],
      [`auth:,${KEYS}`, "/scoped", [401, 401, 401, 401, ada, ada, 403, 401, 401]],
      [`${KEYS},auth:,none`, "/open", ["-,-,-", app, app, app, ada, ada, ada, 401, 401]],
    ] as const
  ) {
    const get = await open(text);
    assert.deepEqual(await Promise.all(requests.map((headers) => get(path, headers))), expected, text + path);
  }
});

test("with --api_rules, a call needs a rule, also if the method has no guard", async () => {
  await using world = new AuthWorld();
  const { open, user, rules } = await start(world);
  const strict = await open(`${KEYS},auth:`, { rules: true });
  const optional = await open(`${KEYS},auth:,none`, { rules: true });
  const after = async (rule?: object) => {
    const base = {
      id: "a",
      scope: "*",
      service: "shop",
      endpoint: "*",
      access: "granted",
      priority: 0,
    } as const;
    if (rule) await rules.setRule({ ...base, ...rule });
    await world.clock.advance(50);
    const calls = [
      strict("/address", user),
      strict("/address", { "x-api-key": "k1" }),
      strict("/address"),
      optional("/address"),
    ];
    return (await Promise.all(calls)).map((result) => typeof result === "string" ? 200 : result);
  };
  assert.deepEqual(await after(), [403, 403, 401, 401]);
  assert.deepEqual(await after({ scope: "staff" }), [200, 403, 401, 401]);
  assert.deepEqual(await after({ scope: "partner" }), [403, 200, 401, 401]);
  for (const scope of ["part", "partners"]) assert.deepEqual(await after({ scope }), [403, 403, 401, 401]);
  assert.deepEqual(await after({ scope: "" }), [200, 200, 401, 200]);
  assert.equal(await strict("/address", { "x-api-key": "k2" }), 403, "a rule does not widen a key");
  assert.deepEqual(await after({ id: "b", scope: "staff", endpoint: "address", access: "denied" }), [
    403,
    200,
    401,
    200,
  ]);
});

test("a rule that denies a key's scope also applies when a user's token comes with the key", async () => {
  await using world = new AuthWorld();
  const { open, user, rules } = await start(world);
  const get = await open(`${KEYS},auth:`, { rules: true });
  const after = async (id: string, scope: string, access: "granted" | "denied", priority: number) => {
    await rules.setRule({ id, scope, service: "shop", endpoint: "*", access, priority });
    await world.clock.advance(50);
    return await get("/open", { "x-api-key": "k1", ...user });
  };
  assert.equal(await after("staff", "staff", "granted", 9), "ada,-,ada");
  assert.equal(await after("others", "*", "denied", 0), "ada,-,ada");
  for (const scope of ["", "part"]) assert.equal(await after("others", scope, "denied", 0), "ada,-,ada");
  assert.equal(await after("partners", "partner", "denied", 0), 403);
  assert.equal(await after("exception", "partner", "granted", 1), "ada,-,ada");
});

test("a method gets the client's address, which the client cannot choose", async () => {
  await using world = new AuthWorld();
  const { open } = await start(world);
  const [direct, proxied] = [await open("none"), await open("none", { trustedProxies: 1 })];
  const headers = {
    "muon-client-address": "198.51.100.1",
    "x-forwarded-for": "198.51.100.2, [2001:DB8::7]:443",
  };
  assert.equal(await direct("/address", headers, "[::ffff:192.0.2.1]:1234"), "192.0.2.1");
  assert.equal(await direct("/address", headers, ""), "-");
  assert.equal(await proxied("/address", headers), "2001:db8::7");
  assert.equal(await proxied("/address", { "x-forwarded-for": "unknown" }), "192.0.2.1");
});

test("the rate limit counts a client once, whatever its port and its address within a /64", async () => {
  await using world = new AuthWorld();
  const get = await (await start(world)).open("none", { trustedProxies: 1, rate: "1/m" });
  for (
    const [first, ...same] of [
      ["192.0.2.2:50001", "192.0.2.2:50002", "192.0.2.2", "::ffff:192.0.2.2"],
      ["::ffff:192.0.2.3"],
      ["2001:db8::1", "[2001:db8::2]:80", "2001:0DB8:0:0:ffff:1:2:3"],
      ["2001:db8:0:1::1"],
    ]
  ) {
    assert.equal(await get("/address", { "x-forwarded-for": first }), ipOf(first));
    for (const address of same) {
      assert.equal(await get("/address", { "x-forwarded-for": address }), 429, address);
    }
  }
});

test("each way to write an IPv6 address gives the same address and network", () => {
  const random = seeded(1);
  for (let round = 0; round < 500; round++) {
    const groups = Array.from(
      { length: 8 },
      () => random.next() < 0.5 ? 0 : Math.floor(random.next() * 0xffff),
    );
    const plain = groups.map((group) => group.toString(16));
    const ip = ipOf(plain.join(":"));
    const long = plain.map((group) => group.padStart(4, "0").toUpperCase()).join(":");
    for (const form of [ip, long, `[${long}]`, `[${ip}%eth0]:80`]) assert.equal(ipOf(form), ip, form);
    assert.equal(networkOf(ip), `${plain.slice(0, 4).join(":")}::/64`);
  }
  for (const wrong of ["", "unknown", "1.2.3", "1.2.3.256", "host:80", ":::", "::1]@a[", "12345"]) {
    assert.equal(ipOf(wrong), undefined, wrong);
  }
});

test("users of two issuers with the same subject each have their own rate", async () => {
  await using world = new AuthWorld();
  await world.serve((service) => service.handle(Shop));
  const authorize = ({ header }) => ({
    name: "ada",
    metadata: { "muon-account-issuer": header("x-issuer") },
  });
  const options = { mesh: await world.mesh(), clock: world.clock, rate: "1/h", trustedProxies: 0 };
  await using gateway = await testGateway({ ...options, authorize });
  const statuses = [];
  for (const issuer of ["a", "b", "a"]) {
    const request = new Request("http://localhost/address", { headers: { "x-issuer": issuer } });
    statuses.push((await gateway.fetch(request)).status);
  }
  assert.deepEqual(statuses, [200, 200, 429]);
});
