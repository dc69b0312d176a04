/**
 * Backups of a store, as lines of JSON: a header, the entries, and a last line that proves that none is missing or changed.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { type FileHandle, open, realpath, rename, rm, stat } from "node:fs/promises";
import type { DbField } from "../../os/store/db.ts";
import { isField, isName } from "../../os/store/names.ts";
import { checkFormat } from "../../runtime/model/stored_format.ts";
import { concat, fromBase64, text, toBase64, toHex, utf8 } from "../../runtime/util/bytes.ts";
import { fileReason } from "../../runtime/system/file_error.ts";
import { removeOnInterruption } from "./interruption.ts";
import { EVERYTHING, isChosen, isPartial, type Selection } from "./selection.ts";
import { type Copied, namespaceIn, refusal, type Source } from "./transfer.ts";

const START = '{"muon_backup":';
/** The format of a backup that has only some buckets. */
const PARTIAL = 2;
/** Number of bytes or characters that are read or written at a time. */
const CHUNK = 2 ** 20;

/** The header of a backup, and a callback for its progress. */
export interface BackupOptions {
  /** The store, with its namespace. */
  readonly store: string;
  /** The time, for people, in ms since the epoch. */
  readonly time: number;
  /** The buckets that the source was limited to. @default {all} */
  readonly selection?: Selection;
  /** Aborted when the command is interrupted. @default {none} */
  readonly signal?: AbortSignal;
  /** Receives the number of entries. */
  readonly progress: (done: number) => void;
}

/** Passes a backup to `write` piece by piece, and returns the number of its entries. */
export async function streamBackup(
  write: (lines: string) => Promise<void> | void,
  source: Source,
  about: BackupOptions,
): Promise<number> {
  const hash = createHash("sha256");
  const { store, time, selection = EVERYTHING } = about;
  // An earlier release would take a partial backup for a whole one, and --replace would delete the other buckets.
  const format = isPartial(selection) ? { muon_backup: PARTIAL, selection } : { muon_backup: 1 };
  let lines = `${JSON.stringify({ ...format, store, time: new Date(time) })}\n`;
  const flush = async () => {
    hash.update(lines);
    await write(lines);
    lines = "";
  };
  let entries = 0;
  for await (const entry of source.entries()) {
    lines += lineOf(entry);
    about.progress(++entries);
    if (lines.length >= CHUNK) await flush();
  }
  const unique = await source.unique?.() ?? [];
  // An earlier release skips this line, and restores the rows.
  if (unique.length > 0) lines += `${JSON.stringify({ unique })}\n`;
  lines += `${JSON.stringify({ entries, revision: await source.revision() })}\n`;
  await flush();
  await write(`${JSON.stringify({ sha256: toHex(hash.digest()) })}\n`);
  return entries;
}

/**
 * Writes a backup that only this user can read. The file appears when it is complete, and on the disk.
 *
 * @returns The number of entries.
 * @throws {MuonError} `failed_precondition`, if it cannot be written, or another kind of file is at the path.
 */
export async function writeBackup(
  path: string,
  source: Source,
  about: BackupOptions,
): Promise<number> {
  const failed = (error: NodeJS.ErrnoException): never => {
    throw refusal(`Cannot write ${path}: ${fileReason(error)}`);
  };
  const start = await startOf(path).catch((error) => error.code === "ENOENT" ? "" : failed(error));
  if (start !== "" && start !== START) throw refusal(`${path} exists, and is no backup: choose another file`);
  // A link stays one.
  const target = await realpath(path).catch(() => path);
  const partial = `${target}.${about.time}.partial`;
  using _removal = removeOnInterruption(about.signal, partial);
  const file = await open(partial, "wx", 0o600).catch(failed);
  try {
    const entries = await streamBackup((lines) => file.appendFile(lines).catch(failed), source, about);
    await file.sync().catch(failed);
    // Windows may refuse to rename a file that is open.
    await file.close().catch(failed);
    await rename(partial, target).catch(failed);
    return entries;
  } finally {
    await file.close();
    await rm(partial, { force: true });
  }
}

/**
 * Opens a backup. Reading its entries fails with `failed_precondition` if it is damaged, at the latest after the last one.
 * Its revision is known after that.
 *
 * @param name What errors call the backup.
 */
export function backupSource(path: string, name: string = path): Source {
  let selection = EVERYTHING;
  let store = "";
  let revision = 0;
  let unique: readonly DbField[] = [];
  const unreadable = (error: NodeJS.ErrnoException): never => {
    throw refusal(`Cannot read ${name}: ${fileReason(error)}`);
  };
  return {
    revision: () => Promise.resolve(revision),
    unique: () => Promise.resolve(unique),
    covers: (key) => isChosen(selection, key),
    isPartial: () => isPartial(selection),
    origin: () => ({
      name: `${name} ${JSON.stringify(selection)}`,
      namespace: namespaceIn(store),
      isStore: false,
    }),
    async *entries() {
      if (await startOf(path).catch(unreadable) !== START) {
        throw refusal(`${name} is no backup of muon store`);
      }
      const file = await open(path).catch(unreadable);
      try {
        const hash = createHash("sha256");
        let whole = false;
        let cause = "";
        for await (const bytes of linesOf(file)) {
          cause ||= editorChangeOf(bytes);
          const line: Line | undefined = whole ? undefined : parseLine(bytes);
          whole = line?.sha256 !== undefined && line.sha256 === toHex(hash.digest());
          if (line === undefined || line.sha256 !== undefined && !whole) break;
          if (whole) continue;
          hash.update(bytes);
          checkFormat(`the backup ${name}`, line.muon_backup, PARTIAL);
          store = String(line.store ?? store);
          selection = line.selection ?? selection;
          unique = line.unique ?? unique;
          if (line.entry !== undefined) yield line.entry;
          else revision = line.revision ?? revision;
        }
        if (!whole) throw refusal(`The backup ${name} is damaged or incomplete${cause}`);
      } finally {
        await file.close();
      }
    },
  };
}

/** A value that is UTF-8 stays readable. */
function lineOf({ key, value, revision, expires }: Copied): string {
  let readable: string | undefined;
  try {
    readable = text(value);
  } catch {
    // It is written as base64.
  }
  // Decoding drops a byte order mark.
  const content = readable !== undefined && value[0] !== 0xef
    ? { text: readable }
    : { base64: toBase64(value) };
  return `${JSON.stringify({ key, revision, expires, ...content })}\n`;
}

interface Line {
  readonly muon_backup?: number;
  readonly store?: unknown;
  readonly selection?: Selection;
  readonly unique?: readonly DbField[];
  readonly entry?: Copied;
  readonly revision?: number;
  readonly sha256?: string;
}

function parseLine(bytes: Uint8Array): Line | undefined {
  try {
    const line = JSON.parse(text(bytes));
    if (line.unique?.some(({ table, field }: DbField) => !isName(table) || !isField(field))) return undefined;
    if (line.key === undefined) return line;
    const { key, revision, expires } = line;
    const value = typeof line.text === "string" ? utf8(line.text) : fromBase64(line.base64);
    const fits = typeof key === "string" && Number.isFinite(revision) && Number.isFinite(expires ?? 0);
    return fits ? { entry: { key, revision, expires, value } } : undefined;
  } catch {
    return undefined;
  }
}

async function startOf(path: string): Promise<string> {
  // To open a pipe would wait for its other end.
  if (!(await stat(path)).isFile()) throw new Error("a backup must be a file or a pipe");
  const file = await open(path);
  try {
    const { buffer, bytesRead } = await file.read(new Uint8Array(START.length), 0, START.length, 0);
    return String.fromCharCode(...buffer.subarray(0, bytesRead));
  } finally {
    await file.close();
  }
}

/** Returns the lines with their ends, and then what follows the last one. */
async function* linesOf(file: FileHandle): AsyncGenerator<Uint8Array, void> {
  const parts: Uint8Array[] = [];
  for (;;) {
    const { buffer, bytesRead } = await file.read(new Uint8Array(CHUNK), 0, CHUNK, null);
    if (bytesRead === 0) break;
    let rest = buffer.subarray(0, bytesRead);
    for (let end; (end = rest.indexOf(0x0a) + 1) > 0; rest = rest.subarray(end)) {
      yield concat([...parts.splice(0), rest.subarray(0, end)]);
    }
    if (rest.length > 0) parts.push(rest);
  }
  if (parts.length > 0) yield concat(parts);
}

/** Names a change that editors and git make to a line, and that breaks the checksum. Returns an empty text if there is none. */
function editorChangeOf(line: Uint8Array): string {
  if (line.at(-2) === 0x0d) return ": its lines end with CRLF. Convert them to LF";
  return line.length === 1 && line[0] === 0x0a ? ": it has an empty line. Remove that line" : "";
}
