/**
 * Gives a peer what muon does for a workload: validation, a guard and spans.
 *
 * @module
 */
import { type Call, type Library, runEnd } from "../workload/ends.ts";
import type { Workload } from "../workload/workloads.ts";

/** How a peer carries calls. */
export interface Peer {
  /** Its script, by its path from `bench/`. */
  readonly script: string;
  /** Serves a handler, and returns the address. `hasHeaders` says whether the calls will have any. */
  serve(handle: Call, hasHeaders: boolean): Promise<string>;
  /** Connects to a service. */
  connect(address: string): Promise<Call>;
  /** Starts its gateway. @default {Hono in front of the peer's client} */
  readonly gateway?: Library["gateway"];
}

/** Runs the process that the command line names; see `workload/ends.ts`. */
export function runPeer({ script, serve, connect, gateway }: Peer): Promise<void> {
  return runEnd({
    script,
    serve: async (workload) =>
      serve(await handlerOf(workload), workload.users !== undefined || !!workload.isTraced),
    async connect(address, { isTraced }) {
      const call = await connect(address);
      return isTraced ? (await import("../workload/spans.ts")).withClientSpan(call) : call;
    },
    gateway: gateway ?? (async (address) => {
      const { createApp, start } = await import("./hono_app.ts");
      const [app, call] = [await createApp(), await connect(address)];
      app.get(
        "/call/:name",
        async (context) => context.json(await call({ name: context.req.param("name") })),
      );
      return `127.0.0.1:${await start(app)}`;
    }),
  });
}

/** Returns the handler of a workload, with its validation, guard and spans. */
async function handlerOf({ schemas, handle, users, isTraced }: Workload): Promise<Call> {
  if (schemas === undefined) return handle;
  const checkOutput = (output: unknown) => schemas.output.parse(output);
  const checked: Call = (input) => {
    const output = handle(schemas.input.parse(input));
    return output instanceof Promise ? output.then(checkOutput) : checkOutput(output);
  };
  if (isTraced) return (await import("../workload/spans.ts")).withServerSpan(checked);
  if (users === undefined) return checked;
  const { cachingGuard, startProvider } = await import("../workload/tokens.ts");
  const guard = cachingGuard(await startProvider());
  return (input, headers) => guard(headers!.authorization!)?.then(() => checked(input)) ?? checked(input);
}
