/**
 * The input of a call or an event, as people write it on a command line.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { createReadStream } from "node:fs";
import { readJson } from "../../runtime/util/json.ts";
import type { ValueRecord } from "../../plugin.ts";
import { encodingOf, fileJson, fileText } from "../../runtime/util/text_file.ts";
import { fileReason } from "../../runtime/system/file_error.ts";
import { CommandError, type Io, wrongUse } from "./command.ts";

/** What an error suggests. */
const FORMS = `write name=John count:=3, or '{"name":"John"}', @FILE, or - for stdin`;

/** Most that is read for one input, in bytes: four times the largest message, as JSON may be indented. */
const MAX_INPUT = 16_777_216;

const PAIR = /^([A-Za-z_$][\w$.-]*)(:?)=(.*)$/s;

/**
 * Reads the words after a method or a topic: `name=John` is text, or what `type` says; `count:=3` is JSON; or one JSON
 * value, `@file`, `-` for stdin.
 *
 * @param words The words. None: `undefined`.
 * @param type What the record says of the input.
 * @throws {CommandError} That names the word that is wrong.
 *
 * @example
 * ```ts
 * await readInput(["name=John", "tags:=[1]"], { io }); // { name: "John", tags: [1] }
 * ```
 */
export async function readInput(
  words: readonly string[],
  { io, type }: { readonly io: Pick<Io, "input" | "guest">; readonly type?: ValueRecord | null | undefined },
): Promise<unknown> {
  if (words.length === 0) return undefined;
  const [first = ""] = words;
  if (words.length === 1 && first === "-") {
    const text = await textOf(io.input());
    return text.trim() === "" ? undefined : json(text, "stdin");
  }
  if (words.length === 1 && first.startsWith("@")) {
    if (io.guest !== undefined) throw wrongUse("Files cannot be read here", "write the input as JSON");
    return json(await readInputFile(first.slice(1)), first.slice(1));
  }
  const pairs = words.map((word) => PAIR.exec(word));
  if (pairs.every((pair) => pair !== null)) return object(pairs, type);
  const text = words.join(" ");
  // A method whose input is a text, not an object.
  if (type?.type === "string" && !/^\s*"/.test(text)) return text;
  return json(text);
}

/** The input of a method that takes a stream: stdin, one JSON value a line; or the items of a list; or one value. */
export async function* readItems(
  words: readonly string[],
  how: { readonly io: Pick<Io, "input" | "guest">; readonly type?: ValueRecord | null | undefined },
): AsyncIterable<unknown> {
  const [first = "-"] = words;
  if (first === "-") return yield* readLines(how.io);
  const input = await readInput(words, first.startsWith("[") ? { io: how.io } : how);
  if (Array.isArray(input)) yield* input;
  else yield input;
}

/**
 * Reads the file of `@FILE`.
 *
 * @throws {CommandError} If it cannot be read.
 */
export async function readInputFile(path: string): Promise<string> {
  return await textOf(createReadStream(path), path).catch((cause: NodeJS.ErrnoException) => {
    if (cause instanceof CommandError) throw cause;
    throw wrongUse(`Cannot read ${path}: ${fileReason(cause)}`, "check the path after @");
  });
}

/** Splits UTF-8 into lines. */
export async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of chunks) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop()!;
    yield* lines;
  }
  if (rest !== "") yield rest;
}

/** Splits stdin into lines, each with the rules and the limit of a file. */
async function* inputLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let decoder: TextDecoder | undefined;
  const decode = (chunk?: Uint8Array) => {
    try {
      decoder ??= new TextDecoder(encodingOf(chunk ?? new Uint8Array()), { fatal: true });
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw unreadable("stdin", "it is not UTF-8");
    }
  };
  let rest = "";
  for await (const chunk of chunks) {
    const text = decode(chunk);
    rest += text;
    if (/[\r\n]/.test(text)) {
      const lines = rest.split(/\r?\n|\r(?!$)/);
      rest = lines.pop()!;
      yield* lines;
    }
    if (rest.length > MAX_INPUT) throw tooLarge("A line of stdin");
  }
  yield rest + decode();
}

async function* readLines(io: Pick<Io, "input">): AsyncIterable<unknown> {
  let number = 0;
  for await (const line of inputLines(io.input())) {
    number++;
    if (line.trim() !== "") {
      yield json(line, "stdin", { firstLine: number, next: "write one JSON value on each line" });
    }
  }
}

function object(
  pairs: readonly RegExpExecArray[],
  type: ValueRecord | null | undefined,
): Record<string, unknown> {
  const found = new Map<string, unknown>();
  for (const [word, key = "", raw, value = ""] of pairs) {
    if (found.has(key)) throw wrongUse(`${key} is given twice`, `write a list as ${key}:='["a","b"]'`);
    const field = type?.values?.find(({ name }) => name === key);
    found.set(
      key,
      raw === ":" ? json(value, word, { typed: true }) : typed(value, { key, type: field?.type }),
    );
  }
  return Object.fromEntries(found);
}

/** A text as its type wants it. What does not fit is sent as text: the service says what is wrong with it. */
function typed(
  value: string,
  { key, type = "string" }: { readonly key: string; readonly type?: string | undefined },
) {
  if (/^u?int\d*$|^float\d*$/.test(type)) {
    if (/^-?\d+$/.test(value)) return readJson(value.replace(/^(-?)0+(?=\d)/, "$1"));
    return value.trim() === "" || Number.isNaN(Number(value)) ? value : Number(value);
  }
  if (type === "bool") return /^(?:true|1)$/.test(value) ? true : /^(?:false|0)$/.test(value) ? false : value;
  const isValue = type.startsWith("[]") || type.startsWith("map[") || type === "object";
  return isValue && /^\s*[[{]/.test(value) ? json(value, key, { typed: true }) : value;
}

function json(
  text: string,
  from = "The input",
  {
    firstLine = 1,
    typed = from === "The input",
    next = typed ? FORMS : `write one JSON value, such as {"name":"John"}`,
  }: {
    readonly firstLine?: number;
    readonly typed?: boolean;
    readonly next?: string;
  } = {},
): unknown {
  try {
    return fileJson(text, firstLine);
  } catch (cause) {
    // What was typed is in sight; in a file, the message says where to look.
    const where = typed ? "" : `: ${(cause as Error).message}`;
    throw wrongUse(`${from} is not JSON${where}`, next);
  }
}

/**
 * Reads stdin or a file to its end.
 *
 * @throws {CommandError} If it is too large for a message, or neither UTF-8 nor UTF-16.
 */
export async function textOf(chunks: AsyncIterable<Uint8Array>, name = "stdin"): Promise<string> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of chunks) {
    if ((size += chunk.length) > MAX_INPUT) throw tooLarge(name);
    parts.push(chunk);
  }
  try {
    return fileText(Buffer.concat(parts));
  } catch (cause) {
    throw unreadable(name, (cause as Error).message);
  }
}

function unreadable(name: string, why: string): CommandError {
  return wrongUse(`Cannot read ${name}: ${why}`, "save it as UTF-8");
}

function tooLarge(name: string): CommandError {
  return wrongUse(`${name} is larger than 16 MiB`, "send it in parts: a message takes at most 4 MiB");
}

/**
 * The stdin of a command in a chat or on the dashboard.
 *
 * @throws {CommandError} Always.
 */
export function noStdin(): never {
  throw wrongUse("There is no stdin here", "write the input after the method");
}
