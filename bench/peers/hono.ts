/** Hono: JSON by POST over HTTP/1.1, on each runtime's own server, called by its fetch. */
import { createApp, start } from "./hono_app.ts";
import { runPeer } from "./workload.ts";

const JSON_TYPE = { "content-type": "application/json" };

function post(url: string, input: unknown, headers?: object): Promise<Response> {
  return fetch(url, {
    method: "POST",
    headers: headers === undefined ? JSON_TYPE : { ...JSON_TYPE, ...headers },
    body: JSON.stringify(input),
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
    const url = `http://${address}/call`;
    return Promise.resolve(async (input, headers) => {
      const response = await post(url, input, headers);
      if (!response.ok) throw new Error(`Hono answered ${response.status}: ${await response.text()}`);
      return await response.json();
    });
  },

  // The gateway passes the service's bytes on.
  async gateway(address) {
    const url = `http://${address}/call`;
    const app = await createApp();
    app.get("/call/:name", async (context) => {
      const response = await post(url, { name: context.req.param("name") });
      return new Response(await response.arrayBuffer(), { status: response.status, headers: JSON_TYPE });
    });
    return `127.0.0.1:${await start(app)}`;
  },
});
