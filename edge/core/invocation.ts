/**
 * The state that the handlers of one invocation, such as a request, share. workerd ends timers and connections with the
 * request that created them, so clients and resources are opened for each invocation, and closed after its last
 * handler.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { Handler, Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { Outgoing } from "../../runtime/server/server_call.ts";
import type { MeshCore } from "../../runtime/mesh/mesh_core.ts";
import { isPromise, isStream } from "../../runtime/base/util/async.ts";
import type { EdgeEnvironment } from "./options.ts";

/** Keeps the isolate running until a promise is settled. */
export type WaitUntil = (promise: Promise<unknown>) => void;

/** Options of {@link EdgeInvocation}. */
export interface EdgeInvocationOptions {
  /** Variables and bindings. */
  readonly environment: EdgeEnvironment;
  /** The platform's `waitUntil` function for this invocation. */
  readonly waitUntil: WaitUntil;
  /** Creates the mesh. */
  readonly openMesh: (invocation: EdgeInvocation) => MeshCore;
  /** Called when the last handler has ended, with the mesh if a mesh was created. It must not reject. */
  readonly close: (mesh: MeshCore | undefined, invocation: EdgeInvocation) => Promise<void> | undefined;
}

/** One invocation by the platform: a request, a WebSocket, a batch of events or a timer. */
export class EdgeInvocation {
  readonly environment: EdgeEnvironment;
  readonly waitUntil: WaitUntil;
  readonly #options: EdgeInvocationOptions;
  #mesh: MeshCore | undefined;
  #holdCount = 0;
  #idleResolvers: PromiseWithResolvers<void> | undefined;

  constructor(options: EdgeInvocationOptions) {
    this.#options = options;
    this.environment = options.environment;
    this.waitUntil = options.waitUntil;
  }

  /** The mesh, which is created at its first use. */
  get mesh(): MeshCore {
    if (this.#mesh !== undefined) return this.#mesh;
    this.#mesh = this.#options.openMesh(this);
    // Schedule the closing of the mesh if no handler is running: code may still use a handler's context after the
    // handler has ended.
    if (this.#holdCount === 0) void Promise.resolve().then(this.#holdOpen());
    return this.#mesh;
  }

  /** Runs `work`, and keeps the mesh open until the promise or stream that it returns has ended. */
  keepOpenDuring<T>(work: () => T): T {
    const releaseHold = this.#holdOpen();
    const releaseAfterOutput = (output: unknown): unknown =>
      isStream(output) ? untilEnded(output, releaseHold) : (releaseHold(), output);
    const releaseAndThrow = (error: unknown): never => {
      releaseHold();
      throw error;
    };
    try {
      const output = work();
      return (isPromise(output)
        ? output.then(releaseAfterOutput, releaseAndThrow)
        : releaseAfterOutput(output)) as T;
    } catch (error) {
      return releaseAndThrow(error);
    }
  }

  /** Keeps the mesh open until a promise is settled. */
  keepOpenUntil(promise: PromiseLike<unknown>): void {
    const releaseHold = this.#holdOpen();
    promise.then(releaseHold, releaseHold);
  }

  #holdOpen(): () => void {
    // Call `waitUntil` at the first hold. Otherwise workerd stops a handler whose caller has disconnected, without
    // running its `finally` blocks.
    if (this.#holdCount++ === 0) this.waitUntil((this.#idleResolvers = Promise.withResolvers()).promise);
    return () => {
      if (--this.#holdCount > 0) return;
      const [mesh, idleResolvers] = [this.#mesh, this.#idleResolvers];
      this.#mesh = this.#idleResolvers = undefined;
      idleResolvers!.resolve(this.#options.close(mesh, this));
    };
  }
}

/** Returns the invocation that a handler's context belongs to. */
export type EdgeInvocationOf = (context: Context) => EdgeInvocation;

/**
 * Returns the `Outgoing` through which each handler calls, publishes and uses resources, on the mesh of its own
 * invocation.
 */
export function outgoingOf(invocationOf: EdgeInvocationOf): Outgoing {
  // The cast is safe, because the `parent` of a handler's calls is the handler's context.
  const invocationOfParent = invocationOf as (context: object) => EdgeInvocation;
  return {
    clientFrom: (parent, client) => invocationOfParent(parent).mesh.clientFrom(parent, client),
    callFrom: (parent, call) => invocationOfParent(parent).mesh.callFrom(parent, call),
    publish(topic, event, options) {
      const invocation = invocationOfParent(options.parent);
      return invocation.keepOpenDuring(() => invocation.mesh.publish(topic, event, options));
    },
    cancelEvent: (topic, id, context) => invocationOfParent(context).mesh.cancelEvent(topic, id),
    read: (topic, options, context) => invocationOfParent(context).mesh.read(topic, options),
    use: (resource, context) => invocationOfParent(context).mesh.use(resource, context),
    environment: (context) => invocationOfParent(context).environment,
    detachment: (options, context) => invocationOfParent(context).mesh.detachment(options),
    waitUntil(work, context) {
      const invocation = invocationOfParent(context);
      invocation.keepOpenUntil(work);
      invocation.waitUntil(work);
    },
  };
}

/** Returns the interceptor that keeps the mesh open while a handler runs. It must be the outermost interceptor. */
export function keepMeshOpenInterceptor(invocationOf: EdgeInvocationOf): Interceptor {
  return (next: Handler): Handler => (call) => invocationOf(call.context!).keepOpenDuring(() => next(call));
}

async function* untilEnded(items: AsyncIterable<unknown>, onEnd: () => void): AsyncGenerator<unknown, void> {
  try {
    yield* items;
  } finally {
    onEnd();
  }
}
