/**
 * Refuses keys that an encoder would drop because they are spelled as in the `.proto` file or in the JSON form. The
 * encoders read only the names in the generated code.
 *
 * @module
 */

import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { type Fields, hasFields, type KeyCheck, valueIn } from "../derived/message_type.ts";
import { throwExpected } from "../derived/scalars.ts";
import { fieldsByAlias, fieldValueOf, isUnwrappedField, oneofIn } from "./fields.ts";

const keyChecks = new WeakMap<DescMessage, KeyCheck | undefined>();

/**
 * Returns a function that throws for the misspelled keys of one message, without looking into nested messages. Returns
 * `undefined` if no field of the type has an alternative name.
 */
export function keyCheckOf(desc: DescMessage): KeyCheck | undefined {
  if (!keyChecks.has(desc)) keyChecks.set(desc, createCheck(desc));
  return keyChecks.get(desc);
}

function createCheck(desc: DescMessage): KeyCheck | undefined {
  const aliasedFields = fieldsByAlias(desc);
  if (aliasedFields.size === 0) return undefined;
  const oneofs = desc.oneofs.map(({ localName }) => localName);
  const refuse = (key: string, { oneof, localName }: DescField): never => {
    const rightKey = oneof === undefined ? localName : `${oneof.localName}: { case: "${localName}", value }`;
    throw new TypeError(`the key "${key}" of ${desc.typeName} would be dropped: write ${rightKey}`);
  };
  return (message) => {
    for (const key in message) {
      const field = aliasedFields.get(key);
      if (field === undefined || (message[key] ?? null) === null) continue;
      // Refuse the key only if the field is not also set under its right name: a program may spread a database row, and
      // add the right keys.
      const isSet = field.oneof === undefined
        ? valueIn(message, field.localName) !== undefined
        : oneofIn(message, field.oneof)?.case !== undefined;
      if (!isSet) refuse(key, field);
    }
    for (const oneof of oneofs) {
      const caseName = (message[oneof] as Fields | undefined)?.case as string;
      const field = aliasedFields.get(caseName);
      if (field?.oneof?.localName === oneof && field.localName !== caseName) {
        refuse(caseName, field);
      }
    }
  };
}

/**
 * Checks the keys of a message and of all messages in it, for the encoders of protobuf-es.
 *
 * @throws {TypeError} For a misspelled key, a `Date` in place of a message, or a scalar in place of a list. The encoders
 *   of protobuf-es would write those as empty values.
 */
export function checkKeys(desc: DescMessage, message: unknown): void {
  if (message instanceof Date) throwExpected("a plain object", message);
  if (!hasFields(message)) return;
  keyCheckOf(desc)?.(message);
  for (const field of desc.fields) {
    const value = fieldValueOf(message, field) ?? null;
    if (value === null) continue;
    if (typeof value !== "object" && field.fieldKind === "list") {
      throwExpected(`an array in ${field.localName}`, value);
    }
    if (field.message === undefined || isUnwrappedField(field)) continue;
    if (field.fieldKind === "message") checkKeys(field.message, value);
    else for (const item of Object.values(value)) checkKeys(field.message, item);
  }
}
