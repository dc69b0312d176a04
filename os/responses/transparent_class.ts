/**
 * Finds the classes whose instances are equal if their public fields are equal. Private fields and captured variables
 * are visible only in the source of a class. The source is searched with patterns rather than parsed, so anything
 * unusual counts as hidden state.
 *
 * @module
 */

/** Matches comments, string literals and template literals. */
const COMMENTS_AND_STRINGS = /\/\/.*|\/\*[^]*?\*\/|(["'`])(?:\\.|(?!\1)[^\\])*\1/g;
/** Matches the signature of a method or getter whose parameters are plain names. */
const METHOD_SIGNATURE = /^[\w$\s]*\(([\w$\s,]*)\)\s*\{/;
/** Matches the names of local variables, and the parameter of an arrow function. */
const LOCAL_DECLARATIONS = /(?<=\b(?:const|let)\s+)[\w$]+|(?<=\()[\w$]+(?=\)?\s*=>)/g;
/** Matches member accesses, and the keys of object literals. */
const PROPERTY_NAME_PATTERN = /(?<!\.)\.[\w$]+|[{,]\s*[\w$]+\s*:/g;
/** Matches code that can reach state without naming a variable, and syntax that could hide a variable from the search. */
const UNANALYZABLE_CODE = /constructor|__proto__|[#/\\"'`]|[^\s -~]/;

/**
 * Matches signs of private state: private fields (also as compilers emit them for older runtimes), and built-in
 * classes.
 */
const PRIVATE_STATE = /\.#|\.set\(this\b|__private|\[native code\]/;

/** Keywords and globals that cannot hold information about a caller. */
const STATELESS_NAMES: ReadonlySet<string> = new Set([
  ..."this super return if else for of in const let new throw typeof void await true false null undefined"
    .split(" "),
  ..."Array Boolean Date Error JSON Math Number RangeError String TypeError".split(" "),
]);

const descriptionsByPrototype = new WeakMap<object, string | undefined>();

/**
 * Returns a text with the names and method sources of a class and its base classes. Returns `undefined` if the class
 * has private members, or a method uses more than `this` and its parameters.
 */
export function describeClass(prototype: object | null): string | undefined {
  if (prototype === null || prototype === Object.prototype) return "";
  if (!descriptionsByPrototype.has(prototype)) descriptionsByPrototype.set(prototype, describe(prototype));
  return descriptionsByPrototype.get(prototype);
}

function describe(prototype: object): string | undefined {
  const type: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  if (typeof type !== "function" || PRIVATE_STATE.test(sourceOf(type))) return undefined;
  // Treat static fields as hidden state. A library may create a class for each tenant, and store the connection in a
  // static field.
  if (Object.keys(type).length > 0) return undefined;
  const members = Reflect.ownKeys(prototype).filter((key) => key !== "constructor").map((key) => {
    const { value, get } = Object.getOwnPropertyDescriptor(prototype, key)!;
    return sourceOf(get ?? value);
  });
  const baseDescription = describeClass(Object.getPrototypeOf(prototype));
  if (baseDescription === undefined || !members.every(isSelfContained)) return undefined;
  return JSON.stringify([type.name, members, baseDescription]);
}

function sourceOf(member: unknown): string {
  return typeof member === "function" ? Function.prototype.toString.call(member) : "";
}

function isSelfContained(source: string): boolean {
  const signature = METHOD_SIGNATURE.exec(source);
  if (signature === null) return false;
  const body = source.slice(signature[0].length).replace(COMMENTS_AND_STRINGS, embeddedCodeOf);
  if (UNANALYZABLE_CODE.test(body)) return false;
  const localNames = new Set([...namesIn(signature[1]!), ...body.match(LOCAL_DECLARATIONS) ?? []]);
  return namesIn(body.replace(PROPERTY_NAME_PATTERN, " ")).every((name) =>
    localNames.has(name) || STATELESS_NAMES.has(name)
  );
}

/**
 * Returns the code in a template literal's placeholders, or a space for a comment or a string. A template with nested
 * braces or templates is returned whole, so that it counts as hidden state.
 */
function embeddedCodeOf(text: string): string {
  if (!text.startsWith("`")) return " ";
  const placeholders = text.match(/(?<=\$\{)[^{}]*(?=\})/g) ?? [];
  return placeholders.length === text.split("${").length - 1 ? `(${placeholders.join(";")})` : text;
}

function namesIn(code: string): readonly string[] {
  return code.match(/(?<![\w$])[A-Za-z_$][\w$]*/g) ?? [];
}
