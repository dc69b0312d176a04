/**
 * Joins the halves of a character that is split over two items of a stream, because UTF-8 has only whole characters.
 *
 * @module
 */

/** Moves the first half of a surrogate pair from the end of a text to the text at the same path of the next item. */
export class SplitCharacters {
  /** The halves that were taken from the last item, by the path of their text. */
  #halvesByPath: Map<string, string> | undefined = undefined;

  /** Returns the next item without a half at the end of its texts. The given item is not changed. */
  join(item: unknown): unknown {
    const earlierHalves = this.#halvesByPath;
    this.#halvesByPath = undefined;
    return this.#joinAt("", item, earlierHalves);
  }

  /** Notes that the next item has no half, so that it needs no search. */
  skip(): void {
    this.#halvesByPath = undefined;
  }

  #joinAt(path: string, value: unknown, earlierHalves: ReadonlyMap<string, string> | undefined): unknown {
    if (typeof value === "string") {
      const half = earlierHalves?.get(path);
      const text = half !== undefined && /^[\udc00-\udfff]/.test(value) ? half + value : value;
      if (!isHighSurrogate(text.charCodeAt(text.length - 1))) return text;
      (this.#halvesByPath ??= new Map()).set(path, text.slice(-1));
      return text.slice(0, -1);
    }
    // Leave out what has a `toJSON`, because the codec has not checked its fields for cycles.
    if (typeof value !== "object" || value === null || "toJSON" in value) return value;
    const joinPart = (part: unknown, key: string | number) =>
      this.#joinAt(`${path}/${key}`, part, earlierHalves);
    if (Array.isArray(value)) return value.map(joinPart);
    if (Object.getPrototypeOf(value) !== Object.prototype) return value;
    return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, joinPart(part, key)]));
  }
}

/** Whether encoded bytes have U+FFFD, which a binary codec writes in place of half a character. */
export function hasReplacementCharacter(bytes: Uint8Array): boolean {
  for (let index = bytes.indexOf(0xef); index !== -1; index = bytes.indexOf(0xef, index + 1)) {
    if (bytes[index + 1] === 0xbf && bytes[index + 2] === 0xbd) return true;
  }
  return false;
}

function isHighSurrogate(code: number): boolean {
  return code >= 0xd800 && code <= 0xdbff;
}
