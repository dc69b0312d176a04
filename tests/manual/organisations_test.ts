/** The application of examples/organisations keeps its organisations apart. */
// test: heavy
import assert from "node:assert/strict";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { sessions } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { createSocketClient } from "../../web/client/sockets.ts";
import { defineWeb, typedCalls } from "../../web/site/mod.ts";
import { blockWith } from "../support/project.ts";

// Inside the tree, so that the files find the package as their readers' files do.
const folder = join(ROOT, "tests", `.scratch-organisations-${process.pid}`);
const FILES = ["data.ts", "guard.ts", "teams.ts", "notes.ts", "erasure.ts"];
const exampleFile = (name) => readFile(join(ROOT, "examples/organisations", name), "utf8");
const BUCKETS = ["members", "apiKeys", "invitations", "notes", "changes"];

test("the guide quotes the example", async () => {
  const quoted = await blockWith("docs/guides/organisations.md", "// data.ts");
  assert.equal(quoted, `// data.ts\n${await exampleFile("data.ts")}`);
});

describe("the application for several organisations", () => {
  const app = {};
  let service;

  before(async () => {
    await mkdir(folder);
    // The erasure begins at once.
    for (const file of FILES) {
      await writeFile(join(folder, file), (await exampleFile(file)).replace("60_000", "1"));
    }
    for (const file of FILES) Object.assign(app, await import(pathToFileURL(join(folder, file)).href));
    @Service("echo", { interceptors: app.role("member") })
    class Echo {
      @Method({ kind: "bidi", input: app.Org, output: app.Org, http: "GET /orgs/:org/echo" })
      async *echo(items) {
        yield* items;
      }
    }
    const web = defineWeb({ handlers: [typedCalls] });
    service = createService({ ...inMemory(), log: SILENT, web, publicAddress: "127.0.0.1:0" })
      .handle(Echo).handle(app.Teams).handle(app.Notes).handle(app.Erasure);
    await service.start();
  });
  after(async () => {
    await service?.stop();
    await rm(folder, { recursive: true, force: true });
  });

  function request(caller, route, body?) {
    const [method, path] = route.split(" ");
    const headers = { ...caller, ...body && { "content-type": "application/json" } };
    return fetch(`http://${service.publicAddress}${path}`, { method, headers, body: JSON.stringify(body) });
  }

  async function call(caller, route, body?) {
    const response = await request(caller, route, body);
    const text = await response.text();
    assert.ok(response.ok, `${route}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  async function statusOf(caller, route, body?) {
    const response = await request(caller, route, body);
    await response.body?.cancel();
    return response.status;
  }

  async function logIn(id = crypto.randomUUID()) {
    return { authorization: `Bearer ${await service.use(sessions).start({ id })}` };
  }

  /** Creates an organisation with one of each kind of entry. Its only note is its name. */
  async function found(name) {
    const memberId = crypto.randomUUID();
    const [admin, member] = [await logIn(), await logIn(memberId)];
    const org = await call(admin, "POST /orgs", { name });
    const path = `/orgs/${org}`;
    const invite = () => call(admin, `POST ${path}/invite`, { role: "member" });
    const keyFor = async (role) => ({ "x-api-key": await call(admin, `POST ${path}/keys`, { role }) });
    await call(member, `POST ${path}/join`, { secret: await invite() });
    await call(member, `POST ${path}/notes`, { text: name });
    const [adminKey, memberKey, code] = [await keyFor("admin"), await keyFor("member"), await invite()];
    return { org, path, admin, member, memberId, adminKey, memberKey, code };
  }

  const textsOf = (notes) => notes.map(({ text }) => text);
  const newest = async (caller, { path }) => textsOf(await call(caller, `GET ${path}/notes`));
  const adminRoutes = ({ path }) => [
    [`POST ${path}/keys`, { role: "admin" }],
    [`POST ${path}/invite`, { role: "admin" }],
    [`DELETE ${path}`],
  ];
  const allRoutes = ({ path }) => [
    [`GET ${path}/notes`],
    [`GET ${path}/live`],
    [`POST ${path}/notes`, { text: "foreign" }],
    ...adminRoutes({ path }),
  ];
  const entriesOf = ({ org }) =>
    Promise.all(BUCKETS.map((name) => Array.fromAsync(service.use(app[name]).list({ prefix: `${org}/` }))));

  /** Opens the stream of an organisation, and waits for its first list. */
  async function follow(caller, { path }) {
    const response = await request({ ...caller, accept: "text/event-stream" }, `GET ${path}/live`);
    assert.equal(response.status, 200);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    const stream = { text: "", hasEnded: false, [Symbol.asyncDispose]: () => reader.cancel() };
    void (async () => {
      for (let part = await reader.read(); !part.done; part = await reader.read()) stream.text += part.value;
      stream.hasEnded = true;
    })();
    await until(() => stream.text.includes('"text"'));
    return stream;
  }

  test("no member and no key of one organisation reaches another", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const stored = await entriesOf(beta);
    for (const [route, body] of allRoutes(beta)) {
      for (const caller of [acme.admin, acme.member, acme.adminKey, { ...acme.admin, ...acme.adminKey }]) {
        assert.equal(await statusOf(caller, route, body), 403, route);
      }
      assert.equal(await statusOf({}, route, body), 401, route);
    }
    assert.deepEqual(await entriesOf(beta), stored);
    assert.deepEqual([await newest(acme.memberKey, acme), await newest(beta.member, beta)], [["acme"], [
      "beta",
    ]]);
  });

  test("a body or a query that names another organisation than the path does not reach it", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const stored = await entriesOf(beta);
    for (const [inPath, { org }] of [[acme, beta], [beta, acme]]) {
      await statusOf(acme.admin, `POST ${inPath.path}/notes`, { org, text: "foreign" });
      await statusOf(acme.admin, `POST ${inPath.path}/keys`, { org, role: "admin" });
      assert.doesNotMatch(
        await (await request(acme.admin, `GET ${inPath.path}/notes?org=${org}`)).text(),
        /beta/,
      );
    }
    assert.deepEqual(await entriesOf(beta), stored);
  });

  test("a role holds only in its organisation", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    await call(acme.admin, `POST ${beta.path}/join`, { secret: beta.code });
    for (const caller of [acme.admin, beta.member, beta.memberKey]) {
      assert.deepEqual(await newest(caller, beta), ["beta"]);
      for (const [route, body] of adminRoutes(beta)) {
        assert.equal(await statusOf(caller, route, body), 403, route);
      }
    }
  });

  test("an invitation admits one user to one organisation, and is neither a login nor a key", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const { code } = acme;
    const guests = [await logIn(), await logIn(), await logIn()];
    assert.equal(await statusOf(guests[0], `POST ${beta.path}/join`, { secret: code }), 404);
    assert.equal(await statusOf({ authorization: `Bearer ${code}` }, `GET ${acme.path}/notes`), 401);
    assert.equal(await statusOf({ "x-api-key": code }, `GET ${acme.path}/notes`), 403);
    await Promise.all(guests.map((guest) => statusOf(guest, `POST ${acme.path}/join`, { secret: code })));
    const statusesIn = async ({ path }) =>
      (await Promise.all(guests.map((guest) => statusOf(guest, `GET ${path}/notes`)))).sort();
    assert.deepEqual([await statusesIn(acme), await statusesIn(beta)], [[200, 403, 403], [403, 403, 403]]);
  });

  test("the store has no key and no code", async () => {
    const acme = await found("acme");
    const stored = JSON.stringify(await entriesOf(acme));
    for (const secret of [acme.code, acme.adminKey["x-api-key"]]) {
      assert.ok(stored.includes(app.keyOf(acme.org, secret)) && !stored.includes(secret));
    }
  });

  test("the list has the newest 20 notes", async () => {
    const acme = await found("acme");
    for (let n = 0; n < 25; n++) {
      await service.use(app.notes).set(`${acme.org}/${n}`, { org: acme.org, text: `${n}`, at: new Date(n) });
    }
    assert.deepEqual(await newest(acme.member, acme), [
      "acme",
      ...Array.from({ length: 19 }, (_, n) => `${24 - n}`),
    ]);
  });

  test("a stream has only its organisation's notes, and ends for a removed member or key", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    await using ofMember = await follow(acme.member, acme);
    await using ofKey = await follow(acme.memberKey, acme);
    await using ofBeta = await follow(beta.member, beta);
    await call(beta.admin, `POST ${beta.path}/notes`, { text: "beta 2" });
    await call(acme.admin, `POST ${acme.path}/notes`, { text: "acme 2" });
    await until(() => ofMember.text.includes("acme 2") && ofKey.text.includes("acme 2"));

    await service.use(app.members).delete(`${acme.org}/${acme.memberId}`);
    await service.use(app.apiKeys).delete(app.keyOf(acme.org, acme.memberKey["x-api-key"]));
    for (const caller of [acme.member, acme.memberKey]) {
      assert.equal(await statusOf(caller, `GET ${acme.path}/notes`), 403);
    }
    await until(() => ofMember.hasEnded && ofKey.hasEnded);
    await call(beta.admin, `POST ${beta.path}/notes`, { text: "beta 3" });
    await until(() => ofBeta.text.includes("beta 3"));
    assert.doesNotMatch(ofMember.text + ofKey.text, /beta/);
    assert.doesNotMatch(ofBeta.text, /acme/);
  });

  test("a key opens a stream through the query, and only in its organisation", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const statusAt = ({ path }) =>
      statusOf(
        { accept: "text/event-stream" },
        `GET ${path}/live?access_token=${acme.memberKey["x-api-key"]}`,
      );
    assert.deepEqual([await statusAt(acme), await statusAt(beta)], [200, 403]);
  });

  test("a key opens a socket only in its organisation, until the key is removed", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const token = acme.memberKey["x-api-key"];
    const client = createSocketClient("echo", {
      url: `http://${service.publicAddress}`,
      routes: true,
      token,
    });
    await assert.rejects(Array.fromAsync(client.echo({ org: beta.org })), { status: "permission_denied" });

    const items = client.echo({ org: acme.org })[Symbol.asyncIterator]();
    assert.deepEqual((await items.next()).value, { org: acme.org });
    await service.use(app.apiKeys).delete(app.keyOf(acme.org, token));
    await assert.rejects(items.next(), { status: "unauthenticated" });
  });

  test("a socket with a made-up key is closed before its first item", { timeout: 30_000 }, async () => {
    const { org, path } = await found("acme");
    for (const key of ["key_nope", `key_${org}_nope`]) {
      const socket = new WebSocket(`ws://${service.publicAddress}${path}/echo?access_token=${key}`);
      const { code } = await new Promise((resolve) => socket.onclose = resolve);
      assert.equal(code, 1008);
    }
  });

  test("a later item of a stream cannot name another organisation", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const inputs = (async function* () {
      yield* [{ org: acme.org }, { org: beta.org }];
    })();
    const outputs = service.client("echo").echo(inputs, { metadata: acme.memberKey });
    await assert.rejects(Array.fromAsync(outputs), { status: "permission_denied" });
  });

  test("an erasure removes all entries of one organisation, and none of another", async () => {
    const [acme, beta] = [await found("acme"), await found("beta")];
    const stored = await entriesOf(beta);
    assert.ok(stored.every((entries) => entries.length > 0));
    await call(acme.adminKey, `DELETE ${acme.path}`);
    await until(async () => (await entriesOf(acme)).flat().length === 0);
    assert.equal(await service.use(app.orgs).get(acme.org), undefined);
    assert.deepEqual(await entriesOf(beta), stored);
  });

  test("a closed organisation refuses its members while their entries still exist", async () => {
    const acme = await found("acme");
    await service.use(app.orgs).delete(acme.org);
    for (const [route, body] of allRoutes(acme)) {
      for (const caller of [acme.admin, acme.adminKey]) {
        assert.equal(await statusOf(caller, route, body), 403, route);
      }
    }
  });
});
