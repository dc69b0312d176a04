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

/** As `intercept`, and each interceptor and the handler get a whole invocation. */
export function interceptOnServer(interceptors: readonly Interceptor[], handler: Handler): Handler {
  const restoring: Interceptor = (next) => (call) => next(call instanceof ServerCall ? call : restored(call));
  return intercept(interceptors.flatMap((interceptor) => [interceptor, restoring]), handler);
}

/** Returns a copy that reads from its call what it lacks. It stays the same object, as a program may use it as a key. */
function restored(copy: Invocation): Invocation {
  forwarding ??= createForwarding();
  const prototype: unknown = Object.getPrototypeOf(copy);
  if (prototype !== forwarding && copy.context !== undefined && copy.use !== undefined) return copy;
  const original = (copy as Partial<Copy>)[ORIGINAL]?.read();
  if (original === undefined) return copy;
  // The handler, and the keys of `once` and `cached`, read the metadata of the context.
  if (Object.hasOwn(copy, "metadata") && !(Object.hasOwn(copy, "context") && copy.context)) {
    original.metadata = copy.metadata ?? original.metadata;
  }
  if (prototype === forwarding) return copy;
  const isPlain = prototype === Object.prototype && Object.isExtensible(copy);
  return Object.setPrototypeOf(isPlain ? copy : { ...copy }, forwarding);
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
