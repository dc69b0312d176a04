/** What the OpenAPI document says about guards, the statuses of errors and the site. */
// test: heavy
import { Validator } from "@seriousme/openapi-schema-validator";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { allow, allowAnyone, allowPublic, auth, describeGuard } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { apiDoor, publicDoor } from "../../tests/support/entry_points.ts";
import { defineWeb, openApiDocument, openApiHandler } from "../site/mod.ts";
import { knownGuards, OpenApiSecurity } from "./internal/openapi_security.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const validator = new Validator();
const pass = (next) => next;
const partner = describeGuard(pass, {
  accepts: [{ header: "X-Partner" }, { cookie: "partner" }],
  denies: true,
});
const TOKEN = [{ bearer: [] }, { tokenCookie: [] }];

function shopWith(options = {}, ofLogin = [allowPublic]) {
  @Service("shop", options)
  class Shop {
    @Method({ http: "GET /login", output: z.string(), interceptors: ofLogin })
    login(_, ctx) {
      return ctx.use(auth).issue({ id: "ada" });
    }

    @Method({ http: "GET /me", interceptors: [allow("*")] })
    me() {}

    @Method({
      http: "GET /order",
      input: z.object({ n: z.int() }),
      errors: { SoldOut: { status: "not_found" } },
      interceptors: [allow("orders:write")],
    })
    order() {}

    @Method({ http: "GET /feed", interceptors: [allowAnyone] })
    feed() {}

    @Method({ http: "GET /ruled", interceptors: [allow()] })
    ruled() {}

    @Method({ http: "GET /both", interceptors: [partner, allow("*")] })
    both() {}
  }
  return Shop;
}

async function documentAt(door) {
  const document = await (await door.fetch(new Request("http://localhost/openapi.json"))).json();
  assert.deepEqual(await validator.validate(structuredClone(document)), { valid: true });
  return document;
}

/** Returns the document of a site, which must be the same at a public port, at a gateway and on the edge. */
async function documentOf(shop, site = {}, process = {}) {
  const web = defineWeb({ handlers: [openApiDocument], ...site });
  const options = { ...inMemory(), log: SILENT, web, publicAddress: "127.0.0.1:0", ...process };
  await using service = createService(options).handle(shop);
  await service.start();
  await using gateway = await testGateway({ mesh: service, web });
  const document = await documentAt(gateway);
  assert.deepEqual(await (await fetch(`http://${service.publicAddress}/openapi.json`)).json(), document);
  const onEdge = edge([shop], { log: SILENT, web, settings: { kv: "memory" }, ...process });
  assert.deepEqual(await documentAt(onEdge), document);
  return document;
}

const each = ({ paths }, read) =>
  Object.fromEntries(Object.entries(paths).map(([path, { get }]) => [path, read(get)]));
const securityIn = (document) => each(document, ({ security }) => security);
const errorsIn = (document) =>
  each(document, ({ responses }) => Object.keys(responses).filter((status) => status >= 400).join());

test("each operation names the credentials of its guards", async () => {
  const document = await documentOf(shopWith());
  assert.deepEqual(securityIn(document), {
    "/login": undefined,
    "/me": TOKEN,
    "/order": [{ bearer: ["orders:write"] }, { tokenCookie: ["orders:write"] }],
    "/feed": [...TOKEN, {}],
    "/ruled": [...TOKEN, {}],
    "/both": TOKEN.flatMap((
      token,
    ) => [{ "header.x-partner": [], ...token }, { "cookie.partner": [], ...token }]),
  });
  assert.equal(document.security, undefined);
  assert.deepEqual(document.info, { title: "muon", version: "1" });
  const { bearer, tokenCookie, ...own } = document.components.securitySchemes;
  assert.deepEqual([bearer.scheme, tokenCookie.in, tokenCookie.name], [
    "bearer",
    "cookie",
    "__Host-muon-token",
  ]);
  assert.deepEqual(own, {
    "header.x-partner": { type: "apiKey", in: "header", name: "x-partner" },
    "cookie.partner": { type: "apiKey", in: "cookie", name: "partner" },
  });
});

test("the guards of a class and of the process count for each method", async () => {
  const guarded = { interceptors: [allow("staff")] };
  for (
    const document of [
      await documentOf(shopWith(guarded, [])),
      await documentOf(shopWith({}, []), {}, guarded),
    ]
  ) {
    const security = securityIn(document);
    for (const path of ["/login", "/me", "/feed"]) {
      assert.deepEqual(security[path], [{ bearer: ["staff"] }, { tokenCookie: ["staff"] }], path);
    }
    assert.deepEqual(security["/order"][0], { bearer: ["staff", "orders:write"] });
  }
});

test("an operation needs the credentials of the gateway together with those of its guards", async () => {
  const securityWith = async (auth) => {
    const document = await documentOf(shopWith(), { handlers: [openApiHandler({ auth })] });
    return { ...securityIn(document), all: document.security };
  };
  const keys = await securityWith("keys:keys.txt");
  assert.deepEqual([keys.all, keys["/login"]], [[{ apiKey: [] }, { bearer: [] }], undefined]);
  // A key in `authorization` leaves no room for the token.
  assert.deepEqual(keys["/me"], [{ apiKey: [], token: [] }, { apiKey: [], tokenCookie: [] }]);
  const tokens = await securityWith("https://id.example");
  assert.deepEqual([tokens["/me"], tokens["/feed"]], [TOKEN, TOKEN]);
});

test("beside Basic, a token fits only into the cookie", () => {
  const security = new OpenApiSecurity("none");
  assert.deepEqual(security.of([{ accepts: ["basic"] }, { accepts: ["token"] }]), [{
    basic: [],
    tokenCookie: [],
  }]);
  assert.deepEqual(security.schemes.basic, { type: "http", scheme: "basic" });
});

test("a guard shares the gateway's scheme for its header, and not for a cookie of that name", () => {
  const accepts = [{ header: "X-Api-Key" }, { cookie: "x-api-key" }];
  assert.deepEqual(new OpenApiSecurity("none").of([{ accepts }]), [{ apiKey: [] }, {
    "cookie.x-api-key": [],
  }]);
});

test("the document of a site knows --api_auth, and the door takes what it names", async () => {
  const web = defineWeb({ handlers: [openApiDocument] });
  await using own = await publicDoor([shopWith()], { web });
  await using api = await apiDoor(web, "--api_auth auth:,none");
  const { security, components } = JSON.parse((await api.send("GET /openapi.json")).text);
  assert.deepEqual(security, [{ bearer: [] }, {}]);
  const token = JSON.parse((await own.send("GET /login")).text);
  const cookie = `${components.securitySchemes.tokenCookie.name}=${token}`;
  const statuses = [{}, { authorization: `Bearer ${token}` }, { cookie }].map(async (headers) =>
    (await own.send("GET /me", { headers })).status
  );
  assert.deepEqual(await Promise.all(statuses), [401, 204, 204]);
});

test("a gateway notices a node that changes only its guards", async () => {
  const options = { ...inMemory(), log: SILENT };
  await using mesh = await connect(options);
  await using gateway = await testGateway({ mesh });
  const steps = [[{}, ""], [{ interceptors: [allow("*")] }, "401"]];
  for (const [ofClass, ofLogin] of steps) {
    await using service = createService(options).handle(shopWith(ofClass, ofClass.interceptors && []));
    await service.start();
    await until(() => gateway.routes.methods.length > 0);
    const errors = errorsIn(await documentAt(gateway));
    assert.deepEqual([errors["/login"], errors["/me"]], [ofLogin, "401"]);
    await service.stop();
    await until(() => gateway.routes.methods.length === 0);
  }
});

test("the document lists the statuses of refusals and of declared errors", async () => {
  const all = {
    "/login": "",
    "/me": "401",
    "/order": "400,401,403,404",
    "/feed": "401",
    "/ruled": "401,403",
    "/both": "401,403",
  };
  const hook = { errors: () => assert.fail("the document must not call the hook") };
  assert.deepEqual(errorsIn(await documentOf(shopWith())), all);
  const withHook = await documentOf(shopWith(), hook);
  assert.deepEqual(errorsIn(withHook), all);
  assert.deepEqual(withHook.paths["/order"].get.responses[404].content, {
    "application/json": { schema: {} },
  });
});

test("a site declares its title, and the form and the statuses of its own errors", async () => {
  const info = { title: "Shop", version: "2.1", description: "Sells tea" };
  const schema = z.object({ problem: z.string() }).meta({ id: "Problem" });
  const handler = openApiHandler({
    ...info,
    errors: { schema, statuses: { invalid_argument: 422, SoldOut: 410 } },
  });
  const document = await documentOf(shopWith(), { errors: () => undefined, handlers: [handler] });
  assert.deepEqual(document.info, info);
  assert.equal(errorsIn(document)["/order"], "401,403,410,422");
  for (
    const { content } of [document.paths["/order"].get.responses[422], document.components.responses.Error]
  ) {
    assert.deepEqual(content["application/json"].schema, { $ref: "#/components/schemas/Problem" });
  }
  assert.throws(() => openApiHandler({ version: 2 }), /"version" of openApiHandler must be a string/);
  assert.throws(() => openApiHandler({ errors: { statuses: { SoldOut: 200 } } }), /SoldOut must be from 400/);
});

test("a described guard still guards, and its description is checked", async () => {
  const refuse = () => () => Promise.reject(new Error("refused"));
  await assert.rejects(describeGuard(refuse, { accepts: ["basic"] })(() => "passed")({}), /refused/);
  assert.deepEqual(Object.keys(refuse), []);
  const ofMuon = allow("*");
  assert.equal(describeGuard(ofMuon, { accepts: ["token"] }).checksWith, ofMuon.checksWith);
  assert.throws(() => describeGuard(undefined, { accepts: ["token"] }), /needs an interceptor/);
  for (
    const accepts of [undefined, [], ["bearer"], [{ header: "a b" }], [{ query: "key" }], [{
      header: "a",
      cookie: "b",
    }]]
  ) {
    assert.throws(() => describeGuard(pass, { accepts }), /accepts must be a list/);
  }
});

test("what a later release or another program says about guards is read as far as it is known", () => {
  assert.deepEqual(knownGuards("token"), []);
  assert.deepEqual(
    knownGuards([null, { accepts: ["passkey"] }, { accepts: [{ query: "a" }, "token"], scopes: 1 }]),
    [
      { accepts: ["token"], optional: false, scopes: [], denies: undefined },
    ],
  );
});
