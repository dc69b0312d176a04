/** A played Worker with `withAdmin`, and the command and scripts that reach it. Their requests use no socket. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, system } from "../../../mod.ts";
import { withAdmin } from "../../../os/cloudflare/mod.ts";
import { runMuon, startMuon } from "../command.ts";
import { PlayedCloudflare } from "../fakes/played_cloudflare.ts";

export const SECRET = "the secret of the owner";
export const WORKER = "https://shop.example";

/** In a command, `~` is a new folder. */
export async function adminWorld(service: object, variables: object = {}, wrap = withAdmin) {
  const played = new PlayedCloudflare(service, { MUON_ADMIN_SECRET: SECRET, ...variables }, wrap);
  const folder = mkdtempSync(join(tmpdir(), "muon-admin-"));
  const real = await system();
  const send = async (url: string, init: RequestInit) => {
    const request = new Request(url, init);
    world.requests.push(request);
    const instead = await world.before(new URL(url).searchParams.get("operation"));
    init.signal?.throwIfAborted();
    return instead instanceof Response
      ? instead
      : await played.app.fetch(request, played.environment, { waitUntil() {} });
  };
  const own = {
    ...real,
    clock: replacing(real.clock, { wall: () => played.clock.wall() }),
    platform: replacing(real.platform, { fetchWith: () => send }),
  };
  const how = (secret = SECRET) => ({ code: { system: own }, env: { MUON_ADMIN_SECRET: secret } });
  const lineOf = (line: string) =>
    line.replaceAll("~", folder) + (line.includes("--worker") ? "" : ` --worker ${WORKER}`);
  const world = {
    played,
    folder,
    /** For a command without `--worker` that has the same clock. */
    options: how(),
    requests: [] as Request[],
    /** Awaited before each request, with the operation if it is one of a store. It may return a response, or throw. */
    before: (_operation: string | null): unknown => undefined,
    muon: (line: string, secret?: string) => runMuon(lineOf(line), how(secret)),
    start: (line: string) => startMuon(lineOf(line), how()),
    connect: (options: object = {}) =>
      connect({
        worker: WORKER,
        system: own,
        settings: { admin_secret: SECRET },
        logLevel: "error",
        ...options,
      }),
    [Symbol.dispose]() {
      played[Symbol.dispose]();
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
