/**
 * Guards against ignored decorators: `handle(definition, instance)` serves only what the definition declares, and
 * ignores the decorators of the instance's class.
 *
 * @module
 */

import type { ServiceDefinition } from "../runtime/base/model/definition.ts";
import { type Notes, ownNotes } from "./bag.ts";
import { lineage, nameOf } from "./internal/reflect.ts";

/**
 * Checks that no guard of a class is lost if its instance is served with a definition.
 *
 * @throws {TypeError} If the class has decorators and the definition comes from `contract`, or if the definition lacks an
 * interceptor of `@Intercept`.
 */
export function checkUnusedDecorators(definition: ServiceDefinition, implementation: object): void {
  const cls = Object.getPrototypeOf(implementation ?? {})?.constructor;
  const classNotes = lineage(cls).flatMap((owner): Notes | Notes[] => ownNotes(owner) ?? []);
  // If several classes decorate the same member, use the decorators of the most derived class, as `scan` does.
  const members = new Map(classNotes.flatMap((notes) => [...notes.members]));
  const losesInterceptor = definition.endpoints.some(({ member, interceptors }) =>
    members.get(member)?.some((note) =>
      note.as === "intercept" &&
      !note.interceptors.every((interceptor) => interceptors?.includes(interceptor))
    )
  );
  const isFromSchemas = definition.isContract === true && definition.type === undefined;
  if (!losesInterceptor && !(isFromSchemas && classNotes.length > 0)) return;
  throw new TypeError(
    `Cannot serve "${definition.name}" with handle(definition, instance): the decorators of ${
      nameOf(cls)
    } and ` +
      "their guards would be ignored. Write @Service(definition) above the class, and pass only the instance",
  );
}
