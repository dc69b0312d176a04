/**
 * muon on the edge, for runtimes that have only the web's globals, such as Cloudflare's workerd. There are no files,
 * signals or ports: `edge/mod.ts` passes requests in. It also runs on Deno, Bun and Node.
 *
 * @module
 */

import { seededBy } from "../../runtime/base/system/random.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { type AsyncVariable, supportTransactions } from "../../runtime/base/model/repeated_function.ts";
import type { Platform, RunInContext, System } from "../../runtime/base/system/platform.ts";
import { webEntropy } from "./random.ts";
import { webClock } from "./clock.ts";
import { isHosted, isWorkerd } from "./hosting.ts";

/**
 * Creates the system of an edge runtime: clock, random numbers and platform.
 *
 * @param bindings Its variables and bindings.
 * @param dialWebSocket Opens WebSockets. A small bundle leaves it out.
 *
 * @example
 * ```ts
 * const { clock, entropy } = createSystem();
 * uuid(entropy);
 * ```
 */
export function createSystem(
  bindings: Readonly<Record<string, unknown>> = {},
  dialWebSocket: Platform["dialWebSocket"] = () =>
    Promise.reject(missing("WebSockets in this bundle", "add withCalls to leanEdge")),
): System {
  supportTransactions({ createVariable: createAsyncVariable });
  const env = (name: string): string | undefined =>
    typeof bindings[name] === "string" ? bindings[name] : undefined;
  return {
    clock: webClock,
    random: seededBy(webEntropy),
    entropy: webEntropy,
    platform: {
      ...platform,
      ...isHosted(bindings) && HOSTED,
      endsContexts: isWorkerd(),
      dialWebSocket,
      bindings,
      env,
      envNames: () => Object.keys(bindings),
    },
  };
}

const HOSTED: Pick<Platform, "routesByHost" | "writeLog"> = {
  routesByHost: true,
  writeLog: (level, line) => console[level](line.replace(/\n$/, "")),
};

/** Deno Deploy has Deno KV and cron jobs. */
const { Deno: deno } = globalThis as {
  readonly Deno?: Partial<Record<"openKv", Platform["openDenoKv"]>> & Pick<Platform, "cron"> & {
    readonly version: unknown;
  };
};

const platform: Omit<Platform, "env" | "dialWebSocket"> = {
  ...(deno?.openKv === undefined ? {} : { openDenoKv: deno.openKv }),
  ...(deno?.cron === undefined ? {} : { cron: deno.cron }),
  runtime: "workers",
  version: "",
  hostname: "edge",
  pid: 0,
  uid: undefined,
  args: [],
  isTerminal: false,
  runtimeDirectory: "",
  files: undefined,
  write(text) {
    console.log(text.replace(/\n$/, ""));
  },
  writeError(text) {
    console.error(text.replace(/\n$/, ""));
  },
  onSignal: () => ({ [Symbol.dispose]: () => {} }),
  exit() {
    throw missing("a process that could be ended", "return from the handler instead");
  },
  endOfTurn(callback, ...args) {
    setTimeout(callback, 0, ...args);
  },
  captureContext,
  serve: () => Promise.reject(missing("a port to listen on", "export what edge() returns instead")),
};

/**
 * workerd has async contexts with the compatibility flag `nodejs_compat` or `nodejs_als`. Other runtimes may have none.
 */
function asyncStorage(): (new () => AsyncVariable) & { snapshot?(): RunInContext } | undefined {
  const { process } = globalThis as {
    readonly process?: {
      getBuiltinModule?(name: string): { AsyncLocalStorage?: ReturnType<typeof asyncStorage> };
    };
  };
  return process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage;
}

function createAsyncVariable(): AsyncVariable | undefined {
  try {
    return new (asyncStorage()!)();
  } catch {
    return undefined;
  }
}

/** Captures the current context. Returns a function that runs callbacks in it. */
export function captureContext(): RunInContext {
  try {
    const run = asyncStorage()?.snapshot?.();
    if (run !== undefined) return inAnyRequest(run);
  } catch {
    // There are no async contexts.
  }
  return (callback, ...args) => callback(...args);
}

/** workerd refuses a context of another request. The callback then runs in that of the current one. */
function inAnyRequest(run: RunInContext): RunInContext {
  return (callback, ...args) => {
    let entered = false;
    try {
      return run(() => (entered = true, callback(...args)));
    } catch (error) {
      if (entered) throw error;
      return callback(...args);
    }
  };
}

function missing(what: string, instead: string): MuonError {
  return new MuonError("unimplemented", `The edge has not ${what}: ${instead}`, {
    id: "muon.platform",
    notProcessed: true,
  });
}
