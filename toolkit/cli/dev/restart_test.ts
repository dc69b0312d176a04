/** `muon dev` with a project's settings, fixed ports and starts that go wrong. */
// test: slow, on bun
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { access, mkdir, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { pathToFileURL } from "node:url";
import { until } from "../../../testing/conformance/real_time.ts";
import { spawnOn } from "../../../tests/support/processes.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { DebugPorts } from "./debug_ports.ts";
import { rawRequest } from "../../../tests/support/raw_http.ts";

const IMPORT = `import { createService } from "${pathToFileURL(join(ROOT, "mod.ts"))}";`;
const IMPORT_WEB = `import { defineWeb } from "${pathToFileURL(join(ROOT, "web/site/mod.ts"))}";`;
const word = (text: string) => `export const word = "${text}";`;
const service = (options = {}, before = "") =>
  `${IMPORT} import { word } from "./word.ts"; ${before}
  await createService({ name: "hello", ...${
    JSON.stringify(options)
  } }).app((app) => app.get("/", (c) => c.text(word))).run();`;

async function dev(
  t: TestContext,
  files: Record<string, string>,
  { runtimeArgs = [], env = {}, runtime = currentRuntime() } = {},
) {
  const cwd = await realpath(await mkdtemp(join(tmpdir(), "muon-dev-")));
  const write = (name: string, text: string) => writeFile(join(cwd, name), text);
  const defaults = {
    "package.json": `{ "type": "module" }`,
    "muon.json": `{ "dev": { "no_web": true } }`,
    "word.ts": word("old"),
  };
  for (const [name, text] of Object.entries({ ...defaults, ...files })) await write(name, text);
  const onDeno = runtime === "deno" ? [`--config=${join(ROOT, "deno.json")}`] : [];
  const args = [
    "dev",
    "--registry_address",
    join(cwd, ".nodes"),
    "--broker=memory",
    "--",
    ...onDeno,
    ...runtimeArgs,
  ];
  const muon = spawnOn(runtime, "toolkit/cli/muon.ts", { args, cwd, env });
  t.after(async () => {
    await muon.stop("SIGINT");
    await rm(cwd, { recursive: true, force: true });
  });
  const ready = (count: number) =>
    until(() => muon.stdout.match(/^ready/gm)?.length === count).catch(() =>
      assert.fail(muon.stdout + muon.stderr)
    );
  return { muon, cwd, write, ready };
}

const FIXED = {
  "a fixed public port": (port: number) =>
    `${IMPORT} ${IMPORT_WEB} import { word } from "./word.ts";
    const web = defineWeb({ handlers: [() => ({ status: 200, headers: {}, body: word })] });
    await createService({ name: "hello", web, publicAddress: "127.0.0.1:${port}" }).run();`,
  "the port of another server": (port: number) =>
    service(
      {},
      `(await import("node:http")).createServer((_, response) => response.end(word)).listen(${port}, "127.0.0.1").unref();`,
    ),
};
for (const [name, source] of Object.entries(FIXED)) {
  test(`${name} survives saves`, async (t) => {
    const [port] = await freePorts();
    const { muon, write, ready } = await dev(t, { "main.ts": source(port) });
    await ready(1);
    for (const count of [2, 3]) {
      await write("word.ts", word(`v${count}`));
      await ready(count);
      assert.equal(await (await fetch(`http://127.0.0.1:${port}`)).text(), `v${count}`);
    }
    assert.equal(muon.stdout.match(/has a fixed port/g).length, 1);
    assert.doesNotMatch(muon.stderr, /^failed/m);
  });
}

test("an attached debugger does not hold up a save, and can attach again", async (t) => {
  const address = `127.0.0.1:${(await freePorts())[0]}`;
  const { muon, write, ready } = await dev(t, { "main.ts": service() }, {
    runtimeArgs: [`--inspect=${address}`],
  });
  const attach = async () => {
    const socket = new WebSocket(muon.stderr.match(new RegExp(`ws://${address}\\S+`, "g")).at(-1));
    await once(socket, "open");
    socket.send(`{"id":1,"method":"Runtime.enable"}`);
    await once(socket, "message");
    return socket;
  };
  await ready(1);
  await attach();
  const saved = Date.now();
  await write("word.ts", word("new"));
  await ready(2);
  assert.ok(Date.now() - saved < 15_000, "the old process was only killed at the timeout");
  (await attach()).close();
});

test("after SIGKILL, a service stops gracefully, and a process that ignores SIGTERM is killed", async (t) => {
  // The system closes the connection of a process when that ends.
  const connections = [];
  const server = createServer((socket) => connections.push(socket.resume().on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    for (const socket of connections) socket.destroy();
    server.close();
  });
  const connect = `const net = await import("node:net");
    const socket = net.connect(${server.address().port}, "127.0.0.1").on("close", () => process.exit());`;
  const { muon, cwd, ready } = await dev(t, {
    "muon.json": JSON.stringify({ dev: { files: ["*_main.ts"], no_web: true } }),
    "a_main.ts": `${service({}, connect)} (await import("node:fs")).writeFileSync("stopped", "");`,
    "b_main.ts": `process.on("SIGTERM", () => {}); ${connect}`,
  });
  await ready(1);
  await until(() => connections.length === 2);
  muon.signal("SIGKILL");
  await until(() => connections.every((socket) => socket.destroyed));
  await access(join(cwd, "stopped"));
});

test("the namespace of a file after --env-file is the command's, too", async (t) => {
  const { muon, ready } = await dev(t, { "main.ts": service(), "own.env": "MUON_NAMESPACE=own" }, {
    runtimeArgs: ["--env-file", "own.env"],
    runtime: "deno",
  });
  await ready(1);
  assert.match(muon.stdout + muon.stderr, /namespace\W+own/);
});

test("each file keeps a debugger port of its own", () => {
  const ports = new DebugPorts(["--inspect-brk=[::1]:7000/x"]);
  assert.deepEqual(
    ["a", "b", "a"].flatMap((file) => ports.argumentsFor(file)),
    [7000, 7001, 7000].map((port) => `--inspect-brk=[::1]:${port}/x`),
  );
  assert.match(new DebugPorts(["--inspect=7000"]).argumentsFor("a")[0], /^--inspect=[\w.]+:7000/);
  assert.equal(new DebugPorts(["--inspect=127.0.0.1:0"]).areFixed, false);
});

test("muon.json names files and flags, a syntax error names its file, and a save ends a start that hangs", async (t) => {
  const { muon, write, ready } = await dev(t, {
    "muon.json": JSON.stringify({
      dev: { files: ["*_main.ts"], no_web: true, broker: "overridden", no_wep: 1 },
    }),
    "a_main.ts": service(),
    "other.ts": service(),
  });
  await ready(1);
  assert.match(muon.stderr, /"dev.no_wep" in muon.json is no flag.*no_web/);
  await write("word.ts", "const x = {;");
  await muon.ready(/fix word\.ts/);
  await write(
    "word.ts",
    `${word("")} console.log("hangs"); await new Promise((end) => setTimeout(end, 60_000));`,
  );
  await muon.ready(/hangs/);
  await write("word.ts", word("new"));
  await ready(2);
  assert.doesNotMatch(muon.stdout, /other\.ts|every method/);
});

test("a guess that starts no service asks for the entry files", async (t) => {
  const { muon } = await dev(t, { "start.ts": `${IMPORT} export const start = () => createService();` });
  await muon.ready(/skipped {2}start\.ts.*\n.*name the entry files/);
});

const SHOP = `import { Method, run, Service } from "${pathToFileURL(join(ROOT, "mod.ts"))}";
@Service("shop") class Shop { @Method() secret() {} @Method() tell(_, ctx) { ctx.log.info("told"); } }
await run(Shop);`;

/** Starts `muon dev` with a gateway, and returns a function that posts to that gateway. */
async function devWithApi(t: TestContext, flags: object, { files = {}, env = {}, runtimeArgs = [] } = {}) {
  const settings = JSON.stringify({
    dev: { web_address: "127.0.0.1:0", api_address: "127.0.0.1:0", ...flags },
  });
  const running = await dev(t, { "shop.ts": SHOP, "muon.json": settings, ...files }, { env, runtimeArgs });
  const address = await until(() => /api +http:..(\S+)/.exec(running.muon.stdout)?.[1]);
  return {
    ...running,
    address,
    post: (path, headers = {}) => rawRequest(address, `POST ${path}`, { headers }),
  };
}

test("with a debugger, the gateway waits a day for a method", async (t) => {
  const { address } = await devWithApi(t, {}, { runtimeArgs: ["--inspect=127.0.0.1:0"] });
  const response = await fetch(`http://${address}/.well-known/muon/timeout?service=shop&method=secret`);
  assert.deepEqual(await response.json(), { timeout: 86_400_000 });
});

test("every method is served only to hosts and pages on loopback", async (t) => {
  const { muon, post } = await devWithApi(t, {
    api_cors: ["http://localhost:5173", "https://app.example", "*"],
    api_host: "shop.example",
    api_auth: "none",
  });
  assert.equal((await post("/shop/secret", { origin: "http://localhost:5173" })).status, 204);
  assert.equal((await post("/shop/secret", { origin: "https://app.example" })).status, 403);
  assert.equal((await post("/shop/secret", { host: "shop.example" })).status, 403);
  assert.equal((await post("/shop/secret", { "x-forwarded-for": "192.0.2.1" })).status, 401);
  assert.match(muon.stderr, /ignores --api_host shop.example/);
});

test("a site is served as in production, and restarts alone when its imports change", async (t) => {
  const web = `import { defineWeb } from "${pathToFileURL(join(ROOT, "web/site/mod.ts"))}";
    import { word } from "./word.ts";
    export default defineWeb({ handlers: [({ path }) => path === "/" ? { status: 200, headers: {}, body: word } : undefined] });`;
  const { muon, post, write, ready } = await devWithApi(t, { api_web: "web.ts" }, {
    files: { "web.ts": web },
  });
  assert.equal(String((await post("/")).bytes), "old");
  assert.equal((await post("/shop/secret")).status, 404);
  await write("word.ts", `${word("")} throw new Error("a typo");`);
  await until(() => /a typo[^]*failed +web.ts/.test(muon.stderr));
  assert.equal(String((await post("/")).bytes), "old");
  assert.doesNotMatch(muon.stderr, /"next":/);
  await write("word.ts", word("new"));
  await ready(3);
  assert.equal(String((await post("/")).bytes), "new");
});

test("no request is lost while a site restarts, and a script that it does not import restarts no site", async (t) => {
  const web = `import { defineWeb } from "${pathToFileURL(join(ROOT, "web/site/mod.ts"))}";
    import { existsSync } from "node:fs";
    import { word } from "./word.ts";
    export default defineWeb({ handlers: [async ({ path }) => {
      if (path === "/slow") console.log("the slow request runs");
      while (path === "/slow" && !existsSync("released")) await new Promise((resolve) => setTimeout(resolve, 20));
      return { status: 200, headers: {}, body: word };
    }] });`;
  const { muon, address, write, ready } = await devWithApi(t, { api_web: "web.ts" }, {
    files: { "web.ts": web },
  });
  const post = (path) =>
    fetch(`http://${address}${path}`, { method: "POST" }).then((response) => response.text());
  const slow = post("/slow");
  await until(() => muon.stdout.includes("the slow request runs"));
  await write("word.ts", word("new"));
  // Each client keeps its connection, and ends once it has reached the new process.
  await Promise.all([1, 2, 3].map(async () => {
    while (await post("/") === "old");
  }));
  await ready(3);
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  await write("released", "");
  assert.equal(await slow, "old");

  await write("report.ts", `console.log("a script that nothing imports");`);
  await ready(4);
  await write("word.ts", word("newer"));
  await until(async () => await post("/") === "newer");
  await ready(5);
  assert.equal(muon.stdout.match(/^ready +web.ts/gm).length, 3);
});

test("the dashboard gets the requests of the gateway, with and without a site", async (t) => {
  const web = `import { defineWeb } from "${pathToFileURL(join(ROOT, "web/site/mod.ts"))}";
    export default defineWeb({ expose: "shop" });`;
  await Promise.all([{}, { api_web: "web.ts" }].map(async (site) => {
    const { muon, post } = await devWithApi(t, site, { files: { "web.ts": web } });
    await until(async () => (await post("/shop/secret?access_token=hunter2")).status === 204);
    await post("/nothing");
    const [, page, token] = /^web +(http\S+)\/\?token=(\w+)/m.exec(muon.stdout);
    const headers = { authorization: `Bearer ${token}` };
    const [missing, called] = await until(async () => {
      const requests = await (await fetch(`${page}/-/requests`, { headers })).json();
      return requests[0]?.path === "/nothing" && requests;
    });
    assert.deepEqual([missing.status, missing.service], [404, undefined]);
    assert.deepEqual([called.verb, called.path, called.status, called.member], [
      "POST",
      "/shop/secret",
      204,
      "secret",
    ]);
    assert.doesNotMatch(muon.stdout + muon.stderr, /nothing|is unknown/);
    await post("/foreign", { host: "other.example" });
    await until(async () => {
      const [{ path, status }] = await (await fetch(`${page}/-/requests`, { headers })).json();
      return path === "/foreign" && status === 403;
    });
  }));
});

test("the dashboard keeps a call's input over a save, although no page is open", async (t) => {
  const { muon, post, write, ready } = await devWithApi(t, {});
  await until(async () => (await post("/shop/secret")).status === 204);
  const [, page, token] = /^web +(http\S+)\/\?token=(\w+)/m.exec(muon.stdout);
  const get = async (path) =>
    (await fetch(`${page}/-/${path}`, { headers: { authorization: `Bearer ${token}` } })).json();
  const [{ trace }] = await get("requests");
  // The records of a process arrive in order, so the call has arrived when a later line has.
  await post("/shop/tell");
  await until(async () => (await get("lines?words=told")).count > 0);
  await write("shop.ts", `${SHOP} // saved`);
  await ready(2);
  const { id } = (await get(`trace?id=${trace}`)).spans.find(({ hasPayload }) => hasPayload);
  assert.notEqual(await get(`payload?span=${id}`), null);
});

test("a site starts before its page is built, and /docs does not hide that page", async (t) => {
  const from = (path) => pathToFileURL(join(ROOT, "web", path));
  const web = `import { defineWeb, staticFiles } from "${from("site/mod.ts")}"; import { docsPage } from "${
    from("gateway/mod.ts")
  }";
    export default defineWeb({ handlers: [docsPage, staticFiles("dist", { fallback: "index.html" })] });`;
  const { muon, cwd, address, write } = await devWithApi(t, { api_web: "web.ts" }, {
    files: { "web.ts": web },
  });
  await muon.ready(/files of dist, which is not built yet/);
  await mkdir(join(cwd, "dist"));
  await write("dist/index.html", "home");
  assert.equal(
    String((await rawRequest(address, "GET /", { headers: { accept: "text/html" } })).bytes),
    "home",
  );
});

test("an edit of .env restarts a service with the new values", async (t) => {
  const files = { ".env": "TEA=green", "main.ts": service({}, "console.log(`tea is ${process.env.TEA}`);") };
  const { muon, write, ready } = await dev(t, files, {
    runtimeArgs: currentRuntime() === "bun" ? [] : ["--env-file=.env"],
  });
  await ready(1);
  await write(".env", "TEA=black");
  await ready(2);
  assert.match(muon.stdout, /tea is green[^]*tea is black/);
});

test("the variables of production's gateway change neither the gateway nor the flags of muon.json", async (t) => {
  const variables = {
    MUON_API_AUTH: "keys:missing.txt",
    MICRO_API_HANDLER: "unknown",
    MUON_API_HOST: "shop.example",
  };
  const host = "shop.localhost";
  const web = `import { defineWeb } from "${pathToFileURL(join(ROOT, "web/site/mod.ts"))}";
    export default defineWeb({ expose: "shop" });`;
  for (const site of [{}, { api_web: "web.ts" }]) {
    const { post } = await devWithApi(t, { api_host: host, ...site }, {
      env: variables,
      files: { "web.ts": web },
    });
    assert.equal((await post("/shop/secret", { host })).status, 204);
  }
});
