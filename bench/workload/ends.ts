/**
 * The processes of a workload, for any library. A library's script takes its role and the workload's name:
 *
 *   SCRIPT server|load WORKLOAD         a service, and the library's client
 *   SCRIPT gateway|fetch WORKLOAD       a gateway that starts the service, and an HTTP client
 *
 * @module
 */
import assert from "node:assert/strict";
import process from "node:process";
import { Child } from "../child.ts";
import { load, serve, settings, type Usage, usage } from "../load.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { random } from "./data.ts";
import { type Workload, workloadOf } from "./workloads.ts";

/** What travels beside the input of a call: a token, or the headers of a trace. */
export type CallHeaders = Readonly<Record<string, string | undefined>>;

/** Makes or handles a call. It returns the output, or a promise of the output. */
export type Call = (input: unknown, headers?: CallHeaders) => unknown;

/** How a library serves and calls a workload. */
export interface Library {
  /** Its script, by its path from `bench/`. */
  readonly script: string;
  /** Starts a service, and returns its address. */
  serve(workload: Workload): Promise<string>;
  /** Connects to a service. */
  connect(address: string, workload: Workload): Promise<Call>;
  /** Starts a gateway that serves `GET /call/:name` by calling a service, and returns its host and port. */
  gateway(address: string, workload: Workload): Promise<string>;
}

/** How long a service may take to start or to report its usage, in ms. */
const PATIENCE = 120_000;

/** Runs the process that the command line names. */
export async function runEnd(library: Library): Promise<void> {
  const [role, name = ""] = process.argv.slice(2);
  const workload = workloadOf(name);
  const spans = workload.isTraced ? await import("./spans.ts") : undefined;
  switch (role) {
    case "server":
      return serve(await library.serve(workload), {
        usage() {
          spans?.expectSpans();
          return usage();
        },
      });
    case "gateway":
      return await runGateway(library, name, workload);
    case "load":
      return await runLoad(await library.connect(settings().address, workload), workload, spans?.expectSpans);
    case "fetch": {
      const url = `http://${settings().address}/call/`;
      const get: Call = async (input) => (await fetch(url + (input as { name: string }).name)).json();
      return await runLoad(get, workload);
    }
    default:
      throw new RangeError(`The role is "${role}", but must be server, load, gateway or fetch`);
  }
}

/** The service inherits the gateway's core, ends with the gateway, and counts towards the gateway's usage. */
async function runGateway(library: Library, name: string, workload: Workload): Promise<void> {
  const service = new Child({ script: library.script, args: ["server", name] }, {
    runtime: currentRuntime(),
    staysWarm: true,
  });
  const address = await library.gateway(await service.expect("ready", PATIENCE), workload);
  serve(address, {
    async usage() {
      service.say("usage");
      const behind = JSON.parse(await service.expect("usage", PATIENCE)) as Usage;
      const own = usage();
      return { cpu: own.cpu + behind.cpu, memory: own.memory + behind.memory };
    },
  });
}

async function runLoad(call: Call, workload: Workload, expectSpans?: () => void): Promise<void> {
  const { input, sample, users = 0 } = workload;
  const tokens = users === 0 ? [] : await (await import("./tokens.ts")).logIn(users);
  const headers = tokens.map((authorization) => ({ authorization }));
  if (users > 0) await assert.rejects(async () => await call(input(0), { authorization: `${tokens[0]}x` }));

  // The first output is compared whole, as JSON, because a peer's client gets dates as text.
  const asJson = (value: unknown): unknown =>
    value instanceof Uint8Array ? [...value] : JSON.parse(JSON.stringify(value));
  assert.deepEqual(asJson(await call(input(0), headers[0])), asJson(await workload.handle(input(0))));
  expectSpans?.();

  const samples = await Promise.all(
    Array.from({ length: 1024 }, async (_, n) => sample(await workload.handle(input(n)))),
  );
  // Each user calls once during the warm-up. After that, the users call in random order.
  let loggedIn = 0;
  const nextUser = () => users === 0 ? undefined : headers[loggedIn < users ? loggedIn++ : random(users)];
  await load(async (n) => {
    const got = sample(await call(input(n), nextUser()));
    if (got !== samples[n % samples.length]) throw new Error(`wrong answer: ${got}`);
  });
}
