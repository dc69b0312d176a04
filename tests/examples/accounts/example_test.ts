/** `examples/accounts` with Better Auth and the built package: two replicas of its site and of each service. */
// test: installs
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { SignJWT } from "jose";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { launchChromium } from "../../support/chromium.ts";
import { Project } from "../../support/project.ts";

const LONG = { timeout: 900_000 };
const GUIDE = "docs/guides/accounts.md";
const PASSWORD = "correct horse";
const OLD_SECRET = "the secret of the old application";
const exampleFile = (name) => readFile(join(ROOT, "examples/accounts", name), "utf8");

describe("examples/accounts", () => {
  const stack = new AsyncDisposableStack();
  const mailers = [];
  /** For each service, the addresses of its nodes. */
  const nodes = { notes: [], reminders: [] };
  let project, env, sites;

  before(async () => {
    project = stack.use(await Project.of("accounts"));
    await project.write("package.json", await exampleFile("package.json"));
    await project.sh("npm install --ignore-scripts");
    await project.link(["jose", "cbor-x", "typescript"]);
    await project.write("old_main.ts", (await exampleFile("main.ts")).replace("./tokens", "./old_tokens"));
    const ports = await freePorts(7);
    sites = ports.splice(0, 2).map((port) => `http://127.0.0.1:${port}`);
    env = {
      BETTER_AUTH_URL: sites[0],
      BETTER_AUTH_SECRET: crypto.randomUUID(),
      BETTER_AUTH_TELEMETRY: "0",
      OLD_JWT_SECRET: OLD_SECRET,
      NODE_ENV: "development",
    };
    const oidc = { OIDC_ISSUER: `http://127.0.0.1:${ports.pop()}`, OIDC_CLIENT_SECRET: "local" };
    await project.sh("npm run migrate", { env });
    await start("node local_provider.ts", /listens/, oidc);
    for (const [replica, site] of sites.entries()) {
      // The second replica accepts the tokens of an old application, too.
      const main = ["node --import tsx main.ts", "bun old_main.ts"][replica];
      mailers.push(await start(main, /muon: mailer/, { SERVICE: "mailer" }));
      for (const SERVICE of ["notes", "reminders"]) {
        nodes[SERVICE].push(`127.0.0.1:${ports.pop()}`);
        await start(`${main} --server_address ${nodes[SERVICE].at(-1)}`, /muon: \w+/, { SERVICE });
      }
      await startSite(site, oidc);
    }
  }, LONG);
  after(() => stack.disposeAsync(), LONG);

  async function start(command, readyLine, variables) {
    const program = stack.use(project.start(command, { env: { ...env, ...variables } }));
    await program.ready(readyLine);
    return program;
  }

  function startSite(url, variables) {
    const muon = "node node_modules/@muon/muon/dist/bin/muon.mjs";
    const command = `${muon} api --api_web web.ts --api_auth none --api_address ${new URL(url).host}`;
    return start(command, /muon api on/, variables);
  }

  let requestCount = 0;
  /** Sends a request to the replicas of the site in turn. */
  async function send(route, { body, site = sites[requestCount++ % 2], ...headers } = {}) {
    const [method, path] = route.split(" ");
    const response = await fetch(site + path, {
      method,
      headers: { ...body && { "content-type": "application/json" }, origin: site, ...headers },
      body: JSON.stringify(body),
      redirect: "manual",
    });
    const text = await response.text();
    return {
      status: response.status,
      headers: response.headers,
      value: text.startsWith("<") ? text : JSON.parse(text || "null"),
    };
  }
  // Better Auth trusts only the origin of BETTER_AUTH_URL, which a load balancer would give to both replicas.
  const post = (action, body, headers) =>
    send(`POST /api/auth/${action}`, { body, site: sites[0], ...headers });
  const statusOf = async (route, options) => (await send(route, options)).status;

  /** Returns the status of a guarded method at each node. */
  function statusesAtNodes({ authorization }, [notes, reminders] = [nodes.notes, nodes.reminders]) {
    const call = async (url, body) => {
      const headers = { authorization, "content-type": "application/json" };
      const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) });
      return (await response.json()).code ?? "ok";
    };
    return Promise.all([
      ...notes.map((node) => call(`http://${node}/notes.Notes/Mine`, {})),
      ...reminders.map((node) => call(`http://${node}/reminders.Reminders/RemindStatus`, { id: "none" })),
    ]);
  }
  const refusedEverywhere = (user) =>
    until(async () => (await statusesAtNodes(user)).every((status) => status === "unauthenticated"));

  function mailTo(email, subject) {
    const pattern = new RegExp(`Mail to ${email}: ${subject}: (.*)\n`);
    return until(() => pattern.exec(mailers.map(({ stdout }) => stdout).join(""))?.[1]);
  }
  const follow = (link) => send(`GET ${link.slice(sites[0].length)}`, { site: sites[1] });

  async function signIn(email, password = PASSWORD) {
    const { status, headers, value } = await post("sign-in/email", { email, password });
    assert.equal(status, 200);
    const cookie = headers.getSetCookie().map((line) => line.split(";")[0]).join("; ");
    return {
      id: value.user.id,
      rawToken: value.token,
      page: { cookie },
      app: { authorization: `Bearer ${headers.get("set-auth-token")}` },
    };
  }

  async function member(email) {
    await post("sign-up/email", { name: email, email, password: PASSWORD });
    assert.equal((await post("sign-in/email", { email, password: PASSWORD })).status, 403);
    await follow(await mailTo(email, "Confirm your address"));
    return await signIn(email);
  }

  test("its types hold, and the guide shows its files", LONG, async () => {
    await project.sh("node node_modules/typescript/bin/tsc -p .");
    for (const name of ["tokens.ts", "web.ts"]) {
      const title = `// src/${name}\n`;
      assert.ok((await readFile(join(ROOT, GUIDE), "utf8")).includes(title + await exampleFile(name)), name);
    }
  });

  test("a confirmed user passes the guards of all nodes, until the sign-out", LONG, async () => {
    const ada = await member("ada@example.com");
    assert.equal(await statusOf("POST /notes", { ...ada.page, body: { text: "milk" } }), 200);
    for (const headers of [ada.page, ada.page, ada.app]) {
      assert.deepEqual((await send("GET /notes", headers)).value, ["milk"]);
    }
    assert.deepEqual(await statusesAtNodes(ada.app), ["ok", "ok", "not_found", "not_found"]);

    const unsigned = { authorization: `Bearer ${ada.rawToken}` };
    for (const headers of [{}, unsigned, { cookie: "better-auth.session_token=a.%0A%E2%82%AC" }]) {
      assert.equal(await statusOf("GET /notes", headers), 401);
    }
    assert.equal(
      await statusOf("POST /notes", { ...ada.page, origin: "https://foreign.example", body: { text: "x" } }),
      403,
    );

    await post("sign-out", {}, ada.page);
    await refusedEverywhere(ada.app);
    assert.equal(await statusOf("GET /notes", ada.page), 401);
  });

  test("a run that one service starts in the other belongs to the caller", LONG, async () => {
    const [bob, eve] = [await member("bob@example.com"), await member("eve@example.com")];
    const { value: id } = await send("POST /notes", { ...bob.page, body: { text: "tea", remindIn: 1 } });
    assert.equal(await mailTo("bob@example.com", "Reminder"), "tea");
    for (const site of sites) {
      assert.equal(await statusOf(`GET /reminders/${id}`, { ...bob.page, site }), 200);
      assert.equal(await statusOf(`GET /reminders/${id}`, { ...eve.page, site }), 404);
    }
    assert.deepEqual((await send("GET /notes", eve.page)).value, []);
  });

  test("a link resets the password once, and that ends the sessions", LONG, async () => {
    const email = "kim@example.com";
    const kim = await member(email);
    await post("request-password-reset", { email, redirectTo: "/" });
    const { headers } = await follow(await mailTo(email, "Reset your password"));
    const token = new URL(headers.get("location"), sites[0]).searchParams.get("token");
    assert.equal((await post("reset-password", { token, newPassword: "another horse" })).status, 200);
    assert.equal((await post("reset-password", { token, newPassword: "a third horse" })).status, 400);
    await refusedEverywhere(kim.app);
    assert.equal(await statusOf("GET /notes", (await signIn(email, "another horse")).page), 200);
  });

  test("either of two roles may read, only one may delete, and a ban ends both", LONG, async () => {
    const [boss, helper] = [await member("boss@example.com"), await member("helper@example.com")];
    await send("POST /notes", { ...helper.page, body: { text: "mine" } });
    const [read, clear] = ["GET", "DELETE"].map((method) => `${method} /users/${helper.id}/notes`);
    assert.equal(await statusOf(read, helper.page), 403);
    assert.equal(
      (await post("admin/set-role", { userId: helper.id, role: "admin" }, helper.page)).status,
      403,
    );

    await project.sh("npm run admin boss@example.com", { env });
    const roles = { userId: helper.id, role: ["user", "support"] };
    assert.equal((await post("admin/set-role", roles, boss.page)).status, 200);
    await until(async () => (await send(read, helper.page)).value[0] === "mine");
    assert.deepEqual((await send(read, boss.page)).value, ["mine"]);
    assert.equal(await statusOf(clear, helper.page), 403);
    assert.equal(await statusOf(clear, boss.page), 204);
    assert.deepEqual((await send(read, boss.page)).value, []);

    await post("admin/ban-user", { userId: helper.id }, boss.page);
    await refusedEverywhere(helper.app);
  });

  test(
    "the guide's second plugin accepts an old token, and no forged, expired or endless one",
    LONG,
    async () => {
      const statusesOf = async (claims, { secret = OLD_SECRET, alg = "HS256" } = {}) => {
        const token = await new SignJWT(claims).setProtectedHeader({ alg }).sign(
          new TextEncoder().encode(secret),
        );
        return await statusesAtNodes({ authorization: `Bearer ${token}` }, [nodes.notes, []]);
      };
      const claims = { sub: 7, exp: Date.now() / 1_000 + 3_600 };
      assert.deepEqual(await statusesOf(claims), ["unauthenticated", "ok"]);
      for (
        const [wrongClaims, options] of [
          [claims, { secret: "another secret" }],
          [claims, { alg: "HS512" }],
          [{ ...claims, exp: 1 }],
          [{ sub: "7" }],
          [{ exp: claims.exp }],
        ]
      ) assert.deepEqual(await statusesOf(wrongClaims, options), ["unauthenticated", "unauthenticated"]);
    },
  );

  test(
    "in production, a client cannot pass the limit of attempts by naming other addresses",
    LONG,
    async () => {
      const site = `http://127.0.0.1:${(await freePorts())[0]}`;
      await startSite(site, { NODE_ENV: "production", BETTER_AUTH_URL: site });
      const login = { email: "nobody@example.com", password: PASSWORD };
      const attempts = Array.from(
        { length: 8 },
        (_, n) => post("sign-in/email", login, { site, "x-forwarded-for": `192.0.2.${n}` }),
      );
      assert.ok((await Promise.all(attempts)).some(({ status }) => status === 429));
    },
  );

  test("on its page, a user signs up, resets the password, and uses the social login", {
    ...LONG,
    skip: without("chromium"),
  }, async () => {
    await using browser = await launchChromium();
    const page = await browser.newPage();
    const shows = (text) => page.waitForFunction(`document.body.innerText.includes(${JSON.stringify(text)})`);
    async function press(button, fields, expected) {
      for (const [name, value] of Object.entries(fields)) await page.locator(`[name=${name}]`).fill(value);
      await page.locator(`[value=${button}]`).click();
      await shows(expected);
    }
    const email = "lin@example.com";
    await page.goto(sites[0]);
    await press("signUp", { email, password: PASSWORD }, "Open the link");
    await page.goto(await mailTo(email, "Confirm your address"));
    await press("forgot", { email }, "Open the link");
    await page.goto(await mailTo(email, "Reset your password"));
    await press("reset", { newPassword: "another horse" }, "your new password");
    await press("signIn", { email, password: PASSWORD }, "Invalid email or password");
    await press("signIn", { email, password: "another horse" }, `Hello ${email}`);
    await press("add", { text: "<b>bread</b>" }, "<b>bread</b>");
    await press("signOut", {}, "Please sign in");
    await press("company", {}, "Hello grace@example.com");
    await press("add", { text: "compilers" }, "compilers");
    assert.doesNotMatch(await page.evaluate("document.body.innerText"), /bread/);
  });
});
