/** `@muon/muon/browser` as it is built: its size, its types, and its calls from Chromium to `muon api`. */
// test: once
// test: installs
import { build, stop } from "esbuild";
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { ownSystem } from "../support/own_adapter.ts";
import { cached } from "../../os/mod.ts";
import { without } from "../../tools/programs.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { assertSize } from "../releases/sizes.ts";
import { launchChromium } from "../support/chromium.ts";
import { startMuon } from "../support/command.ts";
import { builtPackage } from "../support/package.ts";

let app;
let script;

before(async () => {
  app = await mkdtemp(join(tmpdir(), "muon-browser-"));
  await mkdir(join(app, "node_modules", "@muon"), { recursive: true });
  await symlink((await builtPackage()).home, join(app, "node_modules", "@muon", "muon"), "junction");
  const { outputFiles } = await build({
    stdin: { contents: `export * from "@muon/muon/browser";`, resolveDir: app },
    bundle: true,
    minify: true,
    globalName: "muon",
    write: false,
  });
  await stop();
  script = outputFiles[0].text;
});
after(() => rm(app, { recursive: true, force: true }));

test("it stays small, minified and gzipped", () => {
  // At its default level, Bun's library compresses less than the program gzip does.
  const { length } = gzipSync(script, { level: 9 });
  assertSize("browser client: gzipped bytes", length);
});

test("its types need only those of a browser", async () => {
  await writeFile(
    join(app, "page.ts"),
    `import { createClient, safe } from "@muon/muon/browser";
    interface Seats {
      hold(seat: string, ctx: { "~declares"?: { Taken: { until: Date } } }): Promise<{ id: bigint }>;
      free(): AsyncGenerator<Date>;
    }
    const seats = createClient<Seats>("seats", { url: "/api", token: async () => "t", fetch });
    const { output, error } = await safe(seats.hold("A1", { signal: AbortSignal.timeout(1) }));
    export const result: bigint | Date = error ? error.data.until : output.id;
    for await (const at of seats.free()) at.getTime();
    /* @ts-expect-error */
    seats.hold(1);
    /* @ts-expect-error */
    seats.hold();
    /* @ts-expect-error */
    error?.type === "Other";`,
  );
  const compilerOptions = {
    target: "es2022",
    module: "preserve",
    lib: ["es2022", "dom"],
    types: [],
    strict: true,
  };
  await writeFile(join(app, "tsconfig.json"), JSON.stringify({ compilerOptions, files: ["page.ts"] }));
  const tsc = join(ROOT, "node_modules", "typescript", "bin", "tsc");
  const { stdout, code } = await promisify(execFile)(binaryOf("node"), [tsc, "-p", app, "--noEmit"])
    .catch((error) => error);
  assert.deepEqual([stdout, code], ["", undefined]);
});

test("a page of another origin calls through muon api", { skip: without("chromium") }, async () => {
  const left = Promise.withResolvers();
  const Values = z.object({ id: z.bigint(), at: z.date(), data: z.instanceof(Uint8Array) });
  const needsNewToken = (next) => (call) => {
    if (call.metadata.get("authorization") === "Bearer new") return next(call);
    throw new MuonError("unauthenticated", "expired");
  };
  @Service("seats")
  class Seats {
    @Method({ input: Values, output: Values, interceptors: [needsNewToken] })
    echo(values) {
      return values;
    }

    @Method({ errors: { Taken: { status: "already_exists", data: z.bigint() } } })
    hold(_, ctx) {
      throw ctx.error("Taken", 7n);
    }

    #reads = 0;

    @Method({
      output: z.string(),
      interceptors: [cached({ ttl: 600_000, by: (ctx) => ctx.metadata.get("x-user") })],
    })
    free(_, ctx: Context) {
      return `${ctx.metadata.get("x-user")} ${++this.#reads}`;
    }

    @Method({ output: z.date() })
    async *watch(_, ctx: Context) {
      ctx.signal.addEventListener("abort", left.resolve);
      yield new Date(5);
      await left.promise;
    }
  }
  const code = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(code).handle(Seats);
  await service.start();
  await using site = await ownSystem().platform.serve({});
  site.mount({
    name: "site",
    matches: () => true,
    fetch: () => new Response("<title>Seats</title>", { headers: { "content-type": "text/html" } }),
  });
  const origin = `http://${site.addresses[0]}`;
  await using api = startMuon(`api --api_address 127.0.0.1:0 --expose seats --api_cors ${origin}`, { code });
  const url = await api.printed(/muon api on (http:\S+)/);

  await using stack = new AsyncDisposableStack();
  const page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
  await page.goto(origin);
  await page.addScriptTag({ content: script });
  const seen = await page.evaluate(`(async () => {
    const seats = muon.createClient("seats", { url: "${url}", token: ({ renew }) => renew ? "new" : "old" });
    const { id, at, data } = await seats.echo({ id: 2n ** 70n, at: new Date(9), data: Uint8Array.of(255) });
    const seen = [id === 2n ** 70n, at.getTime(), data[0], (await muon.safe(seats.hold())).error.data === 7n];
    for await (const at of seats.watch()) {
      seen.push(at.getTime());
      break;
    }
    for (const user of ["ada", "bob", "ada"]) seen.push(await seats.free(undefined, { metadata: { "x-user": user } }));
    seen.push(await seats.hold(undefined, { metadata: { cookie: "a=1" } }).catch((error) => error.detail));
    seen.push(await muon.createClient("seats", { url: "/api" }).hold().catch((error) => error.detail));
    return seen;
  })()`);
  assert.deepEqual(seen, [
    true,
    9,
    255,
    true,
    5,
    ...["ada 1", "bob 2", "ada 1"],
    "cannot send the call: cookie cannot be a key of metadata",
    "the response is not from a muon gateway: HTTP 200, text/html",
  ]);
  await left.promise;

  await page.goto(origin.replace("127.0.0.1", "localhost"));
  await page.addScriptTag({ content: script });
  const refused = `muon.createClient("seats", { url: "${url}" }).hold().catch((error) => error.message)`;
  assert.match(await page.evaluate(refused), /^\[unavailable\].*--api_cors/);

  await page.evaluate(`globalThis.fetch = () => Promise.reject(new TypeError("Failed to fetch")); null`);
  const sameSite = `muon.createClient("seats", { url: "/" }).hold().catch((error) => error.detail)`;
  assert.equal(await page.evaluate(sameSite), "the connection to /seats/hold has failed: check the network");
});
