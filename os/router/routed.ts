/**
 * The interceptor that applies routes and load weights to the calls of a process.
 *
 * @module
 */

import type { Interceptor, Invocation } from "../../runtime/base/model/interceptor.ts";
import type {
  BuiltInResource,
  ChecksStart,
  Resource,
  ResourceContext,
  ResourceFact,
} from "../../runtime/base/model/resource.ts";
import type { Weight } from "../../runtime/base/model/selection.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import { Mirror } from "../kv/mirror.ts";
import { namedStoreCheck, stores } from "../kv/stores.ts";
import { LOAD_TTL, LOADS_BUCKET, ROUTES_BUCKET, RouteTable, WEIGHT_NAME_PREFIX, weightsOf } from "./table.ts";

/** How long the first calls of a process wait for the routes, in ms. */
const INITIAL_LOAD_TIMEOUT = 1_000;

/** Starts loading the mirror of a bucket. The signal is aborted when the routes are no longer needed. */
export type MirrorStarter = (
  mirror: Pick<Mirror<unknown>, "load" | typeof Symbol.dispose>,
  options: { readonly bucket: string; readonly signal: AbortSignal },
) => Promise<void>;

/** Whether an error says that the store is a cache, or lacks an ability that routes need. */
export function cannotKeepRoutes(error: unknown): boolean {
  return Object(error).status === "unimplemented" && Object(error).id === "muon.kv";
}

/** An in-memory copy of all routes and load weights. No call waits for the store, except at the start. */
export class Routing implements Disposable {
  /**
   * Set until the first read of the routes has succeeded or failed. If the store cannot hold routes, the promise
   * rejects and stays set.
   */
  loading: Promise<void> | undefined;
  readonly #context: ResourceContext;
  readonly #closeController = new AbortController();
  readonly #tables: Mirror<RouteTable>;
  readonly #loadsMirror: Mirror<{ readonly weights: readonly Weight[]; readonly expires: number }>;

  constructor(context: ResourceContext, start: MirrorStarter = (mirror) => mirror.load()) {
    this.#context = context;
    const createMirror = <T>(bucket: string, parse: (value: unknown) => T) =>
      new Mirror(context, { store: context.use(stores).of(bucket), prefix: `${bucket}/`, parse });
    this.#tables = createMirror(ROUTES_BUCKET, (value) => new RouteTable(value));
    this.#loadsMirror = createMirror(LOADS_BUCKET, (value) => {
      const byNode = weightsOf(value);
      const weight: Weight = {
        name: `${WEIGHT_NAME_PREFIX}load`,
        cacheable: true,
        of: ({ node }) => byNode.get(node.id) ?? 1,
      };
      // Track the expiry locally, because a store that is down cannot report that the entry has expired.
      return { weights: [weight], expires: context.system.clock.now() + LOAD_TTL };
    });
    (this.loading = this.#loadMirrors(start)).catch(() => {});
  }

  async #loadMirrors(start: MirrorStarter): Promise<void> {
    using deadline = deadlineIn(this.#context.system.clock, INITIAL_LOAD_TIMEOUT);
    const { signal } = this.#closeController;
    const mirrorStarts = [
      start(this.#tables, { bucket: ROUTES_BUCKET, signal }),
      start(this.#loadsMirror, { bucket: LOADS_BUCKET, signal }),
    ];
    await until(deadline.signal, Promise.all(mirrorStarts)).catch((error) => {
      if (cannotKeepRoutes(error)) throw error;
      this.#context.log.warn("cannot read the routes; calls go to all versions until the store responds", {
        error: deadline.signal.aborted ? `no response within ${INITIAL_LOAD_TIMEOUT} ms` : error,
      });
    });
    this.loading = undefined;
  }

  apply(call: Invocation): Invocation {
    const { clock, random } = this.#context.system;
    // Remove the router's earlier weights: if an outer interceptor repeats the call, it still has the weights of its
    // first run.
    call.weights &&= call.weights.filter(({ name }) => !name.startsWith(WEIGHT_NAME_PREFIX));
    const table = this.#tables.entries.get(call.service);
    if (table !== undefined) addWeights(call, table.choose(call.metadata, random).weights);
    const load = this.#loadsMirror.entries.get(call.service);
    if (load !== undefined && clock.now() < load.expires) addWeights(call, load.weights);
    return call;
  }

  report(): readonly ResourceFact[] {
    if (!this.#tables.loaded) throw new Error("the routes have not been read yet");
    return [...this.#tables.entries.values()].flatMap(({ routes }) => routes).map((
      { service, id, version, share = 1, when = {} },
    ) => ({
      name: `${service} ${id}`,
      value: `${+(100 * share).toFixed(3)} % to ${version}`,
      ...(Object.keys(when).length === 0 ? {} : { note: `when ${JSON.stringify(when)}` }),
    }));
  }

  [Symbol.dispose](): void {
    this.#closeController.abort();
    this.#tables[Symbol.dispose]();
    this.#loadsMirror[Symbol.dispose]();
  }
}

function addWeights(call: Invocation, weights: readonly Weight[]): void {
  call.weights = call.weights === undefined ? weights : [...call.weights, ...weights];
}

const routing: Resource<Routing> & BuiltInResource = {
  name: "routes",
  isBuiltIn: true,
  open: (context) => new Routing(context),
  report: (opened) => opened.report(),
};

/**
 * Applies the routes and load weights in the store to each call. While the store is unreachable, the known routes stay
 * in use, and the load weights stay in use for 30 seconds. Put this interceptor after interceptors that set metadata.
 *
 * @example
 * ```ts
 * const mesh = await connect({ callInterceptors: [routed] });
 * ```
 */
export const routed: Interceptor = /* @__PURE__ */ Object.assign(
  ((next) => routedBy(routing)(next)) satisfies Interceptor,
  { startChecks: [/* @__PURE__ */ namedStoreCheck("routes", ROUTES_BUCKET)] } satisfies ChecksStart,
);

/** Returns an interceptor that applies the routes of a resource. */
export function routedBy(routing: Resource<Pick<Routing, "loading" | "apply">>): Interceptor {
  return (next) => (call) => {
    if (call.side === "server") {
      throw new TypeError("routed belongs into callInterceptors, not interceptors");
    }
    if (call.kind === "event") return next(call);
    const routes = call.use(routing);
    return routes.loading === undefined
      ? next(routes.apply(call))
      : routes.loading.then(() => next(routes.apply(call)));
  };
}
