/**
 * Starts an app, asks it as soon as its port accepts connections, ends it: so often as the settings say.
 *
 *   start.ts <app> package|bundle|binary|plain [methods]
 *
 * With a number of methods, the app is a generated site instead of the greeter.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { binaryOf, currentRuntime } from "../../tools/runtimes.ts";
import { usageOf } from "../server_cpu.ts";
import { measure, settings } from "../load.ts";
import { freePort } from "../peers/peer.ts";
import { median } from "../report.ts";
import { type Form, makeApp } from "./app.ts";
import { FIRST_ROUTE, siteSource } from "./sites.ts";

/** How long to wait until the port is tried again, in ms. */
const AGAIN = 1;
/** How long a start may take: a guard, in ms. */
const PATIENCE = 30_000;
/** The beginning of a response over HTTP, or of a message of NestJS. */
const SUCCESS = /^(HTTP\/1\.1 200 |\d+#)/;

const [app = "", form, methods] = process.argv.slice(2);
const isSite = methods !== undefined;
const { calls, directory } = settings();
const home = join(directory, "app");
await mkdir(home);
const runtime = currentRuntime();
const source = isSite ? siteSource(app, Number(methods)) : undefined;
const file = await makeApp(app, { form: form as Form, directory: home, runtime, source });
const path = app === "muon" ? "/greeter.Greeter/Hello" : "/hello";
const expected = isSite ? FIRST_ROUTE.response : `{"greeting":"Hello John"}`;

// What a runtime keeps of what it has compiled is there from the first start on.
for (let n = 0; n < Math.min(2, calls - 1); n++) await start(-1 - n);
await measure(async () => {
  const starts: Start[] = [];
  for (let n = 0; n < calls; n++) starts.push(await start(n));
  return { time: median(starts.map(({ time }) => time)), used: median(starts.map(({ used }) => used)) };
});

/** From just before the process is made to its response: the elapsed time and the CPU time of the process, in ms. */
type Start = Readonly<Record<"time" | "used", number>>;

async function start(n: number): Promise<Start> {
  const port = await freePort();
  const options = app === "muon" && !isSite ? ["--server_address", `127.0.0.1:${port}`] : [String(port)];
  const run = form === "binary" || form === "plain"
    ? []
    : runtime === "deno"
    ? [binaryOf(runtime), "run", "-A", "--quiet"]
    : [binaryOf(runtime)];
  // The load's core would be the child's, too.
  const pinned = isPinned() ? ["taskset", "-c", "0"] : [];
  const [command, ...args] = [...pinned, ...run, file, ...options];
  const { BENCH_DIRECTORY: _, ...env } = process.env;
  const started = performance.now();
  const child = spawn(command!, args, {
    env: {
      ...env,
      MICRO_REGISTRY_ADDRESS: join(directory, `registry${n}`),
      ...isSite && { XDG_STATE_HOME: home },
    },
    stdio: ["ignore", "pipe", "pipe"],
  });
  let said = "";
  let exited = false;
  // A site listens before it has registered its services, and that work belongs to its start.
  let mayAsk = !isSite;
  child.stdout.on("data", () => mayAsk = true);
  child.stderr.setEncoding("utf8").on("data", (text: string) => said += text);
  const exit = once(child, "exit").then(() => exited = true);
  try {
    for (;;) {
      const answered = mayAsk && await ask(port);
      if (answered) {
        return { time: performance.now() - started, used: usageOf({ pid: child.pid }).cpu / 1_000 };
      }
      if (exited) throw new Error(`${app} ended: ${said}`);
      if (performance.now() - started > PATIENCE) throw new Error(`${app} does not respond: ${said}`);
      await new Promise((resolve) => setTimeout(resolve, AGAIN));
    }
  } finally {
    child.kill("SIGKILL");
    await exit;
  }
}

function requestTo(port: number): string {
  if (isSite) return `GET ${FIRST_ROUTE.path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`;
  const body = `{"name":"John"}`;
  if (app === "nest") {
    const message = `{"pattern":"hello","id":"1","data":${body}}`;
    return `${message.length}#${message}`;
  }
  return `POST ${path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nContent-Type: application/json\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`;
}

/** Asks once. `false`: nobody listens yet. */
function ask(port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    let answer = "";
    socket.setEncoding("utf8");
    socket.once("error", (error: Error & { code?: string }) => {
      if (error.code === "ECONNREFUSED") resolve(false);
      else reject(error);
    });
    socket.once("connect", () => socket.write(requestTo(port)));
    socket.on("data", (text: string) => {
      answer += text;
      if (!answer.includes("}")) return;
      socket.destroy();
      if (SUCCESS.test(answer) && answer.includes(expected)) resolve(true);
      else reject(new Error(`wrong answer: ${answer}`));
    });
    socket.once("end", () => reject(new Error(`half an answer: ${answer}`)));
  });
}

/** Whether this process is kept on one core, as `taskset` does it. */
function isPinned(): boolean {
  const status = "/proc/self/status";
  return existsSync(status) && /^Cpus_allowed_list:\s*\d+$/m.test(readFileSync(status, "utf8"));
}
