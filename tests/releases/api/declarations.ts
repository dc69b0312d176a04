/**
 * The names that the compiler sees behind the entries of the package: exports, members, options and string literals.
 *
 * @module
 */

import { join } from "node:path";
import {
  API,
  type Checker,
  type Project,
  SignatureKind,
  type Symbol as Declared,
  SymbolFlags,
  type Type,
} from "typescript/unstable/sync";

/**
 * Names, and the types that each leads to. `f` leads to the value of `f` or to what it returns, `f(2)` to its second
 * parameter. A string literal, `"text"`, leads nowhere.
 */
export type Names = Map<string, Type[]>;

/** Asks the compiler about a checkout. Runs on Node alone. */
export class Declarations implements Disposable {
  readonly #root: string;
  readonly #api: API;
  readonly #project: Project;
  readonly #checker: Checker;
  readonly #members = new Map<Type, Names>();
  readonly #expanding = new Set<Declared | Type>();
  readonly #parts = new Map<Type, Type[]>();

  constructor(root: string) {
    const config = join(root, "tsconfig.build.json");
    this.#root = root;
    this.#api = new API({ cwd: root });
    this.#project = this.#api.updateSnapshot({ openProjects: [config] }).getProject(config)!;
    this.#checker = this.#project.checker;
  }

  /** Returns the values and the types that a file exports. A class is both. */
  exportsOf(file: string): { readonly values: Names; readonly types: Names } {
    const checker = this.#checker;
    const source = this.#project.program.getSourceFile(join(this.#root, file));
    if (source === undefined) throw new Error(`tsconfig.build.json does not include ${file}`);
    const values: Names = new Map();
    const types: Names = new Map();
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(source)!)) {
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      if (symbol.flags & SymbolFlags.Value) this.#add(values, exported.name, checker.getTypeOfSymbol(symbol));
      if (symbol.flags & SymbolFlags.Type) {
        this.#add(types, exported.name, checker.getDeclaredTypeOfSymbol(symbol));
      }
    }
    return { values, types };
  }

  /** Returns the members of a type, except those that the language or a library declares. */
  membersOf(type: Type): Names {
    let names = this.#members.get(type);
    if (names !== undefined) return names;
    this.#members.set(type, names = new Map());
    if (type.isUnionType() || type.isStringLiteralType()) {
      for (const each of type.isUnionType() ? type.getTypes() : [type]) {
        // A text with spaces, such as the help of a flag, is no name.
        if (each.isStringLiteralType() && !/\s/.test(each.value)) names.set(`"${each.value}"`, []);
      }
      return names;
    }
    for (const member of this.#checker.getPropertiesOfType(type)) {
      const name = nameOf(member);
      if (name?.startsWith("[")) names.set(name, []);
      else if (name !== undefined) this.#add(names, name, this.#checker.getTypeOfSymbol(member));
    }
    return names;
  }

  [Symbol.dispose](): void {
    this.#api.close();
  }

  #add(names: Names, name: string, type: Type | undefined): void {
    const checker = this.#checker;
    const add = (name: string, type: Type | undefined) =>
      names.set(name, [...names.get(name) ?? [], ...this.#partsOf(type)]);
    add(name, type);
    for (const part of this.#partsOf(type).filter((part) => part.isObjectType())) {
      for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
        for (const signature of checker.getSignaturesOfType(part, kind)) {
          add(name, checker.getReturnTypeOfSignature(signature));
          for (const [at, parameter] of signature.getParameters().entries()) {
            add(`${name}(${at + 1})`, checker.getTypeOfSymbol(parameter));
          }
        }
      }
    }
  }

  /** Returns the project's types in a type: `Promise<A[] | B>` has `A` and `B`. */
  #partsOf(type: Type | undefined): Type[] {
    if (type === undefined) return [];
    if (!this.#parts.has(type)) {
      // A type may contain itself.
      this.#parts.set(type, []);
      this.#parts.set(type, this.#split(type));
    }
    return this.#parts.get(type)!;
  }

  #split(type: Type): Type[] {
    const checker = this.#checker;
    const within = (types: readonly (Type | undefined)[]) => types.flatMap((each) => this.#partsOf(each));
    if (type.isStringLiteralType()) return [type];
    if (type.isUnionType()) {
      const others = type.getTypes().filter((each) => !each.isStringLiteralType());
      const literals = others.length < type.getTypes().length ? [checker.getNonNullableType(type)!] : [];
      return [...literals, ...within(others)];
    }
    if (type.isIntersectionType()) return within(type.getTypes());
    if (type.isConditionalType()) {
      // A type that uses itself with other arguments has no end.
      const alias = type.getAliasSymbol() ?? type;
      if (this.#expanding.has(alias)) return [];
      this.#expanding.add(alias);
      const parts = within([type.getTrueType(), type.getFalseType()]);
      this.#expanding.delete(alias);
      return parts;
    }
    if (type.isTypeParameter()) return within([checker.getConstraintOfTypeParameter(type)]);
    if (!type.isObjectType()) return [];
    const symbol = type.getSymbol();
    // A mapped type, such as `Partial<Limits>`, is declared by the language and has the project's members.
    const isOwn = symbol !== undefined && (symbol.name === "__type" || !isForeign(symbol));
    if (type.isTypeReference()) {
      const target = type.getTarget();
      return [...isOwn ? [target] : [], ...target === type ? [] : within(checker.getTypeArguments(type))];
    }
    return isOwn
      ? [type, ...within(checker.getIndexInfosOfType(type).map(({ valueType }) => valueType))]
      : [];
  }
}

/** Returns the name of a member in the list, such as `close` or `[asyncDispose]`; `undefined` if it is not listed. */
function nameOf(member: Declared): string | undefined {
  const symbol = /^__@(\w+)@/.exec(member.name)?.[1];
  if (symbol !== undefined) return symbol in Symbol ? `[${symbol}]` : undefined;
  return isForeign(member) || /#|^prototype$/.test(member.name) ? undefined : encodeURI(member.name);
}

function isForeign({ declarations }: Declared): boolean {
  return declarations.length > 0 && declarations.every(({ path }) => path.endsWith(".d.ts"));
}
