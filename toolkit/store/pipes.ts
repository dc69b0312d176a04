/**
 * Writes backups to pipes, and reads them from pipes. The name `-` stands for standard output or standard input.
 *
 * @module
 */

import { createReadStream } from "node:fs";
import { appendFile, mkdtemp, open, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { describeFileError } from "../../runtime/base/system/file_error.ts";
import { removeOnInterruption } from "./internal/interruption.ts";
import { preconditionError } from "./transfer.ts";

/** The standard streams of a command. */
export interface StandardStreams {
  /** Writes to the standard output. */
  out(text: string): void;
  /** Reads the standard input. */
  input(): AsyncIterable<Uint8Array>;
  /** Aborted when the command is interrupted. */
  readonly signal: AbortSignal;
}

/**
 * Whether a name refers to something that can only be read or written sequentially: `-`, a named pipe or a character
 * device.
 */
export async function isPipe(name: string): Promise<boolean> {
  return name === "-" ||
    await stat(name).then((found) => found.isFIFO() || found.isCharacterDevice(), () => false);
}

/** Opens a pipe for writing. */
export async function openPipe(
  name: string,
  streams: StandardStreams,
): Promise<AsyncDisposable & { write(text: string): Promise<void> | void }> {
  if (name === "-") return { write: (text) => streams.out(text), async [Symbol.asyncDispose]() {} };
  const throwWriteError = (error: NodeJS.ErrnoException): never => {
    throw preconditionError(`Cannot write ${name}: ${describeFileError(error)}`);
  };
  const pipe = await open(name, "a").catch(throwWriteError);
  return {
    write: (text) => pipe.appendFile(text).catch(throwWriteError),
    [Symbol.asyncDispose]: () => pipe.close(),
  };
}

/**
 * Creates a temporary folder that only the current user can read. The folder is removed when the result is disposed, or
 * when the command is interrupted.
 */
export async function temporaryFolder(
  signal: AbortSignal,
): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await mkdtemp(join(tmpdir(), "muon-restore-"));
  const removalOnInterruption = removeOnInterruption(signal, path);
  return {
    path,
    async [Symbol.asyncDispose]() {
      await rm(path, { recursive: true, force: true });
      removalOnInterruption[Symbol.dispose]();
    },
  };
}

/**
 * Copies a pipe's content to a temporary file that only the current user can read, because a restore must read its
 * backup twice.
 */
export async function spoolToTemporaryFile(
  name: string,
  streams: StandardStreams,
): Promise<AsyncDisposable & { readonly path: string }> {
  const { path: folder, [Symbol.asyncDispose]: remove } = await temporaryFolder(streams.signal);
  const path = join(folder, "backup.jsonl");
  const copyToFile = async (): Promise<void> => {
    await appendFile(path, "", { mode: 0o600 });
    for await (const bytes of name === "-" ? streams.input() : createReadStream(name)) {
      await appendFile(path, bytes);
    }
  };
  try {
    await untilAborted(copyToFile(), streams.signal);
    return { path, [Symbol.asyncDispose]: remove };
  } catch (error) {
    await remove();
    throw preconditionError(
      `Cannot copy ${name} to ${tmpdir()}: ${describeFileError(error as NodeJS.ErrnoException)}`,
    );
  }
}
