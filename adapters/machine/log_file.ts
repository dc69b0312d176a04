/**
 * Appends lines to a log file that may be rotated, shared with other processes, or on a full disk.
 *
 * @module
 */

import { resolve } from "node:path";
import process from "node:process";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { lostLinesNotice } from "./output_writer.ts";

const NEWLINE = 10;
/** How long another process may take to finish a line that it has begun, in ms. */
const UNFINISHED_LINE_TIMEOUT = 100;

/**
 * The log files of this process by path. Loggers with the same path share an entry, so that they count lost lines
 * together.
 */
const logFilesByPath = new Map<string, LogFile>();

/**
 * Returns a function that synchronously appends a line of JSON to the file. Lines that cannot be written are counted.
 * `report` gets the reason for the first failure, and the number of lost lines is written to the file before the next
 * line. If the process exits before that, `report` gets the number instead.
 *
 * @param report Writes to stderr.
 * @throws The system's error, if the file cannot be opened or created.
 */
export function logFileWriter(path: string, report: (line: string) => void): (line: string) => void {
  const absolutePath = resolve(path);
  process.getBuiltinModule("node:fs").closeSync(openForAppend(absolutePath));
  const file = logFilesByPath.get(absolutePath) ?? new LogFile(absolutePath, report);
  logFilesByPath.set(absolutePath, file);
  return (line) => file.write(line);
}

/**
 * Returns the file descriptor 1 or 2 if a path leads to the pipe, socket or terminal of stdout or stderr, as
 * `/dev/stdout` does. The reader of such an output may be slow, so lines for it must be queued.
 */
export function standardOutputAt(path: string): 1 | 2 | undefined {
  const { statSync } = process.getBuiltinModule("node:fs");
  try {
    const targetStats = statSync(path);
    if (targetStats.isFile()) return undefined;
    return ([2, 1] as const).find((fd) => {
      const { dev, ino } = statSync(`/dev/fd/${fd}`);
      return dev === targetStats.dev && ino === targetStats.ino;
    });
  } catch {
    // The caller then opens the path as a regular file, and that attempt reports what is wrong with the path.
    return undefined;
  }
}

function openForAppend(path: string): number {
  const { constants: { O_APPEND, O_CREAT, O_NONBLOCK = 0, O_RDWR }, openSync } = process.getBuiltinModule(
    "node:fs",
  );
  return openSync(path, O_RDWR | O_APPEND | O_CREAT | O_NONBLOCK, 0o640);
}

class LogFile {
  readonly #path: string;
  readonly #report: (line: string) => void;
  #lostLines = 0;
  /** The size of the file after the last line that this process wrote completely. */
  #sizeAfterLastLine = 0;
  /** The size of the file when its last line was found to be truncated. */
  #sizeAtIncompleteLine = 0;

  constructor(path: string, report: (line: string) => void) {
    this.#path = path;
    this.#report = report;
  }

  write(line: string): void {
    try {
      // Write the notice about lost lines and the new line in one call. On a nearly full disk, the notice alone could
      // fit where lines do not, and would then be repeated.
      this.#appendText(this.#lostLines === 0 ? line : lostLinesNotice(this.#lostLines, true) + line);
      if (this.#lostLines > 0) process.off("exit", this.#reportLostLinesAtExit);
      this.#lostLines = 0;
    } catch (error) {
      if (this.#lostLines++ > 0) return;
      process.on("exit", this.#reportLostLinesAtExit);
      this.#report(`${
        JSON.stringify({
          time: new Date().toISOString(),
          level: "error",
          message: "cannot write the log file",
          file: this.#path,
          error: messageOf(error),
        })
      }\n`);
    }
  }

  readonly #reportLostLinesAtExit = (): void => this.#report(lostLinesNotice(this.#lostLines, true));

  /**
   * Appends text, and reopens the file each time. So log rotation needs no signal, and no open descriptor keeps a
   * deleted file on the disk.
   */
  #appendText(text: string): void {
    const { closeSync, fstatSync, writeSync } = process.getBuiltinModule("node:fs");
    const fd = openForAppend(this.#path);
    try {
      const { size } = fstatSync(fd);
      const bytes = utf8(this.#endsInTruncatedLine(fd, size) ? `\n${text}` : text);
      for (let writtenBytes = 0; writtenBytes < bytes.length;) {
        writtenBytes += writeSync(fd, bytes.subarray(writtenBytes));
      }
      this.#sizeAfterLastLine = size + bytes.length;
    } finally {
      closeSync(fd);
    }
  }

  /**
   * Whether the file ends in a truncated line. A full disk may have truncated a line of this process or of another
   * process.
   */
  #endsInTruncatedLine(fd: number, size: number): boolean {
    if (size === 0 || size === this.#sizeAfterLastLine) return false;
    const { fstatSync, readSync } = process.getBuiltinModule("node:fs");
    const lastByte = Uint8Array.of(NEWLINE);
    readSync(fd, lastByte, 0, 1, size - 1);
    if (lastByte[0] === NEWLINE) return false;
    if (size === this.#sizeAtIncompleteLine) return true;
    // Wait to see whether the file grows. A file grows page by page during a write, so a line that another process is
    // still writing looks truncated, too.
    const sleepBuffer = new Int32Array(new SharedArrayBuffer(4));
    for (let waitedMs = 0; waitedMs < UNFINISHED_LINE_TIMEOUT; waitedMs++) {
      if (fstatSync(fd).size !== size) return false;
      Atomics.wait(sleepBuffer, 0, 0, 1);
    }
    this.#sizeAtIncompleteLine = size;
    return true;
  }
}
