/**
 * Finds keys that are spelled as in the `.proto` file or in the JSON form. The encoders only read the names of the generated
 * code.
 *
 * @module
 */

import type { DescField, DescMessage } from "@bufbuild/protobuf";
import type { DroppedKey, OnDroppedKey } from "../runtime/codec/codec.ts";
import { type Fields, hasFields, type KeyCheck, valueIn } from "../runtime/protobuf/message_type.ts";
import { expected } from "../runtime/protobuf/scalars.ts";
import { fieldsByOtherName, isBare, memberOf, oneofIn } from "./fields.ts";

const checks = new WeakMap<DescMessage, KeyCheck | undefined>();

/** Returns the check for the keys of one message, without nested ones; `undefined` if no field has another name. */
export function keyCheckOf(desc: DescMessage): KeyCheck | undefined {
  if (!checks.has(desc)) checks.set(desc, createCheck(desc));
  return checks.get(desc);
}

function createCheck(desc: DescMessage): KeyCheck | undefined {
  const others = fieldsByOtherName(desc);
  if (others.size === 0) return undefined;
  const oneofs = desc.oneofs.map(({ localName }) => localName);
  const dropped = (key: string, { oneof, localName }: DescField): DroppedKey => ({
    type: desc.typeName,
    key,
    write: oneof === undefined ? localName : `${oneof.localName}: { case: "${localName}", value }`,
  });
  return (message, report) => {
    for (const key in message) {
      const field = others.get(key);
      if (field === undefined || (message[key] ?? null) === null) continue;
      // A program may spread a row, and add the right keys.
      const isSet = field.oneof === undefined
        ? valueIn(message, field.localName) !== undefined
        : oneofIn(message, field.oneof)?.case !== undefined;
      if (!isSet) report(dropped(key, field));
    }
    for (const oneof of oneofs) {
      const chosen = (message[oneof] as Fields | undefined)?.case as string;
      const field = others.get(chosen);
      if (field?.oneof?.localName === oneof && field.localName !== chosen) report(dropped(chosen, field));
    }
  };
}

/**
 * Checks the keys of a message and of all messages in it, for the encoders of protobuf-es.
 *
 * @throws {TypeError} For a `Date` in place of a message, or a scalar in place of a list. They would write these as empty.
 */
export function checkKeys(desc: DescMessage, message: unknown, report: OnDroppedKey | undefined): void {
  if (message instanceof Date) expected("a plain object", message);
  if (!hasFields(message)) return;
  if (report !== undefined) keyCheckOf(desc)?.(message, report);
  for (const field of desc.fields) {
    const value = memberOf(message, field) ?? null;
    if (value === null) continue;
    if (typeof value !== "object" && field.fieldKind === "list") {
      expected(`an array in ${field.localName}`, value);
    }
    if (field.message === undefined || isBare(field)) continue;
    if (field.fieldKind === "message") checkKeys(field.message, value, report);
    else for (const item of Object.values(value)) checkKeys(field.message, item, report);
  }
}
