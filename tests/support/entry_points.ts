/**
 * Serves the same classes at each of muon's HTTP doors, on real ports.
 *
 * @module
 */

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { edge } from "../../edge/mod.ts";
import { createService, type Peer, type ServiceOptions, SILENT, system } from "../../mod.ts";
import { webOptionsOf } from "../../web/site/define.ts";
import { defineWeb, type Web } from "../../web/site/mod.ts";
import { startMuon } from "./command.ts";
import { type RawRequest, rawRequest, type RawResponse } from "./raw_http.ts";
import { testGateway } from "./gateway.ts";

/** A running door. */
export interface Door extends AsyncDisposable {
  /** `host:port`. */
  readonly address: string;
  /** Sends a request such as `GET /orders`, with exactly the given headers. */
  send(line: string, request?: RawRequest): Promise<RawResponse & { readonly text: string }>;
}

/** Options with which the services and the doors of one process find each other. */
export const IN_PROCESS = {
  registry: "memory",
  broker: "memory",
  settings: { kv: "memory" },
  log: SILENT,
} as const;

/** Returns the door at an address. Disposing the door disposes its server. */
export function doorAt(address: string, server?: AsyncDisposable): Door {
  return {
    address,
    async send(line, request) {
      const response = await rawRequest(address, line, request);
      return { ...response, text: response.bytes.toString() };
    },
    [Symbol.asyncDispose]: async () => await server?.[Symbol.asyncDispose](),
  };
}

/** Starts a service with a public port, by default with an empty site. */
export async function publicDoor(
  classes: readonly object[],
  options: ServiceOptions = {},
): Promise<Door & { readonly service: ReturnType<typeof createService> }> {
  const service = createService({
    ...IN_PROCESS,
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
    stopTimeout: 200,
    ...options,
  });
  for (const one of classes) service.handle(one as never);
  await service.start();
  return { ...doorAt(service.publicAddress!, service), service };
}

/** Starts `muon api` or `muon sidecar`. */
export async function commandDoor(
  name: "api" | "sidecar",
  flags: string = "",
): Promise<Door & { readonly output: string }> {
  const muon = startMuon(`${name} --${name}_address 127.0.0.1:0 ${flags}`, { code: IN_PROCESS });
  return { ...doorAt(await muon.printed(/http:\/\/([\d.:]+)/), muon), output: muon.output };
}

/** Serves a function that responds to requests. */
export async function fetchDoor(fetch: (request: Request, peer: Peer) => Promise<Response>): Promise<Door> {
  const host = await (await system()).platform.serve({ exposed: true });
  host.mount({ name: "fetch", matches: () => true, fetch });
  return doorAt(host.addresses[0]!, host);
}

/** Serves classes with `edge`. */
export function edgeDoor(classes: readonly object[], options: object = {}): Promise<Door> {
  const worker = edge(classes as never, { log: SILENT, web: defineWeb(), ...options });
  return fetchDoor((request) => worker.fetch(request));
}

/** The sites that a file for `--api_web` can export, by their index. */
export const SITES: Web[] = [];

/** Starts `muon api` with a site. */
export async function apiDoor(web: Web, flags: string = ""): ReturnType<typeof commandDoor> {
  const folder = await mkdtemp(join(tmpdir(), "muon-site-"));
  const file = join(folder, "web.mjs");
  const source = `import { SITES } from ${JSON.stringify(import.meta.url)};\nexport default SITES[${
    SITES.push(web) - 1
  }];`;
  await writeFile(file, source);
  return await commandDoor("api", `--api_web '${file}' ${flags}`).finally(() =>
    rm(folder, { recursive: true })
  );
}

/** One site at a public port, `muon api`, `createGateway` and `edge`. */
export interface SiteDoors extends AsyncDisposable {
  readonly doors: Readonly<
    Record<"public" | "api" | "gateway" | "edge", Door> & Partial<Record<"native" | "nativeApi", Door>>
  >;
  /** Runs a check at each door. A failure names its door. */
  each(check: (door: Door, name: string) => Promise<void>): Promise<void>;
}

/** Whether `server: "native"` has an effect on this runtime. */
export const HAS_NATIVE_SERVER: boolean = "Bun" in globalThis || "Deno" in globalThis;

/** Serves classes with the same site at every door that takes `web`. With `native`, also on the runtime's server. */
export async function siteDoors(
  classes: readonly object[],
  web: Web,
  { native = HAS_NATIVE_SERVER } = {},
): Promise<SiteDoors> {
  const nativeWeb = defineWeb({ ...webOptionsOf(web), server: "native" });
  const own = await publicDoor(classes, { web });
  const gateway = await testGateway({ mesh: own.service, web });
  const doors = {
    public: own,
    api: await apiDoor(web, "--api_auth none"),
    gateway: await fetchDoor((request, peer) => gateway.fetch(request, { peer })),
    edge: await edgeDoor(classes, { web }),
    ...native && {
      native: await publicDoor(classes, { web: nativeWeb, namespace: "native" }),
      nativeApi: await apiDoor(nativeWeb, "--api_auth none"),
    },
  };
  return {
    doors,
    async each(check) {
      for (const [name, door] of Object.entries(doors)) {
        await check(door, name).catch((cause) => {
          throw new Error(`at the door "${name}": ${cause.stack ?? cause}`);
        });
      }
    },
    async [Symbol.asyncDispose]() {
      for (
        const part of [doors.nativeApi, doors.native, doors.edge, doors.gateway, gateway, doors.api, own]
      ) {
        await part?.[Symbol.asyncDispose]();
      }
    },
  };
}
