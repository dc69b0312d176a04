/** Services on a real `deno serve`. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { binaryOf } from "../../tools/runtimes.ts";
import { spawnProgram } from "./processes.ts";

/** Serves a service of the fixture `on_deno.ts`. `folder`: where Deno keeps its default database. */
export async function denoServe(
  service: string,
  folder: string,
  flags = ["--unstable-kv", "--unstable-cron"],
) {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address() as AddressInfo;
  await once(probe.close(), "close");
  const url = `http://127.0.0.1:${port}`;
  const program = spawnProgram(binaryOf("deno"), {
    args: ["serve", "-A", ...flags, "--host=127.0.0.1", `--port=${port}`, "tests/fixtures/edge/on_deno.ts"],
    env: { SERVICE: service, DENO_DIR: folder, MUON_SERVER_ADVERTISE: url, MUON_EDGE_SECRET: "s".repeat(32) },
  });
  await program.ready(/Listening/);
  return Object.assign(program, { get: (path: string) => fetch(url + path) });
}
