/**
 * Hono: JSON by POST over HTTP/1.1, on each runtime's own server. The client is `fetch`. On Node it is `node:http`, which
 * is faster there, unless the third argument is `fetch`.
 */
import { Buffer } from "node:buffer";
import { Agent, request } from "node:http";
import process from "node:process";
import { currentRuntime } from "../../tools/runtimes.ts";
import { createApp, start } from "./hono_app.ts";
import { runPeer } from "./workload.ts";

const JSON_TYPE = { "content-type": "application/json" };

/** The part of a `Response` that is read. */
interface Reply {
  readonly status: number;
  json(): unknown;
  arrayBuffer(): Promise<ArrayBuffer> | Uint8Array<ArrayBuffer>;
}

type Post = (body: string, headers: Record<string, string>) => Promise<Reply>;

function poster(address: string): Post {
  const url = new URL(`http://${address}/call`);
  if (currentRuntime() !== "node" || process.argv[4] === "fetch") {
    return (body, headers) => fetch(url.href, { method: "POST", headers, body });
  }
  const { hostname, port, pathname: path } = url;
  const agent = new Agent({ keepAlive: true });
  return (body, headers) =>
    new Promise((resolve, reject) => {
      request({ hostname, port, path, agent, method: "POST", headers }, (response) => {
        const chunks: Buffer[] = [];
        response.on("data", (chunk) => chunks.push(chunk)).on("error", reject).on("end", () => {
          const bytes = Buffer.concat(chunks);
          resolve({
            status: response.statusCode!,
            json: () => JSON.parse(bytes.toString()),
            arrayBuffer: () => bytes,
          });
        });
      }).on("error", reject).end(body);
    });
}

await runPeer({
  script: "peers/hono.ts",

  async serve(handle, hasHeaders) {
    const app = await createApp();
    app.post("/call", async (context) => {
      const { req } = context;
      const headers = hasHeaders
        ? { authorization: req.header("authorization"), traceparent: req.header("traceparent") }
        : undefined;
      const output = handle(await req.json(), headers);
      return context.json(output instanceof Promise ? await output : output);
    });
    return `127.0.0.1:${await start(app)}`;
  },

  connect(address) {
    const post = poster(address);
    return Promise.resolve(async (input, headers) => {
      const reply = await post(
        JSON.stringify(input),
        headers === undefined ? JSON_TYPE : { ...JSON_TYPE, ...headers },
      );
      if (reply.status !== 200) throw new Error(`Hono answered with status ${reply.status}`);
      return await reply.json();
    });
  },

  // The gateway passes the service's bytes on.
  async gateway(address) {
    const post = poster(address);
    const app = await createApp();
    app.get("/call/:name", async (context) => {
      const reply = await post(JSON.stringify({ name: context.req.param("name") }), JSON_TYPE);
      return new Response(await reply.arrayBuffer(), { status: reply.status, headers: JSON_TYPE });
    });
    return `127.0.0.1:${await start(app)}`;
  },
});
