/**
 * Lets a member that a subclass decorates again keep its interceptors, so that it cannot lose a guard by accident.
 *
 * @module
 */

import type { Interceptor } from "../../runtime/base/model/interceptor.ts";
import type { MemberNote } from "../bag.ts";

/**
 * Returns the notes of a member of a subclass. Each note without the option `interceptors` gets those of the base
 * class's member. All are kept, because muon cannot tell which of a program's own interceptors are guards.
 *
 * @param classInterceptors The interceptors that already run around all methods, and must not run twice.
 */
export function withInheritedInterceptors(
  notes: readonly MemberNote[],
  baseNotes: readonly MemberNote[],
  classInterceptors: readonly Interceptor[],
): readonly MemberNote[] {
  return notes.map((note): MemberNote => {
    if (interceptorsIn(note) !== undefined) return note;
    const sameTopicNote = baseNotes.find((baseNote) => topicOf(baseNote) === topicOf(note));
    const sources = note.as === "subscribe" && sameTopicNote !== undefined ? [sameTopicNote] : baseNotes;
    const interceptors = [...new Set(sources.flatMap((source) => interceptorsIn(source) ?? []))]
      .filter((interceptor) => note.as === "subscribe" || !classInterceptors.includes(interceptor));
    if (interceptors.length === 0 || note.as === "job") return note;
    if (note.as !== "workflow") return { ...note, interceptors };
    return {
      ...note,
      options: { ...note.options, interceptors } as typeof note.options,
      partsOf(member, service) {
        const parts = note.partsOf(member, service);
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
  return Object(note.as === "workflow" ? note.options : note).interceptors;
}

function topicOf(note: MemberNote): string | undefined {
  return Object(note).topic;
}
