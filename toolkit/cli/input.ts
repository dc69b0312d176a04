/**
 * Parses the input of a call or an event from the command line.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { setField } from "../../runtime/base/util/set_field.ts";
import { createReadStream } from "node:fs";
import { readJson } from "../../runtime/base/util/json.ts";
import { isPlainObject } from "../../os/shared/freeze.ts";
import type { ValueRecord } from "../../plugin.ts";
import { fileText, notJsonReason } from "../../runtime/base/util/text_file.ts";
import { describeFileError } from "../../runtime/base/system/file_error.ts";
import { linesOf } from "../lines.ts";
import { CommandError, type Io, wrongUse } from "./command.ts";

/** The advice in an error message, which lists the accepted input formats. */
const INPUT_FORMATS_ADVICE = `write name=John count:=3, or '{"name":"John"}', @FILE, or - for stdin`;

const ONE_VALUE = `write one JSON value, such as {"name":"John"}`;
const ONE_VALUE_PER_LINE = "write one JSON value on each line";

/** The maximum size of one input, in bytes. It is four times the largest message, because JSON may be indented. */
const MAX_INPUT_BYTES = 16_777_216;

const ASSIGNMENT_PATTERN = /^([A-Za-z_$][\w$.-]*)(:?)=(.*)$/s;

/**
 * Parses the arguments after a method or a topic into an input value. `name=John` sets a field to text, converted to
 * the field's type if `type` has one. `count:=3` sets a field to JSON. The input can also be one JSON value, `@file`,
 * or `-` for stdin.
 *
 * @param inputArgs The arguments. If there are none, the input is `undefined`.
 * @param type The type of the input, from the service's registry record.
 * @throws {CommandError} If an argument is invalid. The error names the argument.
 *
 * @example
 * ```ts
 * await readInput(["name=John", "tags:=[1]"], { io }); // { name: "John", tags: [1] }
 * ```
 */
export async function readInput(
  inputArgs: readonly string[],
  { io, type: inputType }: {
    readonly io: Pick<Io, "input" | "guest">;
    readonly type?: ValueRecord | null | undefined;
  },
): Promise<unknown> {
  if (inputArgs.length === 0) return undefined;
  const [firstArgument = ""] = inputArgs;
  if (inputArgs.length === 1 && firstArgument === "-") {
    const inputText = await readAllText(io.input());
    return inputText.trim() === "" ? undefined : parseFileInput(inputText, "stdin");
  }
  if (inputArgs.length === 1 && firstArgument.startsWith("@")) {
    if (io.guest !== undefined) throw wrongUse("Files cannot be read here", "write the input as JSON");
    return parseFileInput(await readInputFile(firstArgument.slice(1)), firstArgument.slice(1));
  }
  const assignmentMatches = inputArgs.map((argument) => ASSIGNMENT_PATTERN.exec(argument));
  if (assignmentMatches.every((assignmentMatch) => assignmentMatch !== null)) {
    return objectFromPairs(assignmentMatches, inputType);
  }
  const inputText = inputArgs.join(" ");
  // Pass the text on as it is if the method's input is a string, and not an object.
  if (inputType?.type === "string" && !/^\s*"/.test(inputText)) return inputText;
  return parseJsonInput(inputText);
}

/**
 * Yields the input items for a method that takes a stream: one JSON value per line of stdin, or the items of a JSON
 * array, or a single value.
 */
export async function* readStreamInputItems(
  inputArgs: readonly string[],
  options: { readonly io: Pick<Io, "input" | "guest">; readonly type?: ValueRecord | null | undefined },
): AsyncIterable<unknown> {
  const [firstArgument = "-"] = inputArgs;
  if (firstArgument === "-") return yield* readJsonLines(options.io);
  const input = await readInput(inputArgs, firstArgument.startsWith("[") ? { io: options.io } : options);
  if (Array.isArray(input)) yield* input;
  else yield input;
}

/**
 * Reads the file of `@FILE`.
 *
 * @throws {CommandError} If the file cannot be read.
 */
export async function readInputFile(path: string): Promise<string> {
  return await readAllText(createReadStream(path), path).catch((cause: NodeJS.ErrnoException) => {
    if (cause instanceof CommandError) throw cause;
    throw wrongUse(`Cannot read ${path}: ${describeFileError(cause)}`, "check the path after @");
  });
}

async function* readJsonLines(io: Pick<Io, "input">): AsyncIterable<unknown> {
  let lineNumber = 0;
  const createError = (reason: string) => unreadableError("stdin", reason, ONE_VALUE_PER_LINE);
  for await (const line of linesOf(io.input(), { createError, maxLength: MAX_INPUT_BYTES })) {
    lineNumber++;
    if (line.trim() !== "") yield parseFileInput(line, `line ${lineNumber} of stdin`, ONE_VALUE_PER_LINE);
  }
}

function objectFromPairs(
  assignmentMatches: readonly RegExpExecArray[],
  inputType: ValueRecord | null | undefined,
): Record<string, unknown> {
  const input: Record<string, unknown> = {};
  for (const [argument, fieldName = "", colonBeforeEquals, valueText = ""] of assignmentMatches) {
    const path = pathOf(fieldName, inputType);
    const key = path.at(-1)!;
    const parent = path.slice(0, -1).reduce<unknown>((outer, name) => {
      if (!isPlainObject(outer)) return undefined;
      if (!Object.hasOwn(outer, name)) setField(outer, name, {});
      return outer[name];
    }, input);
    if (!isPlainObject(parent) || Object.hasOwn(parent, key)) {
      throw wrongUse(`${fieldName} is given twice`, `write a list as ${fieldName}:='["a","b"]'`);
    }
    const field = path.reduce(fieldOf, inputType ?? undefined);
    setField(
      parent,
      key,
      colonBeforeEquals === ":"
        ? parseJsonInput(valueText, argument)
        : convertToFieldType(valueText, { key: fieldName, type: field?.type }),
    );
  }
  return input;
}

/** Splits a name such as `meta.x` at its dots, if the input has the field `meta`, and none with the whole name. */
function pathOf(fieldName: string, inputType: ValueRecord | null | undefined): readonly string[] {
  const path = fieldName.split(".");
  return fieldOf(inputType, fieldName) === undefined && fieldOf(inputType, path[0]!) ? path : [fieldName];
}

function fieldOf(type: ValueRecord | null | undefined, fieldName: string): ValueRecord | undefined {
  return type?.values?.find(({ name }) => name === fieldName);
}

/**
 * Converts a text to the type of its field. A text that cannot be converted is sent unchanged, so that the service
 * reports what is wrong.
 */
function convertToFieldType(
  valueText: string,
  { key: fieldName, type: fieldTypeName = "string" }: {
    readonly key: string;
    readonly type?: string | undefined;
  },
) {
  if (/^u?int\d*$|^float\d*$/.test(fieldTypeName)) {
    if (/^-?\d+$/.test(valueText)) return readJson(valueText.replace(/^(-?)0+(?=\d)/, "$1"));
    return valueText.trim() === "" || Number.isNaN(Number(valueText)) ? valueText : Number(valueText);
  }
  if (fieldTypeName === "bool") {
    return /^(?:true|1)$/.test(valueText) ? true : /^(?:false|0)$/.test(valueText) ? false : valueText;
  }
  const isCollectionType = fieldTypeName.startsWith("[]") || fieldTypeName.startsWith("map[") ||
    fieldTypeName === "object";
  return isCollectionType && /^\s*[[{]/.test(valueText) ? parseJsonInput(valueText, fieldName) : valueText;
}

/** Parses JSON from the command line. */
function parseJsonInput(inputText: string, sourceLabel = "The input"): unknown {
  try {
    return readJson(inputText);
  } catch {
    throw wrongUse(`${sourceLabel} is not JSON`, INPUT_FORMATS_ADVICE);
  }
}

/** Parses JSON from a file or from stdin. */
function parseFileInput(inputText: string, sourceLabel: string, advice = ONE_VALUE): unknown {
  try {
    return readJson(inputText);
  } catch {
    throw unreadableError(sourceLabel, notJsonReason(inputText), advice);
  }
}

/**
 * Reads stdin or a file to its end.
 *
 * @throws {CommandError} If the input is too large for a message, or is not UTF-8.
 */
export async function readAllText(chunks: AsyncIterable<Uint8Array>, sourceLabel = "stdin"): Promise<string> {
  const byteChunks: Uint8Array[] = [];
  let totalByteCount = 0;
  for await (const chunk of chunks) {
    if ((totalByteCount += chunk.length) > MAX_INPUT_BYTES) throw tooLargeError(sourceLabel);
    byteChunks.push(chunk);
  }
  return fileText(Buffer.concat(byteChunks), (reason) => unreadableError(sourceLabel, reason, ONE_VALUE));
}

function unreadableError(sourceLabel: string, reason: string, advice: string): CommandError {
  return wrongUse(`Cannot read ${sourceLabel}: ${reason}`, advice);
}

function tooLargeError(sourceLabel: string): CommandError {
  return wrongUse(`${sourceLabel} is larger than 16 MiB`, "send it in parts: a message takes at most 4 MiB");
}

/**
 * The stdin reader for a command that runs in a chat or on the dashboard, where there is no stdin.
 *
 * @throws {CommandError} Always.
 */
export function throwNoStdinError(): never {
  throw wrongUse("There is no stdin here", "write the input after the method");
}
