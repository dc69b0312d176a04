/** The providers `store` and `oidc`, and `muon.auth`, against the packages oidc-provider and openid-client. */
import assert from "node:assert/strict";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, test } from "node:test";
import * as client from "openid-client";
import { z } from "zod";
import { type Context, Method, Service } from "../../mod.ts";
import { system } from "../../preset.ts";
import { type AuthHarness, testAuth } from "../../testing/conformance/auth.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { accountOf, allow, auth, osCredentials, serviceToken } from "../mod.ts";
import { authDefinition, serveOs } from "../services.ts";

// The package has no types.
const PROVIDER = "oidc-provider";
const { default: Provider } = await import(PROVIDER);
const machine = await system();
const API = "https://shop.example";
const SECRET = "a secret: with + and %";
const CALLBACK = "https://app.example/callback";

/** Options of a process with the real network and the world's clock. */
function real({ clock }: AuthWorld, settings: Record<string, string> = {}) {
  return { system: { ...machine, clock }, environment: false, settings };
}

function discover(issuer: string, id: string, how: client.ClientAuth): Promise<client.Configuration> {
  return client.discovery(new URL(issuer), id, undefined, how, { execute: [client.allowInsecureRequests] });
}

function harness(
  world: AuthWorld,
  own: Pick<AuthHarness, "auth" | "token" | "foreignToken" | "rotate">,
): AuthHarness {
  const { clock } = world;
  return {
    ...own,
    advance: (ms) => clock.advance(ms),
    setTime: (wall) => clock.jump(wall - clock.wall()),
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

/** Starts oidc-provider with the client `ada`. */
async function startProvider(world: AuthWorld, alg: "ES256" | "RS256" = "ES256") {
  const state = { down: false, requests: 0 };
  let handle: RequestListener;
  let keys: object[] = [];
  const server = createServer((request, response) => {
    state.requests++;
    if (state.down) response.writeHead(503).end();
    else handle(request, response);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  world.own({ [Symbol.asyncDispose]: () => Promise.resolve(server.close().closeAllConnections()) });
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const rotate = ({ keep }: { readonly keep: boolean }) => {
    const { privateKey } = alg === "ES256"
      ? generateKeyPairSync("ec", { namedCurve: "P-256" })
      : generateKeyPairSync("rsa", { modulusLength: 2_048 });
    keys = [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }, ...keep ? keys : []];
    handle = new Provider(issuer, {
      jwks: { keys },
      clients: [{
        client_id: "ada",
        client_secret: SECRET,
        grant_types: ["client_credentials", "authorization_code"],
        redirect_uris: [CALLBACK],
        id_token_signed_response_alg: alg,
      }],
      ttl: { ClientCredentials: 3_600 },
      features: {
        clientCredentials: { enabled: true },
        resourceIndicators: {
          getResourceServerInfo: (_: unknown, audience: string) => ({
            audience,
            scope: "read write",
            accessTokenFormat: "jwt",
            jwt: { sign: { alg } },
          }),
        },
      },
    }).callback();
    return Promise.resolve();
  };
  await rotate({ keep: false });
  const ada = await discover(issuer, "ada", client.ClientSecretBasic(SECRET));
  const token = async (resource = API) =>
    (await client.clientCredentialsGrant(ada, { scope: "read write", resource })).access_token;
  const settings = { auth: issuer, auth_audience: API };
  return { state, ada, settings, rotate, token, auth: (await world.mesh(real(world, settings))).use(auth) };
}

/** Starts muon.auth with the account `ada`. */
async function startMuonAuth(world: AuthWorld, settings: Record<string, string> = {}) {
  const service = await world.serve((one) => serveOs(one, ["auth"]), real(world, settings));
  const admin = service.client(authDefinition, { credentials: service.use(osCredentials) });
  const { secret = "" } = await admin.createAccount({ id: "ada", scopes: ["read", "write"] });
  return { service, admin, secret, issuer: `http://${service.address}` };
}

for (const name of ["store", "muon.auth as an OpenID provider"]) {
  testAuth({
    name,
    async create() {
      const world = new AuthWorld();
      const { service, admin, secret, issuer } = await startMuonAuth(world);
      const ada = await discover(issuer, "ada", client.ClientSecretPost(secret));
      const other = await world.mesh({ settings: { auth: `store:${issuer}`, auth_audience: "other" } });
      return harness(world, {
        auth: (await world.mesh(real(world, name === "store" ? {} : { auth: issuer }))).use(auth),
        token: async () =>
          name === "store"
            ? await service.use(auth).issue({ id: "ada", scopes: ["read", "write"] })
            : (await client.clientCredentialsGrant(ada)).access_token,
        foreignToken: () => other.use(auth).issue({ id: "ada" }),
        rotate: ({ keep }) => admin.rotateKey(keep ? {} : { grace: 0 }),
      });
    },
  });
}

testAuth({
  name: "oidc with oidc-provider",
  async create() {
    const world = new AuthWorld();
    const provider = await startProvider(world);
    return harness(world, { ...provider, foreignToken: () => provider.token("https://other.example") });
  },
});

@Service("orders", { interceptors: [allow("write")] })
class Orders {
  @Method({ output: z.string() })
  place(_: void, ctx: Context) {
    return accountOf(ctx)!.id;
  }
}

/** Does what a browser does on the provider's pages, and returns the URL that it is sent back to. */
async function signIn(start: URL, login: string): Promise<URL> {
  const cookies = new Map<string, string>();
  const prompts = ["login", "consent"];
  let url = start;
  while (!url.href.startsWith(CALLBACK)) {
    const response = await fetch(url, {
      redirect: "manual",
      headers: { cookie: [...cookies.values()].join("; ") },
      ...url.pathname.startsWith("/interaction") &&
        { method: "POST", body: new URLSearchParams({ prompt: prompts.shift()!, login, password: "x" }) },
    });
    assert.equal(response.status, 303, await response.text());
    for (const cookie of response.headers.getSetCookie()) {
      cookies.set(cookie.split("=")[0]!, cookie.split(";")[0]!);
    }
    url = new URL(response.headers.get("location")!, url);
  }
  return url;
}

describe("with oidc-provider", () => {
  test("a person signs in by the code flow; the access token is accepted, the ID token is not", async () => {
    await using world = new AuthWorld();
    const { ada, auth } = await startProvider(world, "RS256");
    const pkceCodeVerifier = client.randomPKCECodeVerifier();
    const start = client.buildAuthorizationUrl(ada, {
      redirect_uri: CALLBACK,
      scope: "openid write",
      resource: API,
      code_challenge: await client.calculatePKCECodeChallenge(pkceCodeVerifier),
      code_challenge_method: "S256",
    });
    const tokens = await client.authorizationCodeGrant(ada, await signIn(start, "grace"), {
      pkceCodeVerifier,
    }, { resource: API });
    const { id, scopes } = await auth.verify(tokens.access_token);
    assert.deepEqual([id, scopes], ["grace", ["write"]]);
    await assert.rejects(auth.verify(tokens.id_token!), /it must be "https:\/\/shop.example"/);
    await assert.rejects(auth.issue({ id: "root" }), { status: "unimplemented" });
  });

  test("a service logs in with its secret", async () => {
    await using world = new AuthWorld();
    const { settings } = await startProvider(world);
    await world.serve((service) => service.handle(Orders), real(world, settings));
    const place = async (auth_secret: string) => {
      const mesh = await world.mesh({
        ...real(world, { ...settings, auth_secret }),
        callInterceptors: [serviceToken("ada", { scopes: ["write"], to: ["orders"] })],
      });
      return await mesh.client<Orders>("orders").place();
    };
    assert.equal(await place(SECRET), "ada");
    await assert.rejects(place("mistyped"), /invalid_client/);
    assert.deepEqual(world.logged(/mistyped/), []);
  });

  test("while the provider is down, known keys are used for an hour", async () => {
    await using world = new AuthWorld();
    const { auth, state, token } = await startProvider(world);
    const [known, unseen] = [await token(), await token()];
    await auth.verify(known);
    state.down = true;
    await world.clock.advance(3_500_000);
    world.clock.jump(-3_500_000);
    await auth.verify(unseen);
    await until(() => world.logged(/known keys are used/).length === 1);
    await world.clock.advance(100_000);
    assert.equal(await statusOf(auth.verify(known)), "unavailable");
    state.down = false;
    await world.clock.advance(5_000);
    await auth.verify(known);
  });

  test("a withdrawn key is noticed without a new token, and unknown keys do not flood the provider", async () => {
    await using world = new AuthWorld();
    const { auth, state, token, rotate } = await startProvider(world);
    const old = await token();
    await auth.verify(old);
    await rotate({ keep: false });
    await world.clock.advance(300_000);
    await until(async () => await statusOf(auth.verify(old)) === "unauthenticated");
    const { requests } = state;
    for (let n = 0; n < 5; n++) await assert.rejects(auth.verify(old));
    assert.equal(state.requests, requests);
  });

  test("a wrong issuer URL fails the start, a provider that is down does not", async () => {
    await using world = new AuthWorld();
    const { settings, state } = await startProvider(world);
    const start = (auth: string) => world.serve((service) => service.handle(Orders), real(world, { auth }));
    await assert.rejects(start(`${settings.auth}/realm`), /not the issuer URL .* HTTP 404/);
    state.down = true;
    await start(settings.auth);
    assert.equal(world.logged(/starts without it/).length, 1);
  });
});

describe("muon.auth", () => {
  test("openid-client gets, refreshes, inspects and revokes tokens", async () => {
    await using world = new AuthWorld();
    const { issuer, secret, admin } = await startMuonAuth(world);
    const ada = await discover(issuer, "ada", client.ClientSecretBasic(secret));
    const eve = await discover(
      issuer,
      "eve",
      client.ClientSecretPost((await admin.createAccount({ id: "eve" })).secret),
    );
    assert.equal((await client.clientCredentialsGrant(ada)).refresh_token, undefined);
    await assert.rejects(client.clientCredentialsGrant(ada, { scope: "admin" }), { error: "invalid_scope" });
    const first = (await client.clientCredentialsGrant(ada, { scope: "read offline_access" })).refresh_token!;
    await assert.rejects(client.refreshTokenGrant(eve, first), { error: "invalid_grant" });
    await assert.rejects(client.refreshTokenGrant(ada, first, { scope: "write" }), {
      error: "invalid_scope",
    });
    const { access_token, refresh_token = "" } = await client.refreshTokenGrant(ada, first);
    await assert.rejects(client.refreshTokenGrant(ada, first), { error: "invalid_grant" });
    const { active, sub, scope } = await client.tokenIntrospection(eve, access_token);
    assert.deepEqual([active, sub, scope], [true, "ada", "read"]);
    for (const token of [access_token, refresh_token]) {
      await assert.rejects(client.tokenRevocation(eve, token), { error: "unauthorized_client" });
      await client.tokenRevocation(ada, token);
    }
    assert.deepEqual(await client.tokenIntrospection(ada, access_token), { active: false });
    await assert.rejects(client.refreshTokenGrant(ada, refresh_token), { error: "invalid_grant" });
  });

  test("wrong requests get OAuth's errors, and the private key is not published", async () => {
    await using world = new AuthWorld();
    const { issuer, secret } = await startMuonAuth(world, { auth: "store:https://auth.example/" });
    const grant = "grant_type=client_credentials";
    for (
      const [path, body, expected, headers] of [
        ["token", `${grant}&client_id=ada`, "401 invalid_client"],
        ["token", `${grant}&client_id=../key&client_secret=${secret}`, "401 invalid_client"],
        ["token", grant, "401 invalid_client", { authorization: "Basic %%%" }],
        ["token", "grant_type=password", "400 unsupported_grant_type"],
        ["token", `${grant}&${grant}`, "400 invalid_request"],
        ["token", "{}", "400 invalid_request", { "content-type": "text/plain" }],
        ["introspect", "token=x", "401 invalid_client"],
        ["revoke", "token=x", "401 invalid_client"],
        ["token", `${grant}&x=${"x".repeat(40_000)}`, "400 invalid_request", { connection: "close" }],
      ] as const
    ) {
      const response = await fetch(`${issuer}/oauth2/${path}`, {
        method: "POST",
        body,
        headers: { "content-type": "application/x-www-form-urlencoded", ...headers },
      });
      assert.equal(`${response.status} ${(await response.json()).error}`, expected, body.slice(0, 80));
    }
    const read = async (name: string) => await (await fetch(`${issuer}/.well-known/${name}`)).json();
    assert.deepEqual(Object.keys((await read("jwks.json")).keys[0]).filter((name) => name.length === 1), [
      "x",
    ]);
    assert.equal(
      (await read("oauth-authorization-server")).token_endpoint,
      "https://auth.example/oauth2/token",
    );
  });

  test("changing or deleting an account revokes its tokens", async () => {
    await using world = new AuthWorld();
    const { admin, secret } = await startMuonAuth(world);
    const login = (client_secret = "") =>
      admin.token({ grant_type: "client_credentials", client_id: "ada", client_secret });
    const isActive = async ({ access_token: token }: { access_token: string }) =>
      (await admin.introspect({ token })).active;
    const first = await login(secret);
    assert.equal(await isActive(first), true);
    assert.equal(await statusOf(admin.createAccount({ id: "ada" })), "already_exists");
    const changed = await admin.updateAccount({ id: "ada", scopes: ["read"], newSecret: true });
    assert.equal(await statusOf(login(secret)), "unauthenticated");
    const [second, third] = [await login(changed.secret), await login(changed.secret)];
    await admin.revoke({ token: third.access_token });
    assert.deepEqual(await Promise.all([first, second, third].map(isActive)), [false, true, false]);
    assert.deepEqual(await admin.searchAccounts({}), { accounts: [{ id: "ada", scopes: ["read"] }] });
    await admin.deleteAccount({ id: "ada" });
    assert.equal(await isActive(second), false);
    assert.equal(await statusOf(admin.readAccount({ id: "ada" })), "not_found");
  });

  test("rules are created, changed, listed and deleted", async () => {
    await using world = new AuthWorld();
    const { admin } = await startMuonAuth(world);
    const rule = await admin.createRule({ id: "open", scope: "", service: "shop" });
    assert.equal(await statusOf(admin.createRule(rule)), "already_exists");
    assert.equal(
      await statusOf(admin.updateRule({ id: "open", access: "deny" as never })),
      "invalid_argument",
    );
    await admin.updateRule({ id: "open", priority: 3 });
    assert.deepEqual(await admin.searchRules({}), {
      rules: [{ ...rule, endpoint: "*", access: "granted", priority: 3 }],
    });
    await admin.deleteRule({ id: "open" });
    assert.equal(await statusOf(admin.readRule({ id: "open" })), "not_found");
  });
});
