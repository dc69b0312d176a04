/**
 * Services on the edge where they run: on workerd (in Node's suite, as workerd is a program of its own), `Deno.serve`
 * (in Deno's) and `Bun.serve` (in Bun's). They register with `muon.discovery` in this process, are called by this
 * process, and call it; and the bundle for workerd stays small.
 */
// test: installs
// test: every runtime
import { build, stop } from "esbuild";
import assert from "node:assert/strict";
import { once } from "node:events";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect, createService, type Mesh, type MuonError, type Service } from "../../mod.ts";
import { auth, osCredentials } from "../../os/mod.ts";
import { serveOs } from "../../os/services.ts";
import { SILENT } from "../../runtime/base/log/log.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../runtime/registry/memory/memory.ts";
import { createHttpTransport } from "../../runtime/transport/http/http.ts";
import { forEdge } from "../../tools/build/edge.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { ownSystem } from "../support/own_adapter.ts";
import { type Clock, type Environment, type Greeter, serve } from "../fixtures/edge/greeter.ts";
import { ShopService } from "../fixtures/proto_shop.ts";
import { GOOD_VISIT, visitShop } from "../fixtures/shop_page.ts";
import { assertSize } from "../releases/sizes.ts";
import { spawnProgram } from "../support/processes.ts";
import { builtPackage } from "../support/package.ts";

const FIXTURES = join(ROOT, "tests", "fixtures", "edge");

/** Serves the fixture on a port. */
type Serve = (port: number, environment: Environment) => Promise<AsyncDisposable>;

const PLACES: Readonly<Record<string, { readonly name: string; readonly serve: Serve }>> = {
  deno: { name: "Deno.serve", serve: onDeno },
  bun: { name: "Bun.serve", serve: onBun },
  node: { name: "workerd", serve: onWorkerd },
};

function onDeno(port: number, environment: Environment): Promise<AsyncDisposable> {
  // As a user writes it: what Deno hands over beside the request goes along.
  const server = Deno.serve({ port, hostname: "127.0.0.1", onListen: () => {} }, serve(environment).fetch);
  return Promise.resolve({ [Symbol.asyncDispose]: () => server.shutdown() });
}

function onBun(port: number, environment: Environment): Promise<AsyncDisposable> {
  const { Bun } = globalThis as unknown as {
    Bun: { serve(options: object): { stop(all: boolean): Promise<void> } };
  };
  const server = Bun.serve({ port, hostname: "127.0.0.1", ...serve(environment) });
  return Promise.resolve({ [Symbol.asyncDispose]: () => server.stop(true) });
}

async function onWorkerd(port: number, environment: Environment): Promise<AsyncDisposable> {
  // It has no declarations that tsc finds; what it exports is the path of its binary.
  const { default: workerd } = createRequire(import.meta.url)("workerd") as { default: string };
  const folder = await mkdtemp(join(tmpdir(), "muon-workerd-"));
  await bundle("greeter.ts", { outfile: join(folder, "worker.js"), minify: true });
  const bindings = Object.entries(environment).map(([name, text]) =>
    `(name = ${JSON.stringify(name)}, text = ${JSON.stringify(text)})`
  );
  await writeFile(
    join(folder, "config.capnp"),
    `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = .greeter),
    (name = "internet", network = (allow = ["public", "private", "local"])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
);
const greeter :Workerd.Worker = (
  modules = [(name = "worker.js", esModule = embed "worker.js")],
  bindings = [${bindings.join(", ")}],
  # No compatibility flags: neither node:* nor its globals are there.
  compatibilityDate = "2026-10-01",
);
`,
  );
  const process = spawnProgram(workerd, {
    args: ["serve", "config.capnp", "--control-fd=1"],
    cwd: folder,
  });
  await process.ready(/"event":"listen"/);
  return {
    async [Symbol.asyncDispose]() {
      await process[Symbol.asyncDispose]();
      await rm(folder, { recursive: true, force: true });
    },
  };
}

/** Bundles a fixture for workerd, and gives what it weighs and what it imports. */
async function bundle(
  fixture: string,
  options: { readonly outfile: string; readonly minify: boolean },
): Promise<
  { readonly bytes: number; readonly imports: readonly string[]; readonly inputs: readonly string[] }
> {
  const { metafile } = await build({
    entryPoints: [join(FIXTURES, fixture)],
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker"],
    plugins: [forEdge(ROOT)],
    metafile: true,
    logLevel: "silent",
    // A module of Node's must not fail the bundling, but be seen.
    external: ["node:*", "ws"],
    ...options,
  });
  const [output] = Object.values(metafile.outputs);
  return {
    bytes: output!.bytes,
    imports: output!.imports.map(({ path }) => path),
    inputs: Object.keys(metafile.inputs),
  };
}

const place = PLACES[currentRuntime()]!;

describe(`the edge on ${place.name}`, () => {
  const system = ownSystem();
  const registry = createMemoryRegistry({ system, store: new MemoryRegistryStore(system.clock) });
  const stack = new AsyncDisposableStack();
  const http = () => createHttpTransport({ system });
  let url: string;
  let mesh: Mesh;
  let phrases: Service;

  const post = (path: string, body: unknown, headers: Readonly<Record<string, string>> = {}) =>
    fetch(new URL(path, url), {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: typeof body === "string" ? body : JSON.stringify(body),
    });

  before(async () => {
    const broker = "memory";
    const os = stack.use(
      serveOs(createService({ registry, broker, settings: { kv: "memory:" }, log: SILENT }), [
        "auth",
        "discovery",
      ]),
    );
    await os.start();
    await os.use(auth).setRule({
      id: "edge",
      scope: "edge",
      service: "muon.discovery",
      endpoint: "*",
      access: "granted",
      priority: 0,
    });
    const { secret: SECRET } = await os.call<{ secret: string }>("muon.auth", "Account.Create", {
      id: "greeter",
      scopes: ["edge"],
    }, { credentials: os.use(osCredentials) });

    phrases = stack.use(
      createService({ name: "phrases", registry, broker, transport: http(), log: SILENT }).handle({
        name: "phrases",
        version: "1.0.0",
        handler: "Phrases",
        metadata: {},
        forward: [],
        endpoints: [{ name: "Phrases.Wish", member: "wish", kind: "unary", idempotent: true }],
        subscriptions: [],
      }, { wish: ({ name }: { name: string }) => ({ text: `All the best, ${name}` }) }),
    );
    await phrases.start();

    const port = (await freePorts())[0]!;
    url = `http://127.0.0.1:${port}`;
    stack.use(await place.serve(port, { REGISTRY: os.address!, SECRET, ADVERTISE: url }));
    mesh = stack.use(await connect({ registry, broker, transport: http(), log: SILENT }));
  });
  after(async () => {
    await stack.disposeAsync();
    await registry[Symbol.asyncDispose]();
    await stop();
  });

  test("answers a call as Connect has it", async () => {
    const reply = await post("/greeter.Greeter/Hello", { name: "John" });
    assert.deepEqual([reply.status, await reply.json()], [200, { greeting: "Hello John" }]);
  });

  test("lets the pages of its own host call only if the platform routes by host name", async () => {
    const headers = { host: "greeter.example", origin: "https://greeter.example" };
    const [response] = await once(get(`${url}/hello/John`, { headers, agent: false }), "response");
    await response.toArray();
    assert.equal(response.statusCode, place.name === "workerd" ? 200 : 403);
  });

  test("serves the route of a method", async () => {
    assert.deepEqual(await (await fetch(new URL("/hello/John", url))).json(), { greeting: "Hello John" });
  });

  test("an invalid request gets an error response that says what is wrong", async () => {
    const wrong = await post("/greeter.Greeter/Hello", { name: 7 });
    const told = await wrong.json() as { code: string; message: string };
    assert.deepEqual([wrong.status, told.code], [400, "invalid_argument"]);
    assert.match(told.message, /name/);
    assert.equal((await post("/greeter.Greeter/Goodbye", {})).status, 404);
    assert.equal((await post("/greeter.Greeter/Hello", "{}", { "content-type": "text/plain" })).status, 415);
    assert.equal((await post("/greeter.Greeter/Fail", {})).status, 500);
    const nothing = await fetch(new URL("/elsewhere", url));
    assert.equal(nothing.status, 404);
    await nothing.body?.cancel();
  });

  test("is registered by its first request, and found and called", async () => {
    const [record] = await registry.getService("greeter");
    const { address, metadata } = record!.nodes[0]!;
    assert.equal(address, new URL(url).host);
    assert.deepEqual([metadata.secure, metadata.registry, metadata.server], ["false", "muon", "muon"]);
    const greeter = mesh.client<Greeter>("greeter");
    assert.deepEqual(await greeter.hello({ name: "mesh" }), { greeting: "Hello mesh" });
    // @ts-expect-error What has no input takes none, here as elsewhere.
    void (() => greeter.hello());
    await assert.rejects(greeter.fail(), (error: MuonError) => {
      assert.equal(error.status, "internal");
      // The text itself is in the service's log.
      assert.match(error.detail, /^internal error [\da-f-]{36}$/);
      return true;
    });
    // A second service of the same module is a record of its own.
    assert.equal((await registry.getService("clock"))[0]!.nodes[0]!.address, address);
    assert.match(
      (await mesh.client<Clock>("clock").who()).peer,
      place.name === "workerd" ? /^edge$/ : /^127\.0\.0\.1:\d+$/,
    );
  });

  test("a deadline ends its own call, and no call without one", async () => {
    const late = Array.from(
      { length: 5 },
      () => post("/greeter.Greeter/Wait", {}, { "connect-timeout-ms": "50" }),
    );
    const plain = Array.from({ length: 5 }, () => post("/greeter.Greeter/Hello", { name: "John" }));
    for (const reply of await Promise.all(late)) {
      assert.equal((await reply.json() as { code: string }).code, "deadline_exceeded");
    }
    for (const reply of await Promise.all(plain)) {
      assert.deepEqual(await reply.json(), { greeting: "Hello John" });
    }
  });

  test("streams", async () => {
    const seen: number[] = [];
    for await (const { n } of mesh.client<Greeter>("greeter").count({ to: 5 })) seen.push(n);
    assert.deepEqual(seen, [1, 2, 3, 4, 5]);
  });

  test("connect-web calls a .proto service over Connect and gRPC-Web", async () => {
    assert.deepEqual(await visitShop(url, "omit"), GOOD_VISIT);
  });

  test("calls and streams work with gzip", async () => {
    for (const address of [url, url.replace("http", "grpc-web")]) {
      const shop = mesh.client(ShopService, { address, compression: "gzip" });
      assert.equal((await shop.getItem({ id: 1n })).image.length, 5_000);
      assert.deepEqual(await Array.fromAsync(shop.watch({}), ({ image }) => image.length), [5_000, 0]);
    }
  });

  test("a handler on the edge can make many calls to other services at once", async () => {
    const greeter = mesh.client<Greeter>("greeter");
    const names = Array.from({ length: 40 }, (_, i) => `n${i}`);
    const replies = await Promise.all(names.map((name) => greeter.relay({ name })));
    assert.deepEqual(replies.map(({ greeting }) => greeting), names.map((name) => `All the best, ${name}`));
  });

  test("callers use WebSocket where the platform accepts one, and HTTP elsewhere", async () => {
    const [record] = await registry.getService("greeter");
    const spoken = place.name === "Bun.serve" ? "connect" : "connect,muon.v1";
    assert.equal(record!.nodes[0]!.metadata.muon, spoken);
    const address = spoken === "connect" ? undefined : url.replace("http", "ws");
    const visit = async (name: string) => {
      await using own = await connect({ registry, broker: "memory", log: SILENT });
      const greeter = own.client<Greeter>("greeter", { address });
      for (const _ of [1, 2]) {
        const replies = await Promise.all([greeter.relay({ name }), greeter.hello({ name })]);
        assert.deepEqual(replies.map(({ greeting }) => greeting), [`All the best, ${name}`, `Hello ${name}`]);
        assert.deepEqual(await Array.fromAsync(greeter.count({ to: 2 })), [{ n: 1 }, { n: 2 }]);
      }
    };
    await Promise.all(["a", "b", "c"].map(visit));
    await visit("d");
  });

  test("a handler on the edge fails with unavailable if the service it calls is gone", async () => {
    await phrases.stop();
    const failed = await mesh.client<Greeter>("greeter").relay({ name: "John" }).catch((error) => error);
    assert.deepEqual([(failed as MuonError).status, (failed as MuonError).id], ["unavailable", "greeter"]);
  });
});

// Once is enough, and workerd's bundle is what its size is asked of.
if (currentRuntime() === "node") {
  describe("the bundle for the edge", () => {
    let folder: string;
    before(async () => {
      folder = await mkdtemp(join(tmpdir(), "muon-edge-"));
    });
    after(() => rm(folder, { recursive: true, force: true }));

    test("imports nothing of Node's, and no other runtime's adapter", async () => {
      const { imports, inputs } = await bundle("hello.ts", { outfile: join(folder, "a.js"), minify: false });
      assert.deepEqual(imports, []);
      const strange = inputs.filter((path) =>
        /adapters\/(?!workers|web)|\bpreset\.ts|node_modules\/ws\//.test(path)
      );
      assert.deepEqual(strange, []);
      assert.ok(inputs.some((path) => path.endsWith("adapters/workers/mod.ts")));
    });

    /** Returns the bytes of a program in a project that has only muon and zod. */
    async function fromPackage(contents: string) {
      return (await bundleFromPackage(contents)).output.contents.length;
    }

    async function bundleFromPackage(contents: string) {
      // esbuild hides warnings about node_modules, but not about a link to a folder.
      await cp(join((await builtPackage()).home, "dist", "workerd"), join(folder, "muon"), {
        recursive: true,
      });
      const { outputFiles: [output], warnings, metafile } = await build({
        metafile: true,
        stdin: { contents, loader: "ts", resolveDir: folder },
        alias: {
          "@muon/muon": join(folder, "muon", "mod.js"),
          "@muon/muon/edge": join(folder, "muon", "edge", "mod.js"),
          "@muon/muon/cloudflare": join(folder, "muon", "edge", "cloudflare", "mod.js"),
          "@muon/muon/web": join(folder, "muon", "web", "site", "mod.js"),
          zod: join(ROOT, "node_modules", "zod", "index.js"),
        },
        bundle: true,
        minify: true,
        format: "esm",
        target: "es2022",
        write: false,
        logLevel: "silent",
      });
      assert.deepEqual(warnings, []);
      return { output: output!, inputs: metafile.inputs };
    }

    test("from the package has the files of docsPage only if it imports that handler", async () => {
      const bundleWith = async (names: string) =>
        (await bundleFromPackage(`export { defineWeb, ${names} } from "@muon/muon/web";`)).output.text;
      const [plain, withPage] = [await bundleWith("staticFiles"), await bundleWith("staticFiles, docsPage")];
      assert.deepEqual([plain, withPage].map((text) => text.includes("shared.js")), [false, true]);
      assertSize("edge: bytes that docsPage adds", withPage.length - plain.length);
    });

    test("from the package has the endpoints of withAdmin only if it imports that function", async () => {
      for (const [names, has] of [["cloudflare", false], ["cloudflare, withAdmin", true]] as const) {
        const { output } = await bundleFromPackage(`export { ${names} } from "@muon/muon/cloudflare";`);
        assert.equal(/muon-admin|commitEach|beginRestore/.test(output.text), has);
      }
    });

    const EVERY_EXPORT = 'export * as main from "@muon/muon"; export * as edge from "@muon/muon/edge";';

    test("from the package has no import() of muon's modules, which would slow the start", async () => {
      const { inputs } = await bundleFromPackage(EVERY_EXPORT);
      const lazy = Object.entries(inputs).flatMap(([file, { imports }]) =>
        imports.filter(({ kind, external }) => kind === "dynamic-import" && !external)
          .map(({ path }) => `${file} imports ${path}`)
      );
      assert.deepEqual(lazy, []);
    });

    test("from the package loads without what older releases of workerd refuse in global scope", async () => {
      const { output } = await bundleFromPackage(EVERY_EXPORT);
      const file = join(folder, "strict.mjs");
      await writeFile(
        file,
        `
        function refuse() { throw new Error("Disallowed operation called within global scope"); }
        const [AbortController, Response, setTimeout, setInterval, fetch] = Array(5).fill(refuse);
        const AbortSignal = { abort: refuse, any: refuse, timeout: refuse };
        const crypto = { getRandomValues: refuse, randomUUID: refuse };
        ${output.text}`,
      );
      assert.equal(typeof (await import(pathToFileURL(file).href)).edge.edge, "function");
    });

    test(
      "from the package is as small, wherever the decorators come from",
      async () => {
        const lean = await readFile(join(FIXTURES, "lean.ts"), "utf8");
        for (const from of ["@muon/muon/edge", "@muon/muon"]) {
          const imports =
            `import { leanEdge } from "@muon/muon/edge"; import { Method, Service } from "${from}";`;
          const bytes = await fromPackage(lean.replace(/^import .*/m, imports));
          assertSize(`edge: bytes of lean.ts with the decorators of ${from}`, bytes);
        }
      },
    );

    test("of the guide's greeter with zod stays small", async () => {
      const guide = await readFile(join(ROOT, "docs", "guides", "edge.md"), "utf8");
      const [greeter = "", worker = ""] = Array.from(guide.matchAll(/```ts\n(.*?)```/gs), ([, code]) => code);
      await writeFile(join(folder, "greeter.ts"), greeter);
      const bytes = await fromPackage(worker);
      assertSize("edge: bytes of the greeter with zod", bytes);
    });

    for (const fixture of ["lean.ts", "hello.ts"]) {
      test(`of ${fixture} stays small`, async () => {
        const { bytes } = await bundle(fixture, { outfile: join(folder, "b.js"), minify: true });
        assertSize(`edge: bytes of ${fixture}`, bytes);
      });
    }
  });
}
