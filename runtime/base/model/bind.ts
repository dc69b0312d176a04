/**
 * Turns a layer of an application into a resource. The layer is a plain object that is built from the context of each
 * call.
 *
 * @module
 */

import type { Context, Resource } from "./context.ts";
import { type AnyResource, circleError } from "./resource.ts";

/** The layers that are being built, the outermost first. Building is synchronous, so they all belong to one call. */
const building: AnyResource[] = [];

/**
 * Declares a resource whose object is built anew by each `ctx.use`. The tables and clients that the object uses
 * therefore have the deadline, the trace and the forwarded token of the current call. `service.use` and `mesh.use`
 * throw for this resource, because they have no context.
 *
 * @param name The name of the resource in error messages.
 * @param create Builds the object. The function must not open anything, because muon does not close its result.
 * @throws {TypeError} If the name or the function is missing.
 *
 * @example
 * ```ts
 * const library = bind("library", (ctx) => new Library(ctx.use(articles), ctx.client<Users>("users")));
 *
 * await ctx.use(library).read(slug);
 * ```
 */
export function bind<T>(name: string, create: (context: Context) => T): Resource<T> {
  if (typeof name !== "string" || name === "" || typeof create !== "function") {
    throw new TypeError(
      `bind needs a name and a function, as bind("library", (ctx) => new Library(ctx.use(articles)))`,
    );
  }
  const resource: Resource<T> = {
    name,
    open() {
      throw new TypeError("it is built for each call, so get it with ctx.use in a handler");
    },
    bind(_, context) {
      const index = building.indexOf(resource);
      if (index >= 0) throw circleError([...building.slice(index), resource].map((layer) => layer.name));
      building.push(resource);
      try {
        return create(context);
      } finally {
        building.pop();
      }
    },
  };
  return Object.assign(resource, { isOnlyBound: true });
}
