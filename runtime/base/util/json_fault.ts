/**
 * Finds where a text stops being JSON. `JSON.parse` says that only on some runtimes, and only for some faults.
 *
 * @module
 */

/** Matches white space, and then a token if there is one. The token is checked by its user. */
const TOKEN = /[ \t\r\n]*("(?:[^"\\\n]+|\\.)*"?|[\w.+-]+|[^]|)/y;

/** Returns the offset of the first token that JSON does not allow, or `undefined` if the text is JSON. */
export function jsonFaultOffset(text: string): number | undefined {
  /** The closing brackets of the open lists and objects. */
  const closers: string[] = [];
  let expected: "value" | "key" | ":" | "," = "value";
  let mayClose = false;
  for (let offset = 0;;) {
    TOKEN.lastIndex = offset;
    const token = TOKEN.exec(text)![1]!;
    if (token === "") return expected === "," && closers.length === 0 ? undefined : offset;
    offset = TOKEN.lastIndex;
    if (mayClose && token === closers.at(-1)) {
      closers.pop();
      expected = ",";
    } else if (expected === "value" && (token === "{" || token === "[")) {
      closers.push(token === "{" ? "}" : "]");
      expected = token === "{" ? "key" : "value";
    } else if (expected === "value" && isScalar(token)) expected = ",";
    else if (expected === "key" && token.startsWith('"') && isScalar(token)) expected = ":";
    else if (expected === ":" && token === ":") expected = "value";
    else if (expected === "," && token === "," && closers.length > 0) {
      expected = closers.at(-1) === "}" ? "key" : "value";
    } else return offset - token.length;
    mayClose = expected === "," || token === "{" || token === "[";
  }
}

function isScalar(token: string): boolean {
  try {
    JSON.parse(token);
    return true;
  } catch {
    return false;
  }
}
