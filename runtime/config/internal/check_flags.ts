/**
 * Checks the flags that programs and plugins add to muon's own.
 *
 * @module
 */

import { type OwnFlag, type OwnFlags, typeOfFlag } from "../../base/model/custom_flags.ts";
import { FLAGS } from "./flag_table.ts";

const CUSTOM_FLAG_TYPES: readonly OwnFlag["type"][] = [
  "boolean",
  "string",
  "number",
  "duration",
  "period",
  "retention",
  "pairs",
];

/**
 * Validates the custom flags that a program or a plugin declares.
 *
 * @throws {TypeError} If a name is taken or invalid, or a type or default is wrong.
 */
export function checkOwn(customFlags: OwnFlags): void {
  for (const [name, flag] of Object.entries(customFlags)) {
    const { type, default: defaultValue } = flag;
    if (!/^[a-z][a-z0-9_]*$/.test(name)) {
      throw new TypeError(
        `A flag's name must be lower-case letters, digits and "_": current value is ${JSON.stringify(name)}`,
      );
    }
    if (name === "help" || Object.hasOwn(FLAGS, name) && FLAGS[name]!.yields !== true) {
      throw new TypeError(`The flag --${name} is muon's own; give yours another name`);
    }
    if (!CUSTOM_FLAG_TYPES.includes(type)) {
      throw new TypeError(
        `The type of the flag --${name} must be one of ${CUSTOM_FLAG_TYPES.join(", ")}: current value is ${
          JSON.stringify(type)
        }`,
      );
    }
    const expectedType = typeOfFlag(flag);
    if (defaultValue !== undefined && typeof defaultValue !== expectedType) {
      throw new TypeError(
        `The default of the flag --${name} must be ${
          expectedType === "object" ? "an" : "a"
        } ${expectedType}: current value is ${JSON.stringify(defaultValue)}`,
      );
    }
  }
}
