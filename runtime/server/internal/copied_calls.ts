/**
 * Lets a server's interceptor pass on a copy of its invocation, such as `{ ...invocation, input }`. A spread copies the
 * fields of a call, but not the getters and methods of its class, so this file restores them.
 *
 * @module
 */

import { type Handler, intercept, type Interceptor, type Invocation } from "../../base/model/interceptor.ts";
import { ORIGINAL, ServerCall } from "../server_call.ts";

type CopiedCall = Pick<ServerCall, typeof ORIGINAL>;

/** The prototype of restored copies. It forwards getters and methods to the original call. */
let forwardingPrototype: object | undefined;

/**
 * Like `intercept`, but restores copied invocations. The handler always gets a complete invocation, and so does each
 * interceptor that receives a plain copy.
 */
export function interceptOnServer(interceptors: readonly Interceptor[], handler: Handler): Handler {
  if (interceptors.length === 0) return handler;
  const restoreCopies: Interceptor = (next) => (call) =>
    next(call instanceof ServerCall ? call : restoreCopy(call));
  return intercept(
    interceptors.flatMap((interceptor) => [interceptor, restoreCopies]),
    (call) => handler(completeInvocationOf(call)),
  );
}

/**
 * Returns a complete invocation: the given object, or a substitute if it is a copy that could not be restored in place,
 * such as a frozen copy.
 */
export function completeInvocationOf(call: Invocation): Invocation {
  if (isComplete(call)) return call;
  // Read these fields explicitly, because a class instance or a proxy may have them as inherited properties, which a
  // spread does not copy.
  const { input, metadata, context, [ORIGINAL]: reference } = call as Invocation & Partial<CopiedCall>;
  if (reference === undefined) return call;
  const fields = { input, ...metadata && { metadata }, ...context && { context }, [ORIGINAL]: reference };
  return restoreCopy({ ...call, ...fields });
}

function isComplete(call: Invocation): boolean {
  return call.context !== undefined && call.use !== undefined;
}

/**
 * Makes a plain copy read its missing members from the original call. The copy is changed in place and not replaced,
 * because a program may use it as a key.
 */
function restoreCopy(copy: Invocation): Invocation {
  forwardingPrototype ??= createForwardingPrototype();
  const prototype: unknown = Object.getPrototypeOf(copy);
  const originalCall = (copy as Partial<CopiedCall>)[ORIGINAL]?.read();
  if (originalCall === undefined) return copy;
  if (prototype !== forwardingPrototype) {
    if (
      prototype !== Object.prototype || isComplete(copy) || !Reflect.setPrototypeOf(copy, forwardingPrototype)
    ) {
      return copy;
    }
  }
  // Write the copy's metadata back to the original call, because the handler and the keys of `once` and `cached` read
  // the metadata from the context.
  if (Object.hasOwn(copy, "metadata") && !(Object.hasOwn(copy, "context") && copy.context)) {
    originalCall.metadata = copy.metadata ?? originalCall.metadata;
  }
  return copy;
}

function createForwardingPrototype(): object {
  const prototype = {};
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(ServerCall.prototype))) {
    if (name === "constructor") continue;
    Object.defineProperty(prototype, name, {
      get(this: CopiedCall): unknown {
        const originalCall = this[ORIGINAL].read();
        return typeof value === "function" ? value.bind(originalCall) : Reflect.get(originalCall, name);
      },
      set(this: CopiedCall, newValue: unknown): void {
        Object.defineProperty(this, name, {
          value: newValue,
          writable: true,
          enumerable: true,
          configurable: true,
        });
      },
    });
  }
  return prototype;
}
