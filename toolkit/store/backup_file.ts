/**
 * Writes and reads the backup of a store. A backup consists of JSON lines: a header, the entries, and a final checksum
 * that proves that no line is missing or changed.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, realpath, rename, rm, stat } from "node:fs/promises";
import type { DbField } from "../../os/store/db.ts";
import { isFieldName, isName } from "../../os/store/names.ts";
import { checkFormat } from "../../runtime/base/model/stored_format.ts";
import { fromBase64, text, toBase64, toHex, utf8 } from "../../runtime/base/util/bytes.ts";
import { describeFileError } from "../../runtime/base/system/file_error.ts";
import { linesOf } from "../lines.ts";
import { removeOnInterruption } from "./internal/interruption.ts";
import { ALL_BUCKETS, type BucketSelection, isKeySelected, isPartial } from "./selection.ts";
import { preconditionError, type TransferEntry, type TransferSource } from "./transfer.ts";

const BACKUP_FILE_PREFIX = '{"muon_backup":';
/** The bytes of that prefix, after a byte order mark. */
const PREFIX_BYTES = 3 + BACKUP_FILE_PREFIX.length;
/** The format version of a backup that has only some of the buckets. */
const PARTIAL_BACKUP_FORMAT = 2;
/** Number of bytes or characters that are read or written at a time. */
const CHUNK_SIZE = 2 ** 20;

/** The data for a backup's header, and a callback for the backup's progress. */
export interface BackupOptions {
  /** The store's URL, with its namespace. */
  readonly store: string;
  /** The time of the backup, in ms since the epoch. It is recorded for human readers. */
  readonly time: number;
  /** The buckets that the source was limited to. @default {all} */
  readonly selection?: BucketSelection;
  /** Aborted when the command is interrupted. @default {none} */
  readonly signal?: AbortSignal;
  /** Called with the number of entries written so far. */
  readonly progress: (done: number) => void;
}

/** Generates a backup, and passes it to `write` in chunks. Returns the number of entries. */
export async function streamBackup(
  write: (bufferedLines: string) => Promise<void> | void,
  source: TransferSource,
  options: BackupOptions,
): Promise<number> {
  const hash = createHash("sha256");
  const { store, time, selection = ALL_BUCKETS } = options;
  // Give a partial backup a higher format version. A reader that knows only format 1 would otherwise treat it as
  // complete, and `--replace` would delete the other buckets.
  const formatFields = isPartial(selection)
    ? { muon_backup: PARTIAL_BACKUP_FORMAT, selection }
    : { muon_backup: 1 };
  let bufferedLines = `${JSON.stringify({ ...formatFields, store, time: new Date(time) })}\n`;
  const flushLines = async () => {
    hash.update(bufferedLines);
    await write(bufferedLines);
    bufferedLines = "";
  };
  let entryCount = 0;
  for await (const entry of source.entries()) {
    bufferedLines += lineOf(entry);
    options.progress(++entryCount);
    if (bufferedLines.length >= CHUNK_SIZE) await flushLines();
  }
  const uniqueFields = await source.unique?.() ?? [];
  if (uniqueFields.length > 0) bufferedLines += `${JSON.stringify({ unique: uniqueFields })}\n`;
  bufferedLines += `${JSON.stringify({ entries: entryCount, revision: await source.revision() })}\n`;
  await flushLines();
  await write(`${JSON.stringify({ sha256: toHex(hash.digest()) })}\n`);
  return entryCount;
}

/**
 * Writes a backup file that only the current user can read. The file appears only once it is complete and flushed to
 * disk.
 *
 * @returns The number of entries.
 * @throws {MuonError} `failed_precondition`, if the file cannot be written, or a file that is not a backup exists at
 *   the path.
 */
export async function writeBackup(
  path: string,
  source: TransferSource,
  options: BackupOptions,
): Promise<number> {
  const throwWriteError = (error: NodeJS.ErrnoException): never => {
    throw preconditionError(`Cannot write ${path}: ${describeFileError(error)}`);
  };
  const start = await readFilePrefix(path).catch((error) =>
    error.code === "ENOENT" ? "" : throwWriteError(error)
  );
  if (start !== "" && !start.startsWith(BACKUP_FILE_PREFIX)) {
    throw preconditionError(`${path} exists, and is no backup: choose another file`);
  }
  // If the path is a symbolic link, write to its target, so that the link is preserved.
  const targetPath = await realpath(path).catch(() => path);
  const temporaryPath = `${targetPath}.${options.time}.partial`;
  using _removal = removeOnInterruption(options.signal, temporaryPath);
  const file = await open(temporaryPath, "wx", 0o600).catch(throwWriteError);
  try {
    const entryCount = await streamBackup(
      (lines) => file.appendFile(lines).catch(throwWriteError),
      source,
      options,
    );
    await file.sync().catch(throwWriteError);
    // Close the file first, because Windows may refuse to rename an open file.
    await file.close().catch(throwWriteError);
    await rename(temporaryPath, targetPath).catch(throwWriteError);
    return entryCount;
  } finally {
    await file.close();
    await rm(temporaryPath, { force: true });
  }
}

/**
 * Opens a backup as a source of entries. If the backup is damaged, reading fails with `failed_precondition`, at the
 * latest after the last entry. The backup's revision is known only after all entries have been read.
 *
 * @param name The name of the backup in error messages.
 */
export function backupSource(path: string, name: string = path): TransferSource {
  let selection = ALL_BUCKETS;
  let revision = 0;
  let uniqueFields: readonly DbField[] = [];
  const throwReadError = (error: NodeJS.ErrnoException): never => {
    throw preconditionError(`Cannot read ${name}: ${describeFileError(error)}`);
  };
  return {
    revision: () => Promise.resolve(revision),
    unique: () => Promise.resolve(uniqueFields),
    covers: (key) => isKeySelected(selection, key),
    isPartial: () => isPartial(selection),
    origin: () => ({
      name: `${name} ${JSON.stringify(selection)}`,
      isStore: false,
    }),
    async *entries() {
      const start = await readFilePrefix(path).catch(throwReadError);
      if (!start.startsWith(BACKUP_FILE_PREFIX)) {
        const cause = /[\ufffd\0]/.test(start) ? ": it is not UTF-8" : "";
        throw preconditionError(`${name} is no backup of muon store${cause}`);
      }
      const hash = createHash("sha256");
      let isChecksumValid = false;
      const createError = (reason: string) => preconditionError(`Cannot read ${name}: ${reason}`);
      const chunks = createReadStream(path, { highWaterMark: CHUNK_SIZE });
      for await (const lineText of linesOf(chunks, { createError })) {
        if (lineText === "") continue;
        const line: BackupLine | undefined = isChecksumValid ? undefined : parseLine(lineText);
        isChecksumValid = line?.sha256 !== undefined && line.sha256 === toHex(hash.digest());
        if (line === undefined || line.sha256 !== undefined && !isChecksumValid) break;
        if (isChecksumValid) continue;
        // Hash the line as it was written, whichever line ending an editor or git has given it since.
        hash.update(`${lineText}\n`);
        checkFormat(`the backup ${name}`, line.muon_backup, PARTIAL_BACKUP_FORMAT);
        selection = line.selection ?? selection;
        uniqueFields = line.unique ?? uniqueFields;
        if (line.entry !== undefined) yield line.entry;
        else revision = line.revision ?? revision;
      }
      if (!isChecksumValid) throw preconditionError(`The backup ${name} is damaged or incomplete`);
    },
  };
}

/**
 * Returns the JSON line for an entry. A value that is valid UTF-8 is written as readable text, and any other value as
 * base64.
 */
function lineOf({ key, value, revision, expires }: TransferEntry): string {
  let readableText: string | undefined;
  try {
    readableText = text(value);
  } catch {
    // The value is not UTF-8, so it is written as base64.
  }
  // Also use base64 if the value may begin with a byte order mark, because decoding drops that mark.
  const content = readableText !== undefined && value[0] !== 0xef
    ? { text: readableText }
    : { base64: toBase64(value) };
  return `${JSON.stringify({ key, revision, expires, ...content })}\n`;
}

interface BackupLine {
  readonly muon_backup?: number;
  readonly selection?: BucketSelection;
  readonly unique?: readonly DbField[];
  readonly entry?: TransferEntry;
  readonly revision?: number;
  readonly sha256?: string;
}

function parseLine(lineText: string): BackupLine | undefined {
  try {
    const line = JSON.parse(lineText);
    if (line.unique?.some(({ table, field }: DbField) => !isName(table) || !isFieldName(field))) {
      return undefined;
    }
    if (line.key === undefined) return line;
    const { key, revision, expires } = line;
    const value = typeof line.text === "string" ? utf8(line.text) : fromBase64(line.base64);
    const isValid = typeof key === "string" && Number.isFinite(revision) && Number.isFinite(expires ?? 0);
    return isValid ? { entry: { key, revision, expires, value } } : undefined;
  } catch {
    return undefined;
  }
}

async function readFilePrefix(path: string): Promise<string> {
  // Check the file's type first, because opening a pipe would block until a writer opens it too.
  if (!(await stat(path)).isFile()) throw new Error("a backup must be a file or a pipe");
  const file = await open(path);
  try {
    const { buffer, bytesRead } = await file.read(new Uint8Array(PREFIX_BYTES), 0, PREFIX_BYTES, 0);
    return new TextDecoder().decode(buffer.subarray(0, bytesRead));
  } finally {
    await file.close();
  }
}
