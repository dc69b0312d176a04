/**
 * Lets a server's interceptor pass on a copy of its invocation, such as `{ ...invocation, input }`. A spread takes the fields
 * of a call, but not the getters and methods of its class.
 *
 * @module
 */

import { type Handler, intercept, type Interceptor, type Invocation } from "../model/interceptor.ts";
import { ORIGINAL, ServerCall } from "./server_call.ts";

type Copy = Pick<ServerCall, typeof ORIGINAL>;

/** The prototype of restored copies. */
let forwarding: object | undefined;

/** As `intercept`, and the handler gets a whole invocation. So does each interceptor behind a plain copy. */
export function interceptOnServer(interceptors: readonly Interceptor[], handler: Handler): Handler {
  if (interceptors.length === 0) return handler;
  const restoring: Interceptor = (next) => (call) => next(call instanceof ServerCall ? call : restored(call));
  return intercept(
    interceptors.flatMap((interceptor) => [interceptor, restoring]),
    (call) => handler(wholeCall(call)),
  );
}

/** Returns the invocation, or a stand-in for a copy that could not be restored, such as a frozen one. */
export function wholeCall(call: Invocation): Invocation {
  if (isWhole(call)) return call;
  // A class or a proxy may have these fields without owning them.
  const { input, metadata, context, [ORIGINAL]: reference } = call as Invocation & Partial<Copy>;
  if (reference === undefined) return call;
  const fields = { input, ...metadata && { metadata }, ...context && { context }, [ORIGINAL]: reference };
  return restored({ ...call, ...fields });
}

function isWhole(call: Invocation): boolean {
  return call.context !== undefined && call.use !== undefined;
}

/** Lets a plain copy read from its call what it lacks. Each copy stays the same object, as a program may use it as a key. */
function restored(copy: Invocation): Invocation {
  forwarding ??= createForwarding();
  const prototype: unknown = Object.getPrototypeOf(copy);
  const original = (copy as Partial<Copy>)[ORIGINAL]?.read();
  if (original === undefined) return copy;
  if (prototype !== forwarding) {
    if (prototype !== Object.prototype || isWhole(copy) || !Reflect.setPrototypeOf(copy, forwarding)) {
      return copy;
    }
  }
  // The handler, and the keys of `once` and `cached`, read the metadata of the context.
  if (Object.hasOwn(copy, "metadata") && !(Object.hasOwn(copy, "context") && copy.context)) {
    original.metadata = copy.metadata ?? original.metadata;
  }
  return copy;
}

function createForwarding(): object {
  const prototype = {};
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(ServerCall.prototype))) {
    if (name === "constructor") continue;
    Object.defineProperty(prototype, name, {
      get(this: Copy): unknown {
        const original = this[ORIGINAL].read();
        return typeof value === "function" ? value.bind(original) : Reflect.get(original, name);
      },
      set(this: Copy, own: unknown): void {
        Object.defineProperty(this, name, {
          value: own,
          writable: true,
          enumerable: true,
          configurable: true,
        });
      },
    });
  }
  return prototype;
}
