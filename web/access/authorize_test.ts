import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { Issuers } from "../../tests/support/fakes/issuers.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { type Authorize, authorizeBy, type AuthorizeRequest, type Called } from "./authorize.ts";

const METHOD: Called = {
  record: { name: "shop.orders" },
  method: { name: "Orders.Place", request: null, response: null, metadata: { member: "place" } },
};

function requestWith(headers: Record<string, string>): AuthorizeRequest {
  return {
    header: (name) => headers[name] ?? null,
    address: "192.0.2.1",
    service: "shop.orders",
    method: "place",
  };
}

/** What a request gets: the account's name, or the status of the error. */
async function resultOf(authorize: Authorize | undefined, headers: Record<string, string>): Promise<string> {
  try {
    return (await authorize!(requestWith(headers), METHOD)).name;
  } catch (error) {
    return MuonError.from(error).status;
  }
}

const clock = new VirtualClock();
const options = { mesh: {}, system: createVirtualSystem({ clock }), log: SILENT, setting: () => undefined };

describe("keys", () => {
  const lineOf = (name: string, key: string, patterns = "") =>
    `${name} ${createHash("sha256").update(key).digest("hex")} ${patterns}\n`;

  test("a key says who calls, and what the caller may call", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-keys-"));
    const path = join(folder, "keys.txt");
    try {
      await writeFile(path, `# partners\n\n${lineOf("acme", "k1")}${lineOf("other", "k2", "shop.catalog")}`);
      const logged: string[] = [];
      const changes: unknown[] = [];
      const log = {
        ...SILENT,
        error: (message: string) => void logged.push(message),
        warn: (_: string, { added, removed }) => void changes.push([added, removed]),
      };
      const authorize = await authorizeBy(`keys:${path}`, { ...options, log });
      assert.equal(await resultOf(authorize, { authorization: "Bearer k1" }), "acme");
      assert.equal(await resultOf(authorize, { "x-api-key": "k1" }), "acme");
      assert.equal(await resultOf(authorize, { "x-api-key": "k2" }), "permission_denied");
      assert.equal(await resultOf(authorize, { "x-api-key": "k3" }), "unauthenticated");
      assert.equal(await resultOf(authorize, {}), "unauthenticated");

      await writeFile(path, `typo\n${lineOf("new", "k3")}`);
      await clock.advance(1_001);
      assert.equal(
        await resultOf(authorize, { "x-api-key": "k1" }),
        "unauthenticated",
        "a removed key is refused",
      );
      assert.equal(await resultOf(authorize, { "x-api-key": "k3" }), "new");

      await rm(path);
      await clock.advance(1_001);
      assert.equal(await resultOf(authorize, { "x-api-key": "k3" }), "unauthenticated", "the file is gone");
      assert.deepEqual(logged, ["an API key is ignored", "cannot read the API keys; all keys are refused"]);
      assert.deepEqual(changes, [["new", "acme, other"], ["", "new"]]);

      await writeFile(path, "acme secret\n");
      await assert.rejects(
        authorizeBy(`keys:${path}`, options),
        /Line 1 of .*keys\.txt must have a name/,
      );
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  test("a mistake in the file gives a key no more rights, and the log names what has changed", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-keys-"));
    const path = join(folder, "keys.txt");
    const logged: string[] = [];
    const record = (...line: unknown[]) => void logged.push(JSON.stringify(line));
    const rest = lineOf("b", "k2", "shop.x") + lineOf("c", "k2") + lineOf("d", "k3") +
      lineOf("e", "k3", "shop.x");
    try {
      await writeFile(path, lineOf("a", "k1", "shop.*,!shop.orders.Place") + rest);
      const log = { ...SILENT, error: record, warn: record };
      const authorize = await authorizeBy(`keys:${path}`, { ...options, log });
      for (const key of ["k1", "k2", "k3"]) {
        assert.equal(await resultOf(authorize, { "x-api-key": key }), "permission_denied", key);
      }
      assert.match(logged.join(), /lines":"2, 3".*lines":"4, 5"/);
      await writeFile(path, lineOf("a", "k1") + rest);
      await clock.advance(1_001);
      assert.equal(await resultOf(authorize, { "x-api-key": "k1" }), "a");
      assert.match(logged.at(-1), /"added":"","removed":"","changed":"a"/);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  test("the file may have quotes, comments, and the byte order mark and line ends of Windows", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-keys-"));
    const path = join(folder, "keys.txt");
    const text = lineOf("a", "k1", "'shop.orders, shop.x'") + lineOf("b", "k2", '"shop.x" # later') +
      lineOf("c", "k3", "# all") + lineOf("d", "k4", "''");
    const windows = `\ufeff${text.replaceAll("\n", "\r\n")}`;
    try {
      await writeFile(path, Buffer.from(windows, "utf16le"));
      await assert.rejects(authorizeBy(`keys:${path}`, options), /it is not UTF-8/);
      for (const saved of [text, text.replaceAll("\n", "\r"), windows]) {
        await writeFile(path, saved);
        const authorize = await authorizeBy(`keys:${path}`, options);
        const results = ["k1", "k2", "k3", "k4"].map((key) => resultOf(authorize, { "x-api-key": key }));
        assert.deepEqual(await Promise.all(results), ["a", "permission_denied", "c", "permission_denied"]);
      }
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});

test("with jwks:, a token must have one of its keys, the issuer and the audience, and not have expired", async () => {
  await using world = new AuthWorld();
  const issuers = new Issuers(world.clock);
  const sign = await issuers.add("https://login.example", { issuer: "ours" });
  const forge = await issuers.add("https://other.example", { issuer: "ours" });
  const warned: string[] = [];
  const log = { ...SILENT, warn: (...line: unknown[]) => void warned.push(JSON.stringify(line)) };
  const how = { ...options, mesh: await world.mesh(), system: issuers.system(), log, audience: "shop" };
  const by = (more: object, url = "https://login.example/keys") =>
    authorizeBy(`jwks:${url}`, { ...how, ...more });
  const token = async (claims = {}, signer = sign) => ({
    authorization: `Bearer ${await signer({ aud: "shop", ...claims })}`,
  });
  const authorize = await by({ issuer: "ours" });
  assert.equal(await resultOf(authorize, await token()), "ada");
  for (const claims of [{ iss: "theirs" }, { aud: "other" }, { exp: 1 }, { sub: "" }, { sub: "a\nb" }]) {
    assert.equal(await resultOf(authorize, await token(claims)), "unauthenticated");
  }
  assert.equal(await resultOf(authorize, await token({}, forge)), "unauthenticated");
  assert.equal(await resultOf(authorize, { authorization: "Bearer x.y.z" }), "unauthenticated");
  assert.equal(await resultOf(authorize, {}), "unauthenticated");
  assert.equal(
    await resultOf(await by({ issuer: "ours", audience: "any" }), await token({ aud: "other" })),
    "ada",
  );
  assert.equal(await resultOf(authorize, await token({ iss: "third" })), "unauthenticated");
  assert.deepEqual(warned, ['["a token of another issuer was refused",{"iss":"theirs","expected":"ours"}]']);
  const down = await by({ issuer: "ours" }, "https://login.example/none");
  assert.equal(await resultOf(down, await token()), "unavailable");
  assert.equal(await resultOf(down, { authorization: "Bearer a-wrong-key" }), "unauthenticated");
  await assert.rejects(by({}), /name the claim iss of your tokens with --api_issuer/);
});

test("a service can decide who may call", async () => {
  const Question = z.object({ token: z.string(), service: z.string(), method: z.string() });
  @Service("acme.auth")
  class Auth {
    @Method({ input: Question, output: z.object({ name: z.string() }).nullable() })
    authorize({ token, service, method }: z.infer<typeof Question>) {
      if (token === "bug") throw new Error("no database");
      if (token === "guest") throw new MuonError("permission_denied", `guests may not ${method}`);
      return token === "good" ? { name: `ada of ${service}` } : null;
    }
  }
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(memory).handle(Auth);
  await service.start();
  await using mesh = await connect(memory);
  const authorize = await authorizeBy("acme.auth", { ...options, mesh });
  const results = ["good", "bad", "guest", "bug"].map((token) =>
    resultOf(authorize, { authorization: `Bearer ${token}` })
  );
  assert.deepEqual(await Promise.all(results), [
    "ada of shop.orders",
    "unauthenticated",
    "permission_denied",
    "unavailable",
  ]);
  assert.equal(await resultOf(authorize, {}), "unauthenticated");
});
