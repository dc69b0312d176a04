/**
 * Lets a member that a subclass decorates again keep its interceptors, so that it cannot lose a guard by accident.
 *
 * @module
 */

import { type Interceptor, interceptorsProblem } from "../../runtime/base/model/interceptor.ts";
import type { MemberNote } from "../bag.ts";

/**
 * Returns the notes of a member of a subclass, each with the interceptors of the base class's member before its own.
 * Only `interceptors: []` drops them. All are kept, because muon cannot tell which of a program's own interceptors are
 * guards.
 *
 * @param classInterceptors The interceptors that already run around all methods, and must not run twice.
 */
export function withInheritedInterceptors(
  notes: readonly MemberNote[],
  baseNotes: readonly MemberNote[],
  classInterceptors: readonly Interceptor[],
): readonly MemberNote[] {
  const outermostIntercept = notes.find((note) => note.as === "intercept");
  return notes.map((note): MemberNote => {
    // The lists of several `@Intercept` are joined later, so only one of them inherits.
    if (note.as === "job" || note.as === "intercept" && note !== outermostIntercept) return note;
    const own = interceptorsIn(note);
    if (interceptorsProblem(optionsIn(note)) !== undefined) return note;
    if (own?.length === 0 && note.as !== "intercept") return note;
    const sameTopicNote = baseNotes.find((baseNote) => topicOf(baseNote) === topicOf(note));
    const sources = note.as === "subscribe" && sameTopicNote !== undefined ? [sameTopicNote] : baseNotes;
    const inherited = sources.flatMap((source) => interceptorsIn(source) ?? [])
      .filter((interceptor) => note.as === "subscribe" || !classInterceptors.includes(interceptor));
    if (inherited.length === 0) return note;
    // A shortcut, such as `once`, stays the last, so that it bypasses no guard of the subclass.
    const shortcuts = inherited.filter((interceptor) => "installShortcut" in Object(interceptor));
    const others = [...inherited, ...own ?? []].filter((interceptor) => !shortcuts.includes(interceptor));
    const interceptors = [...new Set([...others, ...shortcuts])];
    if (note.as !== "workflow") return { ...note, interceptors };
    return {
      ...note,
      options: { ...note.options, interceptors } as typeof note.options,
      partsOf(member) {
        const parts = note.partsOf(member);
        const methods = parts.methods.map((method) => ({
          ...method,
          note: { ...method.note, interceptors },
        }));
        return { ...parts, methods };
      },
    };
  });
}

function interceptorsIn(note: MemberNote): readonly Interceptor[] | undefined {
  return optionsIn(note).interceptors;
}

function optionsIn(note: MemberNote): { readonly interceptors?: readonly Interceptor[] } {
  return Object(note.as === "workflow" ? note.options : note);
}

function topicOf(note: MemberNote): string | undefined {
  return Object(note).topic;
}
