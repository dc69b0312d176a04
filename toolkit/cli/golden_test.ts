/**
 * The output and errors that `main_test.ts` lacks: most need files, a store or a faulty peer. `WRITE_GOLDEN=1` updates
 * the golden files.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { MuonError } from "../../mod.ts";
import type { Registry, Status } from "../../plugin.ts";
import { VirtualFiles } from "../../testing.ts";
import { serving } from "../../testing/conformance/part.ts";
import { assertGolden } from "../../tests/support/command.ts";
import { VirtualCluster } from "../../tests/support/virtual_cluster.ts";
import { OUTPUT_TYPE } from "./proxy.ts";

const PROTO = 'syntax = "proto3";\nmessage A { string b = 1; }\nservice S { rpc Get(A) returns (A); }\n';
/** A program that responds to `--describe=proto`, without the cost of loading muon. */
const describing = (...names: string[]) =>
  `console.log(JSON.stringify(${JSON.stringify(names.map((name) => ({ name, proto: PROTO })))}))`;
const FILES = {
  "good/shop.proto": PROTO,
  "bad/shop.proto": PROTO.replace("string", "Missing"),
  "old.proto": PROTO.replace("string", "bool"),
  "empty.mjs": "",
  "none.mjs": describing(),
  "two.mjs": describing("a", "b"),
  "text.txt": "text",
  "ref.json": JSON.stringify({
    paths: { "/ml.Ml/Hello": { post: { requestBody: { $ref: "other.json" } } } },
  }),
};

const cluster = new VirtualCluster();
const home = process.cwd();
const scratch = mkdtempSync(join(tmpdir(), "muon-golden-"));

before(async () => {
  process.chdir(scratch);
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
  const fail = ({ status }: { status: Status }) => Promise.reject(new MuonError(status, "it failed"));
  for (const name of ["eu.shop", "us.shop"]) {
    const options = cluster.options();
    Object.assign(options.system.platform, { memory: () => 50 * 2 ** 20 });
    await cluster.start(serving(name, fail), options);
  }
  const { registry } = await cluster.connect();
  const nodes = [{ id: "gone-1", address: "127.0.0.1:9", metadata: {} }];
  await registry.register({ name: "gone", version: "1", metadata: {}, endpoints: [], nodes }, {
    ttl: 60_000,
  });
});
after(async () => {
  process.chdir(home);
  rmSync(scratch, { recursive: true });
  await cluster[Symbol.asyncDispose]();
});

type Case = string | Parameters<VirtualCluster["muon"]>;

/** Runs each command line, and returns what a terminal shows. */
async function transcripts(cases: readonly Case[]): Promise<string[]> {
  const texts = [];
  for (const entry of cases) {
    const [line, options] = typeof entry === "string" ? [entry] : entry;
    const { out, err, code } = await cluster.muon(line, options);
    const stdin = options?.stdin === undefined ? "" : ` <<< '${options.stdin.slice(0, 40)}'`;
    texts.push(
      `$ muon ${line}${stdin}\n${out}${err.replaceAll(/^(?=.)/gm, "2> ")}exit ${code}\n`
        .replace(/eyJ[\w-]+\.[\w-]+\.[\w-]+/, "TOKEN")
        .replace(/(?<=127\.0\.0\.1:)49\d{3}/g, "PORT")
        .replace(/(is not JSON: ).*/, "$1(the runtime's message)"),
    );
  }
  return texts;
}

/** A server, which is interrupted when it has printed its address. */
function server(line: string): Case {
  const stop = new AbortController();
  return [line, { signal: stop.signal, printed: () => stop.abort() }];
}

function registryWith(changes: Partial<Registry>) {
  return { mesh: { registry: Object.assign(cluster.options().registry as Registry, changes) } };
}

test("errors match their golden file, and each has a next step", async () => {
  const sidecar = "sidecar --server_name ml --server_address :5000";
  const statuses = ["unavailable", "deadline_exceeded", "resource_exhausted", "internal", "unauthenticated"];
  const texts = await transcripts([
    "gen a b",
    "gen missing",
    "gen good/shop.proto",
    "gen bad",
    "proto",
    "proto missing.ts",
    "proto empty.mjs",
    "proto none.mjs",
    "proto two.mjs",
    "os cache",
    "os --server_address 0.0.0.0:8090 --insecure",
    "os --registry muon://127.0.0.1:8090",
    "os --kv muon:",
    "os kv --kv rediz:",
    "config get",
    "get unheard.of",
    "get gone run",
    "call eu.shop run @missing.json",
    "call eu.shop run @text.txt",
    ...statuses.map((status) => `call eu.shop run status=${status}`),
    "logs gone",
    ["logs eu.shop", { machine: { files: new VirtualFiles(cluster.clock) } }],
    "subscribe a --first 0",
    "deregister",
    ['deregister {"name":"a","nodes":[{"id":"a","address":"a:1"}]}', registryWith({ name: "gossip" })],
    ["list", registryWith({ async *watch() {} })],
    "list --registry gossip",
    "dev --web_address :port",
    "web --web_address :port",
    "api --api_address :port",
    "api --api_auth keys:text.txt",
    ["mcp --expose eu.shop --allow_changes", { stdin: "x".repeat(4 * 2 ** 20 + 1) }],
    "sidecar --sidecar_cors shop.example",
    `${sidecar} --sidecar_describe text.txt`,
    `${sidecar} --sidecar_describe ref.json`,
    `${sidecar} -- ./missing`,
    ...["shop run", "call eu.shop run -", "types eu.shop --out a.ts"].map((stdin): Case => [
      "bot --expose *.shop --allow_changes",
      { stdin },
    ]),
  ]);
  const slack = "bot --inputs slack --slack_token a --slack_app_token b";
  const peers = [
    ["list --proxy_address :8081", "", { status: 502 }],
    ["list --proxy_address :8081", "{}", { headers: { "content-type": OUTPUT_TYPE } }],
    [slack, '{"ok":false,"error":"invalid_auth"}', {}],
    ["bot --inputs discord --discord_token a", "{}", { status: 401 }],
  ] as const;
  const { fetch } = globalThis;
  for (const [line, body, init] of peers) {
    Object.assign(globalThis, { fetch: () => Promise.resolve(new Response(body, init)) });
    texts.push(...await transcripts([line]).finally(() => globalThis.fetch = fetch));
  }
  assertGolden("more_errors", texts.join("\n"));
  for (const text of texts) assert.match(text, /→ \S.*\nexit [12]\n$/);
});

test("output matches its golden file", async () => {
  const texts = await transcripts([
    "gen good",
    "proto two.mjs a",
    "proto two.mjs a --json",
    "proto two.mjs a --against good/shop.proto",
    "proto two.mjs a --against old.proto",
    "token ada orders:write",
    "token ada --json",
    "config log shop",
    "stats gone",
    "stats us.shop",
    "list --api_address :8080",
    server("os"),
    server("os kv --json"),
  ]);
  assertGolden("more_output", texts.join("\n"));
});
