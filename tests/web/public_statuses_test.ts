/** What clients receive and operators see when a request to the public port or `muon api` fails. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { EngineError } from "../../runtime/base/system/server_errors.ts";
import { jsonLogger } from "../../runtime/base/log/log.ts";
import { SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { startMuon } from "../support/command.ts";
import { rawRequest, responseOn, socketTo } from "../support/raw_http.ts";
import { defineWeb } from "../../web/site/mod.ts";

const INLINE = `inline; filename*=UTF-8''${encodeURIComponent("ü.txt")}`;

@Service("files")
class Files {
  @Method({ http: "GET /text", input: z.object({ size: z.int() }), output: z.string(), download: true })
  text({ size }, ctx: Context) {
    ctx.setHeader({ "content-disposition": INLINE });
    return "ü".repeat(size / 2);
  }
  @Method({ http: "POST /text", input: z.object({}) })
  add() {}
  @Method({ http: "GET /store", input: z.object({ failure: z.string() }) })
  store({ failure }) {
    if (failure === "own") throw new MuonError("unavailable", "closed at night");
    throw failure === "silent"
      ? new MuonError("unavailable", "The store redis://127.0.0.1:1 has not responded", { id: "muon.kv" })
      : new EngineError(failure, "no", { engine: "Redis", servers: "127.0.0.1:1" });
  }
  @Method({ http: "GET /cut", input: z.object({ known: z.boolean() }), output: z.string(), download: true })
  async *cut({ known }) {
    yield "a";
    await new Promise((resolve) => setTimeout(resolve, 20));
    throw known ? new MuonError("aborted", "the disk is gone") : new Error("the disk is gone");
  }
}

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const open = { ...memory, web: defineWeb(), publicAddress: "127.0.0.1:0" };
const service = createService(open).handle(Files);
function api(flags = "", code = {}) {
  const lines: string[] = [];
  const log = jsonLogger((line) => lines.push(line), { level: "warn" });
  const muon = startMuon(`api --api_address 127.0.0.1:0 ${flags}`, { code: { ...memory, log, ...code } });
  return Object.assign(muon, { lines });
}
const addressOf = (muon) => muon.printed(/http:\/\/([\d.:]+)/);
const doors = { "the public port": "", "muon api": "" };
let gateway;
before(async () => {
  await service.start();
  doors["the public port"] = service.publicAddress!;
  doors["muon api"] = await addressOf(gateway = api());
});
after(async () => {
  await gateway[Symbol.asyncDispose]();
  await service.stop();
});

const codes = ({ status, bytes }) => [status, JSON.parse(bytes.toString()).code];

for (const door of Object.keys(doors)) {
  describe(door, () => {
    test("headers that are too large get 431, and a body 413, also as the code", async () => {
      const cookie = `a=${"b".repeat(20_000)}`;
      assert.deepEqual(codes(await rawRequest(doors[door], "POST /text", { headers: { cookie } })), [
        431,
        431,
      ]);
      const headers = { "content-length": "50000000" };
      assert.deepEqual(codes(await rawRequest(doors[door], "POST /text", { headers })), [413, 413]);
    });

    test("the address of a store stays inside", async () => {
      const get = (failure) => rawRequest(doors[door], `GET /store?failure=${failure}`);
      for (
        const [failure, code] of Object.entries({ unreachable: 503, silent: 503, login: 400, full: 429 })
      ) {
        const { status, bytes } = await get(failure);
        assert.deepEqual([status, /127|redis/i.test(bytes.toString())], [code, false], failure);
      }
      assert.match((await get("own")).bytes.toString(), /closed at night/);
      await assert.rejects(service.call("files", "Files.Store", { failure: "login" }), /Redis at 127/);
    });

    test("another method than those of a route gets 405", async () => {
      const { status, headers } = await rawRequest(doors[door], "PUT /text?a");
      assert.deepEqual([status, headers.get("allow")], [405, "GET, HEAD, POST"]);
      assert.equal((await rawRequest(doors[door], "PUT /other")).status, 404);
    });

    test("HEAD has the length of a download, and its name is sent as it was set", async () => {
      const { headers } = await rawRequest(doors[door], "HEAD /text?size=10");
      assert.deepEqual([headers.get("content-length"), headers.get("content-disposition")], ["10", INLINE]);
    });

    test("a client that asks first gets 100 Continue only if its body is wanted", async () => {
      const expecting = (length: number) => {
        const socket = socketTo(doors[door]);
        socket.write(
          `POST /text HTTP/1.1\r\nhost: ${
            doors[door]
          }\r\nexpect: 100-continue\r\ncontent-length: ${length}\r\n\r\n`,
        );
        return socket;
      };
      const large = expecting(50_000_000);
      assert.equal((await responseOn(large).finally(() => large.destroy())).status, 413);
      const small = expecting(2);
      assert.match(String(await once(small, "data")), /^HTTP\/1.1 100 /);
      small.write("{}");
      assert.equal((await responseOn(small).finally(() => small.destroy())).status, 204);
    });
  });
}

for (const transport of ["ws", "http"]) {
  test(`an output above the gateway's limit is a 500, and its log names the limit (${transport})`, async () => {
    await using muon = api(`--transport ${transport}`);
    assert.deepEqual(codes(await rawRequest(await addressOf(muon), "GET /text?size=5000000")), [500, 500]);
    assert.match(muon.lines.join(), /limit maxMessage/);
  });
}

for (const known of [true, false]) {
  test(`a download that fails midway is in the gateway's log, unless its node has logged the error (known error: ${known})`, async () => {
    await using muon = api();
    assert.equal((await rawRequest(await addressOf(muon), `GET /cut?known=${known}`)).complete, false);
    assert.equal(muon.lines.length, known ? 1 : 0, muon.lines.join("\n"));
  });
}

test("muon api says that a certificate alone gives a port on loopback no TLS", async () => {
  const tls = { cert: SERVER_CERT, key: SERVER_KEY };
  await using plain = api("", { tls });
  await addressOf(plain);
  assert.match(plain.lines.join(), /this port has no TLS.*--enable_tls/);
  for (const [flag, scheme] of [["--enable_tls", /https:/], ["--enable_tls=false", /http:/]] as const) {
    await using muon = api(flag, { tls });
    await muon.printed(scheme);
    assert.deepEqual(muon.lines, []);
  }
});
