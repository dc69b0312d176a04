/** Processes that are started, woken and stopped as Deno Deploy does. */
import assert from "node:assert/strict";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { type SpawnOptions, spawnProgram } from "./processes.ts";

/** Sends a request to a site, and returns the status and the parsed body. */
export type Send = (
  route: string,
  options?: { body?: unknown; headers?: object },
) => Promise<{ status: number | undefined; body: unknown }>;

/** How an instance is started. `deno`: the path of its binary. */
export type InstanceOptions = SpawnOptions & { deno?: string; flags?: string[] };

/** Sends a request such as `GET /books`, with any `Host`. `to` has a `port` or a `socketPath`. */
export function send(
  to: object,
  route: string,
  { body, headers }: Parameters<Send>[1] = {},
): ReturnType<Send> {
  const [method, path] = route.split(" ");
  const type = body === undefined ? {} : { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    request(
      { host: "127.0.0.1", ...to, method, path, agent: false, headers: { ...type, ...headers } },
      (response) =>
        resolve(
          text(response).then((json) => ({ status: response.statusCode, body: json && JSON.parse(json) })),
        ),
    ).on("error", reject).end(JSON.stringify(body));
  });
}

/** Starts an entry file, and gives it a public address. */
export async function spawnInstance(
  entry: string,
  { deno = binaryOf("deno"), flags = [], env = {}, cwd = ROOT }: InstanceOptions = {},
) {
  const [port] = await freePorts(1);
  const program = spawnProgram(deno, {
    args: ["run", "-A", ...flags, entry],
    cwd,
    env: {
      DENO_NO_UPDATE_CHECK: "1",
      DATABASE_URL: "",
      DENO_SERVE_ADDRESS: `duplicate,tcp:127.0.0.1:${port}`,
      ...env,
    },
  });
  let calls = 0;
  return Object.assign(program, {
    started: () => program.ready(/\bstarted\b/),
    send: (...args: Parameters<Send>) => send({ port }, ...args),
    /** Calls the cron job of an entry that imports the fixture `manual_cron.ts`, and waits until the call has ended. */
    async wake() {
      program.write(`${++calls}\n`);
      await program.ready(new RegExp(`cron call ${calls} has ended`));
    },
    /** The exit code is 0 only if the stop has ended before the platform would kill the process. */
    async sleep() {
      assert.equal(await program.stop("SIGINT"), 0, program.stderr);
    },
  });
}
