/** muon inside a web framework whose middleware keeps the user in an `AsyncLocalStorage`. */
import { AsyncLocalStorage } from "node:async_hooks";
import * as z from "zod";
import * as current from "../../edge.ts";
import { type Context, type Interceptor, SILENT } from "../../mod.ts";
import { KvMemory, MemoryKv } from "../../os/store/drivers/memory.ts";
import { definePlugin } from "../../plugin.ts";
import { openEdge } from "./edge.ts";

/**
 * Mounts one method, which returns the user and the number of its run. `recognize` is the middleware, and `muon` may be
 * `edge.ts` of an earlier release. Sites with the same `memory` share their store.
 */
export function mounted(
  interceptorsOf: (user: () => string | undefined) => Interceptor[],
  {
    recognize = (headers: Headers) => headers.get("cookie") ?? "",
    onRun = (_: Context) => {},
    muon = current,
    memory = new KvMemory(current.system()),
    plugins = [],
    settings = {},
  } = {},
) {
  const { edge, Method, Service } = muon;
  const session = new AsyncLocalStorage<string>();
  let runs = 0;
  @Service("shop")
  class Shop {
    @Method({
      input: z.object({ id: z.string() }),
      output: z.unknown(),
      http: "POST /run/:id",
      interceptors: interceptorsOf(() => session.getStore()),
    })
    run(_: { id: string }, ctx: Context) {
      onRun(ctx);
      return { user: session.getStore(), run: ++runs };
    }
  }
  const store = definePlugin({
    kind: "kv",
    name: "own",
    create: ({ system }) => new MemoryKv(system, memory),
  });
  const site = openEdge(Shop, {
    log: SILENT,
    plugins: [store, ...plugins],
    settings: { kv: "own", ...settings },
  });
  return {
    /** `id` is both the input and the idempotency key. */
    async send(id: string | number, headers: Record<string, string>) {
      const init = { method: "POST", headers: { ...headers, "idempotency-key": `${id}` } };
      const request = new Request(`http://localhost/run/${id}`, init);
      const response = await session.run(recognize(request.headers), () => site.fetch(request));
      return response.ok ? await response.json() : { refusal: await response.text() };
    },
  };
}
