/**
 * The files in the folder in which the commands of golden files run.
 *
 * @module
 */

const PROTO = 'syntax = "proto3";\nmessage A { string b = 1; }\nservice S { rpc Get(A) returns (A); }\n';

/** A program that responds to `--describe`, without the cost of loading muon. */
const describing = (...services: object[]) => `console.log(JSON.stringify(${JSON.stringify(services)}))`;

/** A release of the service `clubs`, which runs `onReplay` when it is asked to replay its `journals`. */
const clubs = (onReplay: string) =>
  `const { replayMarker } = JSON.parse(process.env.MUON_CHECK_REQUEST);
  const print = (result) => console.log(replayMarker + JSON.stringify(result));
  if (replayMarker) {
    const journals = JSON.parse((await Array.fromAsync(process.stdin.setEncoding("utf8"))).join(""));
    ${onReplay}
  } else ${
    describing({
      name: "clubs",
      version: "2.0.0",
      endpoints: [],
      subscriptions: [],
      workflows: ["member", "invoice"].map((name) => ({
        name,
        version: 1,
        input: { type: "number" },
        signals: {},
        perAccount: true,
      })),
    })
  }`;

/** Their texts, by path. */
export const FILES = {
  "good/shop.proto": PROTO,
  "bad/shop.proto": PROTO.replace("string", "Missing"),
  "blank/shop.proto": "",
  "comments/shop.proto": "// Later\n",
  "mac/shop.proto": `// A shop\n${PROTO}`.replaceAll("\n", "\r"),
  "old.proto": PROTO.replace("string", "bool"),
  "empty.mjs": "",
  "crash.mjs": "process.exit(3);",
  "throws.mjs": 'throw new Error("no database");',
  "idle.mjs": `import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
    writeFileSync("started.txt", process.env.MUON_SERVER_ID + " " + process.pid);
    setTimeout(() => {}, 60_000);`,
  "none.mjs": describing(),
  "two.mjs": describing({ name: "a", proto: PROTO }, { name: "b", proto: PROTO }),
  "payments.mjs": describing({ name: "shop.payments", version: "4.0.0", endpoints: [], subscriptions: [] }),
  "deaf_orders.mjs": describing({
    name: "shop.orders",
    version: "9.0.0",
    endpoints: [],
    subscriptions: [],
    buckets: [],
  }),
  "clubs.mjs": clubs(`print({});
    for (const { id, workflow } of journals) {
      print(workflow === "member" ? { problem: 'This code cannot continue the run "' + id + '"' } : {});
    }`),
  "old_clubs.mjs": clubs(""),
  "crashing_clubs.mjs": clubs("process.exit(1);"),
  "stock.mjs": describing({ name: "shop.stock", version: "2.0.0", endpoints: [], subscriptions: [] }),
  "news.mjs": describing({
    name: "news",
    version: "1.0.0",
    subscriptions: [],
    endpoints: [{
      name: "News.Watch",
      member: "watch",
      kind: "server",
      http: "GET /news",
      input: null,
      output: { type: "string" },
    }],
  }),
  "dash.txt": `me ${"0".repeat(64)}  -`,
  "text.txt": "text",
  "windows.json": Buffer.from('\ufeff{\r\n"id": "Café"\r\n}\r\n'),
  "latin1.json": Buffer.from('{\n"id": "Café"\n}\n', "latin1"),
  "large.json": Buffer.alloc(16_777_217, " "),
  "empty.json": "{}",
  "ref.json": JSON.stringify({
    paths: { "/ml.Ml/Hello": { post: { requestBody: { $ref: "other.json" } } } },
  }),
} as const;
