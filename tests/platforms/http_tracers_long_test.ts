/** Sentry and OpenTelemetry's instrumentation see each request of a site with an application, whenever they start. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { projectWith, writeFiles } from "./toolchain.ts";

/** Each starts a tracer that adds the path of each server span to `paths`, and exports nothing. */
const TRACERS = {
  "opentelemetry.js": `import { createRequire } from "node:module";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { NodeSDK } from "@opentelemetry/sdk-node";

export const paths = [];
const onStart = ({ attributes }) => paths.push(attributes["url.path"] ?? attributes["http.target"]);
new NodeSDK({
  autoDetectResources: false,
  spanProcessors: [{ onStart, onEnd() {} }],
  instrumentations: [new HttpInstrumentation()],
}).start();
createRequire(import.meta.url)("http");`,
  "sentry.js": `import * as Sentry from "@sentry/node";

export const paths = [];
const transport = () => ({ send: async () => ({}), flush: async () => true });
Sentry.init({ dsn: "http://key@127.0.0.1/1", transport, tracesSampleRate: 1, tracePropagationTargets: [] })
  .on("spanStart", (span) => paths.push(Sentry.spanToJSON(span).attributes["url.path"]));`,
};

const SITE = `import { once } from "node:events";
import { connect } from "node:net";
import process from "node:process";

const [tracerFile, when] = process.argv.slice(2);
if (when === "before") await import(tracerFile);
const { createService } = await import("@muon/muon");
const { defineWeb } = await import("@muon/muon/web");
const { Hono } = await import("hono");

const web = defineWeb({ app: new Hono().all("/*", (c) => c.body(null, 204)) });
const service = createService({ name: "shop", registry: "memory", broker: "memory", publicAddress: "127.0.0.1:0", web });
await service.start();
const socket = connect(Number(service.publicAddress.split(":")[1]), "127.0.0.1");
async function send(method, path) {
  socket.write(method + " " + path + " HTTP/1.1\\r\\nhost: 127.0.0.1\\r\\ncontent-length: 0\\r\\n\\r\\n");
  await once(socket, "data");
}

await send("GET", "/first");
const { paths } = await import(tracerFile);
await send("GET", "/second");
await send("POST", "/third");
console.log(JSON.stringify([...new Set(paths.filter(Boolean))]));
process.exit(0);`;

test("a tracer sees each request after its start, also on a connection that is open by then", async () => {
  await using project = await projectWith([
    "hono",
    "@sentry/node",
    "@opentelemetry/instrumentation-http",
    "@opentelemetry/sdk-node",
  ]);
  await writeFiles(project, { ...TRACERS, "site.js": SITE });
  for (const runtime of ["node", "bun", "deno run -A"]) {
    for (const tracer of Object.keys(TRACERS)) {
      for (const when of ["before", "after"]) {
        await using site = project.start(`${runtime} site.js ./${tracer} ${when}`, {
          env: { OTEL_METRICS_EXPORTER: "none", OTEL_LOGS_EXPORTER: "none" },
        });
        assert.equal(await site.exited, 0, site.stderr);
        const expected = ["/first", "/second", "/third"].slice(when === "before" ? 0 : 1);
        assert.deepEqual(JSON.parse(site.stdout), expected, `${runtime} ${tracer} ${when}`);
      }
    }
  }
});
