/**
 * Refuses the keys of a config file that are misspelt, because their settings would silently keep their defaults.
 *
 * @module
 */

import { StartError } from "../../../runtime/base/system/start_error.ts";
import { isMisspelling } from "../../../runtime/base/util/suggest.ts";
import { isPlainObject } from "../../shared/freeze.ts";
import type { Tree } from "../tree.ts";
import type { Layer } from "./sources.ts";

/** What the schema of a config knows. */
interface KnownSettings {
  /** The config's name, which is the name of its section in a file. */
  readonly name: string;
  /** The names of the settings. */
  readonly names: Tree;
  /** Whether the schema has ignored a path. */
  isUnknown(path: string): boolean;
}

/**
 * Checks a layer that comes from a file. A key passes if the file also has the key that it resembles. The store is not
 * checked, so that what was stored never fails a start.
 *
 * @throws {StartError} If the config's section or an ignored key closely resembles the name that the schema expects.
 */
export function refuseMisspeltKeys({ source, values, file }: Layer, known: KnownSettings): void {
  if (file === undefined) return;
  const { name, names, isUnknown } = known;
  // A section with other settings belongs to another config with a similar name.
  const hasOwnSettings = (section: string): boolean =>
    isPlainObject(file[section]) && Object.keys(file[section]).every((key) => Object.hasOwn(names, key));
  const typos = [
    ...typosIn(file, { [name]: true }).filter(([section]) => hasOwnSettings(section)),
    ...typosIn(values, names).filter(([path]) => isUnknown(path)),
  ];
  if (typos.length === 0) return;
  const problems = typos.map(([path, meant]) =>
    `The key ${path} in ${source} is unknown; did you mean ${meant}?`
  );
  throw new StartError(`${problems.join(" ")} If a key is right, also write the key that it resembles`);
}

/** Returns the paths that resemble a missing name, each with the path of that name. */
function typosIn(values: Tree, names: Tree): (readonly [path: string, meant: string])[] {
  const missingNames = Object.keys(names).filter((name) => !Object.hasOwn(values, name));
  return Object.entries(values).flatMap(([key, value]): (readonly [string, string])[] => {
    if (!Object.hasOwn(names, key)) {
      const meant = missingNames.find((name) => isMisspelling(plain(key), plain(name)));
      return meant === undefined ? [] : [[key, meant]];
    }
    const innerNames = names[key];
    if (!isPlainObject(value) || !isPlainObject(innerNames)) return [];
    return typosIn(value, innerNames).map(([path, meant]) => [`${key}.${path}`, `${key}.${meant}`]);
  });
}

function plain(key: string): string {
  return key.replaceAll(/[_-]/g, "").toLowerCase();
}
