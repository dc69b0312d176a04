/**
 * Finds the classes whose instances are equal if their public fields are. JavaScript shows private fields and captured
 * variables only in the source of a class. That source is searched and not parsed, so anything unusual counts as hidden state.
 *
 * @module
 */

/** Comments, strings and templates. */
const TEXTS = /\/\/.*|\/\*[^]*?\*\/|(["'`])(?:\\.|(?!\1)[^\\])*\1/g;
/** The head of a method or getter whose parameters are plain names. */
const HEAD = /^[\w$\s]*\(([\w$\s,]*)\)\s*\{/;
/** Local variables, and the parameter of an arrow function. */
const DECLARED = /(?<=\b(?:const|let)\s+)[\w$]+|(?<=\()[\w$]+(?=\)?\s*=>)/g;
/** Member names, and the keys of object literals. */
const PROPERTIES = /(?<!\.)\.[\w$]+|[{,]\s*[\w$]+\s*:/g;
/** Ways to state that no variable shows, and syntax that could hide a variable from the search. */
const UNCLEAR = /constructor|__proto__|[#/\\"'`]|[^\s -~]/;

/** Private fields, also as compilers write them for older runtimes, and built-in classes. */
const PRIVATE_STATE = /\.#|\.set\(this\b|__private|\[native code\]/;

/** Keywords and globals that know nothing about a caller. */
const NEUTRAL: ReadonlySet<string> = new Set([
  ..."this super return if else for of in const let new throw typeof void await true false null undefined"
    .split(" "),
  ..."Array Boolean Date Error JSON Math Number RangeError String TypeError".split(" "),
]);

const descriptions = new WeakMap<object, string | undefined>();

/**
 * Returns the names and methods of a class and its base classes; `undefined` if it has private members, or a method uses
 * more than `this` and its parameters.
 */
export function describeClass(prototype: object | null): string | undefined {
  if (prototype === null || prototype === Object.prototype) return "";
  if (!descriptions.has(prototype)) descriptions.set(prototype, describe(prototype));
  return descriptions.get(prototype);
}

function describe(prototype: object): string | undefined {
  const type: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  if (typeof type !== "function" || PRIVATE_STATE.test(sourceOf(type))) return undefined;
  // A library may create a class for each tenant, and keep the connection in a static field.
  if (Object.keys(type).length > 0) return undefined;
  const members = Reflect.ownKeys(prototype).filter((key) => key !== "constructor").map((key) => {
    const { value, get } = Object.getOwnPropertyDescriptor(prototype, key)!;
    return sourceOf(get ?? value);
  });
  const base = describeClass(Object.getPrototypeOf(prototype));
  if (base === undefined || !members.every(isSelfContained)) return undefined;
  return JSON.stringify([type.name, members, base]);
}

function sourceOf(member: unknown): string {
  return typeof member === "function" ? Function.prototype.toString.call(member) : "";
}

function isSelfContained(source: string): boolean {
  const head = HEAD.exec(source);
  if (head === null) return false;
  const body = source.slice(head[0].length).replace(TEXTS, codeIn);
  if (UNCLEAR.test(body)) return false;
  const local = new Set([...namesIn(head[1]!), ...body.match(DECLARED) ?? []]);
  return namesIn(body.replace(PROPERTIES, " ")).every((name) => local.has(name) || NEUTRAL.has(name));
}

/** Returns the placeholders of a template. With nested braces or templates, it returns the whole text, which is unclear. */
function codeIn(text: string): string {
  if (!text.startsWith("`")) return " ";
  const placeholders = text.match(/(?<=\$\{)[^{}]*(?=\})/g) ?? [];
  return placeholders.length === text.split("${").length - 1 ? `(${placeholders.join(";")})` : text;
}

function namesIn(code: string): readonly string[] {
  return code.match(/(?<![\w$])[A-Za-z_$][\w$]*/g) ?? [];
}
