/** h2spec, the conformance suite of HTTP/2 and HPACK, against the net host. */
// test: installs
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { serveNet } from "../../adapters/net/net_host.ts";
import { limitsOf } from "../../runtime/base/model/policy.ts";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import { without } from "../../tools/programs.ts";
import { SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { spawnProgram } from "../support/processes.ts";
import { buildGo } from "./go.ts";

async function h2spec(options: HostOptions): Promise<string> {
  const program = buildGo("tests/interop/h2spec_go");
  await using host = await serveNet({ ...options, limits: limitsOf({ maxStreams: 100 }) });
  host.mount({
    name: "page",
    matches: () => true,
    fetch: () => assert.fail("the net host prefers answer"),
    async answer(request) {
      // h2spec expects that a stream stays open until it has ended its request, also a GET.
      await request.bytes();
      return { status: 200, headers: {}, body: "Hello, h2spec" };
    },
  });
  await using run = spawnProgram(program, {
    args: [host.addresses[0]!.split(":")[1]!, options.tls ? "tls" : "plain"],
  });
  const report = (await Array.fromAsync(run.lines())).join("\n");
  return report.slice(Math.max(0, report.indexOf("Failures:"))) + run.stderr;
}

test("with TLS, all 145 cases of h2spec pass", { skip: without("go") }, async () => {
  assert.match(await h2spec({ tls: { cert: SERVER_CERT, key: SERVER_KEY } }), /145 tests, 145 passed/);
});

test(
  "without TLS, 144 pass: the port takes an invalid preface for HTTP/1.1",
  { skip: without("go") },
  async () => {
    assert.match(await h2spec({}), /Sends invalid connection preface.*145 tests, 144 passed/s);
  },
);
