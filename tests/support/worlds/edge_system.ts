/**
 * `muon os` behind a proxy, for tests of services on the edge.
 *
 * @module
 */

import sqlite from "../../../engines/sqlite/broker/sqlite.ts";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, request, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Edge } from "../../../edge/mod.ts";
import { createService, type Service, type ServiceOptions } from "../../../mod.ts";
import { auth, osCredentials } from "../../../os/mod.ts";
import { type OsPart, serveOs } from "../../../os/services.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";
import { lineLogger, SILENT } from "../../../runtime/base/log/log.ts";
import { ownSystem } from "../own_adapter.ts";

/** The secret of the edge. */
export const SECRET = "0123456789abcdef";

async function listen(stack: AsyncDisposableStack, handle: RequestListener): Promise<string> {
  const server = createServer(handle);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  stack.defer(() => void (server.close(), server.closeAllConnections()));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts `muon os` with an account for the edge, which has all rules unless `rules` lists some. */
export async function edgeSystem(
  { parts, broker, scopes = [], rules = [{ service: "muon.*" }] }: {
    readonly parts?: readonly OsPart[];
    readonly broker?: string;
    readonly scopes?: readonly string[];
    readonly rules?: readonly { readonly service: string; readonly resource?: string }[];
  } = {},
) {
  const stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), "muon-edge-"));
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  const system = ownSystem();
  const newRegistry = () =>
    stack.use(createMemoryRegistry({ system, store: new MemoryRegistryStore(system.clock) }));
  const lines: string[] = [];
  const options = {
    registry: newRegistry(),
    broker: broker ?? sqlite({ address: join(folder, "events.db") }),
    settings: {
      kv: `sqlite:${join(folder, "kv.db")}`,
      db: `sqlite:${join(folder, "db.db")}`,
      edge_secret: SECRET,
    },
    environment: false,
    log: SILENT,
  } satisfies ServiceOptions;
  const startOs = async (): Promise<Service> => {
    const log = lineLogger((line) => lines.push(line));
    const os = stack.use(
      serveOs(
        createService({ ...options, log }),
        parts ?? ["auth", "discovery", "event", "kv", "db", "trace"],
      ),
    );
    await os.start();
    return os;
  };
  const state = { os: await startOs() };
  for (const [at, rule] of rules.entries()) {
    await state.os.use(auth).setRule({
      id: `edge${at}`,
      scope: "edge",
      endpoint: "*",
      access: "granted",
      priority: 0,
      ...rule,
    });
  }
  const { secret } = await state.os.call<{ secret: string }>("muon.auth", "Account.Create", {
    id: "edge",
    scopes: ["edge", ...scopes],
  }, {
    credentials: state.os.use(osCredentials),
  });
  const paths: string[] = [];
  const proxy = await listen(stack, (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    paths.push(url!);
    const passed = request(`http://${state.os.address}${url}`, { method, headers }, (response) => {
      response.pipe(outgoing.writeHead(response.statusCode!, response.headers));
    });
    passed.on("error", () => outgoing.headersSent ? outgoing.destroy() : outgoing.writeHead(502).end());
    outgoing.on("close", () => passed.destroy());
    incoming.pipe(passed);
  });
  const variables = {
    MICRO_REGISTRY: `muon:${proxy}`,
    MUON_DISCOVERY_ID: "edge",
    MUON_DISCOVERY_SECRET: secret,
    MUON_EDGE_SECRET: SECRET,
    MICRO_KV: "muon",
    MICRO_DB: "muon",
  };
  return Object.assign(state, {
    options,
    variables,
    /** The log of `muon os`. */
    lines,
    /** The paths that have come through the proxy. */
    paths,
    startOs,
    /** Starts `muon os` anew, with an empty registry. */
    async restart() {
      await state.os.stop();
      options.registry = newRegistry();
      state.os = await startOs();
    },
    /** Starts a process of this system. */
    async process(add: (service: Service) => Service, more: ServiceOptions = {}) {
      const service = stack.use(add(createService({ name: "process", ...options, ...more })));
      await service.start();
      return service;
    },
    /** Serves `site.app` on a port, as a platform does, and sends it a first request. Without an app, it responds with 502. */
    async deploy(app: Edge, more: Readonly<Record<string, string>> = {}) {
      const waited: Promise<unknown>[] = [];
      const context = { waitUntil: (work: Promise<unknown>) => void waited.push(work) };
      const url: string = await listen(stack, async (incoming, outgoing) => {
        const chunks: Uint8Array[] = [];
        for await (const chunk of incoming) chunks.push(chunk);
        site.requests++;
        if (site.app === undefined) return void outgoing.writeHead(502).end();
        const init = {
          method: incoming.method,
          headers: incoming.headers,
          body: chunks.length > 0 ? Buffer.concat(chunks) : null,
        };
        const env = { ...variables, MICRO_SERVER_ADVERTISE: url, ...more };
        const response = await site.app.fetch(
          new Request(url + incoming.url, init as RequestInit),
          env,
          context,
        )
          .catch((error) => new Response(error.message, { status: 500 }));
        outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.bytes());
      });
      const site = {
        app: app as Edge | undefined,
        url,
        requests: 0,
        async idle() {
          while (waited.length > 0) await Promise.all(waited.splice(0));
        },
        async wake() {
          const text = await (await fetch(`${url}/healthz`)).text();
          await site.idle();
          return text;
        },
      };
      stack.defer(() => site.idle());
      await site.wake();
      return site;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  });
}
