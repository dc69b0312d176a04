/**
 * What the handlers of one request share. workerd ends timers and connections with the request that created them, so
 * clients and resources are opened for a request, and closed after its last handler.
 *
 * @module
 */

import type { Context } from "../model/context.ts";
import type { Handler, Interceptor } from "../model/interceptor.ts";
import type { Outgoing } from "../server/server_call.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { isPromise, isStream } from "../util/async.ts";
import type { EdgeEnvironment } from "./options.ts";

/** Keeps the isolate running until a promise is settled. */
export type WaitUntil = (promise: Promise<unknown>) => void;

/** Options of {@link Visit}. */
export interface VisitOptions {
  /** Variables and bindings. */
  readonly environment: EdgeEnvironment;
  /** The platform's function for this request. */
  readonly waitUntil: WaitUntil;
  /** Creates the mesh. */
  readonly open: (visit: Visit) => MeshCore;
  /** Called when no handler runs any more, with the mesh if one was created. It must not reject. */
  readonly close: (mesh: MeshCore | undefined, visit: Visit) => Promise<void> | undefined;
}

/** One invocation by the platform: a request, a WebSocket, a batch of events or a timer. */
export class Visit {
  readonly environment: EdgeEnvironment;
  readonly waitUntil: WaitUntil;
  readonly #options: VisitOptions;
  #mesh: MeshCore | undefined;
  #holds = 0;
  #idle: PromiseWithResolvers<void> | undefined;

  constructor(options: VisitOptions) {
    this.#options = options;
    this.environment = options.environment;
    this.waitUntil = options.waitUntil;
  }

  /** The mesh, which is created at its first use. */
  get mesh(): MeshCore {
    if (this.#mesh !== undefined) return this.#mesh;
    this.#mesh = this.#options.open(this);
    // A handler may use its context after it has ended.
    if (this.#holds === 0) void Promise.resolve().then(this.#hold());
    return this.#mesh;
  }

  /** Keeps the mesh open until some work has ended: its promise, or the stream that it returns. */
  during<T>(work: () => T): T {
    const release = this.#hold();
    const settled = (output: unknown): unknown =>
      isStream(output) ? untilEnded(output, release) : (release(), output);
    const failed = (error: unknown): never => {
      release();
      throw error;
    };
    try {
      const output = work();
      return (isPromise(output) ? output.then(settled, failed) : settled(output)) as T;
    } catch (error) {
      return failed(error);
    }
  }

  /** Keeps the mesh open until a promise is settled. */
  until(promise: PromiseLike<unknown>): void {
    const release = this.#hold();
    promise.then(release, release);
  }

  #hold(): () => void {
    // Otherwise workerd ends a handler whose caller has gone, without its `finally`.
    if (this.#holds++ === 0) this.waitUntil((this.#idle = Promise.withResolvers()).promise);
    return () => {
      if (--this.#holds > 0) return;
      const [mesh, idle] = [this.#mesh, this.#idle];
      this.#mesh = this.#idle = undefined;
      idle!.resolve(this.#options.close(mesh, this));
    };
  }
}

/** Finds the visit that a handler belongs to. */
export type VisitOf = (context: Context) => Visit;

/** Returns what gives each handler the mesh of its visit. */
export function outgoingOf(visitOf: VisitOf): Outgoing {
  // The parent of a handler's calls is its context.
  const of = visitOf as (context: object) => Visit;
  return {
    clientFrom: (parent, client) => of(parent).mesh.clientFrom(parent, client),
    callFrom: (parent, call) => of(parent).mesh.callFrom(parent, call),
    publish(topic, event, options) {
      const visit = of(options.parent);
      return visit.during(() => visit.mesh.publish(topic, event, options));
    },
    cancelEvent: (topic, id, context) => of(context).mesh.cancelEvent(topic, id),
    read: (topic, options, context) => of(context).mesh.read(topic, options),
    use: (resource, context) => of(context).mesh.use(resource, context),
    environment: (context) => of(context).environment,
    detachment: (options, context) => of(context).mesh.detachment(options),
    waitUntil(work, context) {
      const visit = of(context);
      visit.until(work);
      visit.waitUntil(work);
    },
  };
}

/** Returns the interceptor that keeps the mesh open for each handler. It must be the outermost. */
export function holding(visitOf: VisitOf): Interceptor {
  return (next: Handler): Handler => (invocation) =>
    visitOf(invocation.context!).during(() => next(invocation));
}

async function* untilEnded(items: AsyncIterable<unknown>, done: () => void): AsyncGenerator<unknown, void> {
  try {
    yield* items;
  } finally {
    done();
  }
}
