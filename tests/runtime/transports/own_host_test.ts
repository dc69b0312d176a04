// Every pair of host and dialler that this runtime has: its own by its own, its own by ws, the net host by its own.
// The net host dialled with ws, on every runtime, is in adapters/net/net_host_test.ts.
// test: heavy
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { test } from "node:test";
import { dialWs } from "../../../adapters/net/dial.ts";
import { serveNet } from "../../../adapters/net/net_host.ts";
import type { HostOptions } from "../../../runtime/base/http/host.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { beginHttp2Upload } from "../../support/uploads.ts";
import { testClientCertificates, testMachineHost } from "../../support/suites/machine_host.ts";
import { ownSystem, runtime } from "../../support/own_adapter.ts";

const { platform, clock } = ownSystem();
const duplex = runtime !== "deno";
// What Deno.serve of this version cannot do, the net host does for the platform.
const deno = runtime === "deno" ? await import("../../../adapters/deno/host.ts") : undefined;
const keeps = runtime !== "deno" ||
  (await import("../../../adapters/deno/mod.ts")).keepsConnections(platform.version);
const serve = (options: HostOptions) =>
  deno === undefined
    ? platform.serve(options)
    : Promise.resolve().then(() => deno.serveDeno(options, { clock }));

testMachineHost(`of ${runtime}, dialled by ${runtime}`, {
  serve,
  dial: (url, options) => platform.dialWebSocket(url, options),
  duplex,
  keeps,
});
testMachineHost(`of ${runtime}, dialled with ws`, {
  serve,
  dial: dialWs,
  duplex,
  keeps,
});
testMachineHost(`net, dialled by ${runtime}`, {
  serve: (options) => serveNet(options),
  dial: (url, options) => platform.dialWebSocket(url, options),
});
testClientCertificates(`as ${runtime} serves them`, {
  serve: (options) => platform.serve(options),
  dial: (url, options) => platform.dialWebSocket(url, options),
});

// `Bun.serve` has no HTTP/2 without TLS.
for (const reader of runtime === "deno" ? ["answer", "answer with a stream", "fetch", "site"] : []) {
  test(`the body of a reset HTTP/2 request fails, and a whole one does not: ${reader}`, async () => {
    let outcomes;
    const read = async (request) => {
      outcomes.push("reading");
      const source = reader === "answer with a stream" ? new Response(request.body) : request;
      outcomes.push(await source.bytes().then(({ length }) => length, () => "failed"));
    };
    await using host = await serve(
      reader === "site" ? { native: { websocket: undefined, hasProxy: false } } : {},
    );
    host.mount({
      name: "reader",
      matches: () => true,
      fetch: (request) => read(request).then(() => new Response()),
      ...reader.startsWith("answer") &&
        { answer: (request) => read(request).then(() => ({ status: 204, headers: {}, body: null })) },
    });
    for (
      const [headers, ending, outcome] of [
        [{}, "cancel", "failed"],
        [{}, Symbol.dispose, "failed"],
        [{}, "end", 5],
        [{ host: host.addresses[0] }, "cancel", "failed"],
        [{ "content-length": "9" }, "cancel", "failed"],
        [{ "content-length": "5" }, "end", 5],
      ]
    ) {
      outcomes = [];
      using upload = beginHttp2Upload(host.addresses[0], "a", headers);
      await until(() => outcomes.length === 1);
      upload[ending]();
      await until(() => outcomes.length === 2);
      assert.equal(outcomes[1], outcome, `${String(ending)} with ${JSON.stringify(headers)}`);
    }
  });
}

if (runtime === "deno") {
  test("a body of HTTP/2 without a length may end after its response has begun", async () => {
    await using host = await serve({});
    host.mount({ name: "echo", matches: () => true, fetch: ({ body }) => new Response(body) });
    const session = connect(`http://${host.addresses[0]}`);
    try {
      const stream = session.request({ ":method": "POST", ":path": "/" });
      let echoed = "";
      stream.on("data", (chunk) => (echoed += chunk) === "a" && stream.end("b")).write("a");
      await once(stream, "close");
      assert.deepEqual([echoed, stream.rstCode], ["ab", 0]);
    } finally {
      session.destroy();
    }
  });
}
