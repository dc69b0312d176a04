/** curl calls a service's own port, its public port and `muon api` through nginx. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { Hono } from "hono";
import { z } from "zod";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { pathOf, without } from "../../tools/programs.ts";
import { startMuon } from "../support/command.ts";
import { defineWeb, openRoute } from "../../web/site/mod.ts";
import { publicDoor } from "../support/entry_points.ts";
import { startNginx } from "../support/nginx.ts";

const anySize = openRoute({ maxMessage: Infinity });
const PAGE = "https://app.example";
/** nginx loses only some of the responses of a server that closes too early. */
const TRIES = 15;
let greetings = 0;

@Service("shop")
class Shop {
  @Method({ http: "POST /upload", input: z.object({}) })
  upload() {}
  @Method({ http: "GET /greeting" })
  greeting(_, ctx: Context) {
    greetings++;
    ctx.setHeader({ "cache-control": "max-age=60" });
    return ctx.metadata.get("cookie");
  }
  @Method({ http: "GET /file", output: z.string(), download: true })
  async *file(_, ctx: Context) {
    ctx.setHeader({ "content-length": "10" });
    yield* ["01234", "56789"];
  }
}

describe("behind nginx", { skip: without("nginx", "curl") }, () => {
  const stack = new AsyncDisposableStack();
  let folder: string;
  const curl = async (...args: string[]) =>
    (await promisify(execFile)(pathOf("curl"), ["-s", "--unix-socket", "socket", ...args], { cwd: folder }))
      .stdout;

  before(async () => {
    folder = stack.adopt(
      mkdtempSync(join(tmpdir(), "muon-nginx-")),
      (path) => rmSync(path, { recursive: true }),
    );
    const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
    const ownRoutes = () =>
      new Hono().post("/shop/mine", anySize, (c) => c.text("no", 401)).get(
        "/shop/mine",
        (c) => c.text("mine"),
      );
    const web = defineWeb({ app: ownRoutes() });
    const service = stack.use(createService({ ...memory, web, publicAddress: "127.0.0.1:0", cors: [PAGE] }))
      .handle(Shop).app(ownRoutes());
    await service.start();
    const flags =
      `--api_address 127.0.0.1:0 --api_auth none --api_cors ${PAGE} --api_handler http --expose shop`;
    const api = await stack.use(startMuon(`api ${flags}`, { code: memory })).printed(/http:\/\/([\d.:]+)/);
    const nativeAt = async (app) =>
      stack.use(await publicDoor([Shop], { namespace: "native", web: defineWeb({ server: "native", app }) }))
        .address;
    const native = await nativeAt(undefined);
    const nativeApp = await nativeAt(
      new Hono().post("/mine", anySize, (c) => c.text("no", 401)).get(
        "/offer",
        (c) => c.json([c.req.header("upgrade"), c.req.header("connection")]),
      ),
    );
    const locations = Object.entries({
      own: service.address,
      public: service.publicAddress,
      api,
      native,
      nativeApp,
    }).map((
      [name, address],
    ) => `
      location /${name}/ { proxy_pass http://${address}/; }
      location /kept/${name}/ { proxy_pass http://${address}/; proxy_http_version 1.1; proxy_set_header Connection ""; }
      location /cached/${name}/ { proxy_pass http://${address}/; proxy_cache all; }`);
    writeFileSync(join(folder, "large"), new Uint8Array(20_000_000));
    const guide = readFileSync(new URL("../../docs/guides/public_api.md", import.meta.url), "utf8");
    locations.push(/```nginx\n(.*?)```/s.exec(guide)[1].replace("127.0.0.1:8080", nativeApp));
    const http = `client_max_body_size 50m; proxy_cache_path cache keys_zone=all:1m;
      server { listen unix:${folder}/socket; ${locations.join("")} }`;
    stack.use(await startNginx(folder, http));
  });
  after(() => stack.disposeAsync());

  const refusals = {
    "own/shop.Shop/Upload": 413,
    "own/shop/mine": 401,
    "public/upload": 413,
    "public/shop/mine": 401,
    "native/upload": 413,
    "nativeApp/upload": 413,
    "nativeApp/mine": 401,
    "api/upload": 413,
    "api/nothing": 404,
    "api/shop/mine": 401,
  };
  for (const [path, status] of Object.entries(refusals)) {
    for (const url of [`localhost/${path}`, `localhost/kept/${path}`]) {
      test(`a large upload to ${url} gets ${status}`, async () => {
        const requests = Array(TRIES).fill(["-o", "response", url]).flat();
        const body = ["-H", "content-type: application/json", "--data-binary", "@large"];
        assert.equal(await curl(...body, "-w", "%{http_code} ", ...requests), `${status} `.repeat(TRIES));
      });
    }
  }

  for (const server of ["public", "api"]) {
    test(`the cache keeps callers and pages apart (${server})`, async () => {
      const url = `localhost/cached/${server}/greeting`;
      greetings = 0;
      for (const cookie of ["user=ada", "user=bob", "user=ada"]) {
        assert.equal(await curl("-b", cookie, url), `"${cookie}"`);
      }
      assert.equal(greetings, 2);
      assert.match(
        await curl("-ib", "user=ada", "-H", `origin: ${PAGE}`, url),
        /access-control-allow-origin/i,
      );
    });

    test(`curl resumes a streamed download (${server})`, async () => {
      writeFileSync(join(folder, "part"), "abc");
      await curl("-C", "-", "-o", "part", `localhost/kept/${server}/file`);
      assert.equal(readFileSync(join(folder, "part"), "utf8"), "abc3456789");
    });
  }

  test("the guide's configuration passes on only upgrades to WebSocket", async () => {
    const offer = (name) => curl("-H", `upgrade: ${name}`, "-H", "connection: upgrade", "localhost/offer");
    assert.deepEqual([await offer("WebSocket"), await offer("h2c")], [
      '["websocket","upgrade"]',
      "[null,null]",
    ]);
    assert.equal(await curl("--http2", "-d", "{}", "-w", "%{http_code}", "localhost/upload"), "204");
  });

  test("a response that the gateway passes on has its length or chunks, not both", async () => {
    assert.equal(await curl("localhost/kept/api/shop/mine"), "mine");
  });
});
