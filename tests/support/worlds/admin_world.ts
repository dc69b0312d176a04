/** A Worker with `withAdmin`, and the command and scripts that reach it. A played Worker needs no socket. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, system } from "../../../mod.ts";
import { withAdmin } from "../../../edge/cloudflare/mod.ts";
import { WorkerConnection } from "../../../edge/cloudflare/remote/connection.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { runMuon, startMuon } from "../command.ts";
import { PlayedCloudflare } from "../fakes/played_cloudflare.ts";

export const SECRET = "the secret of the owner";
export const WORKER = "https://shop.example";

/** A played Worker. */
export async function adminWorld(service: object, variables: object = {}, wrap = withAdmin) {
  const played = new PlayedCloudflare(service, { MUON_ADMIN_SECRET: SECRET, ...variables }, wrap);
  const world = await ownerOf(WORKER, {
    fetch: (request) => played.app.fetch(request, played.environment, { waitUntil() {} }),
    wall: () => played.clock.wall(),
    close: () => played[Symbol.dispose](),
  });
  return Object.assign(world, { played });
}

interface Reached {
  fetch(request: Request): Promise<Response>;
  wall(): number;
  close?(): void;
}

/** The owner of a Worker that has {@link SECRET}. In a command, `~` is a new folder. */
export async function ownerOf(worker: string, reached: Reached = { fetch, wall: Date.now }) {
  const folder = mkdtempSync(join(tmpdir(), "muon-admin-"));
  const real = await system();
  const deliver = (url: string, init: RequestInit) => reached.fetch(new Request(url, init));
  const send = async (url: string, init: RequestInit) => {
    const request = new Request(url, init);
    world.requests.push(request);
    const whole = { ...init, body: await request.arrayBuffer(), signal: null };
    const instead = await world.before(new URL(url).searchParams.get("operation"), () => deliver(url, whole));
    init.signal?.throwIfAborted();
    return instead instanceof Response ? instead : await deliver(url, { ...init, body: whole.body });
  };
  // The pauses between the repeats of a request pass at once.
  let skipped = 0;
  const after: Clock["after"] = (ms, work, options) => {
    const isPause = [100, 200, 400, 800, 1_000].includes(ms) && options?.background === false;
    if (isPause) skipped += ms;
    return real.clock.after(isPause ? 0 : ms, work, options);
  };
  const clock = replacing(real.clock, { wall: reached.wall, now: () => real.clock.now() + skipped, after });
  const systemWith = (fetcher: typeof send) => ({
    ...real,
    clock,
    platform: replacing(real.platform, { fetchWith: () => fetcher }),
  });
  const own = systemWith(send);
  const direct = new WorkerConnection(worker, {
    secret: SECRET,
    system: systemWith(deliver),
    tls: undefined,
  });
  const how = (secret = SECRET) => ({ code: { system: own }, env: { MUON_ADMIN_SECRET: secret } });
  const lineOf = (line: string) =>
    line.replaceAll("~", folder) + (line.includes("--worker") ? "" : ` --worker ${worker}`);
  const world = {
    folder,
    /** For a command without `--worker` that has the same clock. */
    options: how(),
    requests: [] as Request[],
    /**
     * Awaited before each request, with the operation if it is one of a store. It may return a response, or throw.
     * `deliver` passes the request to the Worker, also later and more than once.
     */
    before: (_operation: string | null, _deliver: () => Promise<Response>): unknown => undefined,
    /** Performs an operation in an object, without `before`. */
    perform: <T>(object: string, operation: string, input?: unknown) =>
      direct.request<T>(`store?address=MUON/${object}&operation=${operation}`, input),
    muon: (line: string, secret?: string) => runMuon(lineOf(line), how(secret)),
    start: (line: string) => startMuon(lineOf(line), how()),
    connect: (options: object = {}) =>
      connect({ worker, system: own, settings: { admin_secret: SECRET }, logLevel: "error", ...options }),
    [Symbol.dispose]() {
      reached.close?.();
      rmSync(folder, { recursive: true, force: true });
    },
  };
  return world;
}

function replacing<T extends object>(object: T, members: object): T {
  return new Proxy(object, {
    get(target, key) {
      const value = Reflect.get(key in members ? members : target, key);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
