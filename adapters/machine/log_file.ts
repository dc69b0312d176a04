/**
 * Appends lines to a log file that may be rotated, shared with other processes, or on a full disk.
 *
 * @module
 */

import { resolve } from "node:path";
import process from "node:process";
import { messageOf } from "../../runtime/model/errors.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { lostNote } from "./output_writer.ts";

const NEWLINE = 10;
/** How long another process may take to finish a line that it has begun, in ms. */
const UNFINISHED_LINE = 100;

/** The files of this process by path, so that its loggers count lost lines together. */
const files = new Map<string, LogFile>();

/**
 * Returns a function that appends a line of JSON before it returns. Lines that cannot be written are counted: `report`
 * gets the reason, and the file gets their number before its next line. If the process ends first, `report` gets that, too.
 *
 * @param report Writes to stderr.
 * @throws The system's error, if the file cannot be opened or created.
 */
export function logFileWriter(path: string, report: (line: string) => void): (line: string) => void {
  const whole = resolve(path);
  process.getBuiltinModule("node:fs").closeSync(open(whole));
  const file = files.get(whole) ?? new LogFile(whole, report);
  files.set(whole, file);
  return (line) => file.write(line);
}

/**
 * Returns 1 or 2 if a path leads to the pipe, socket or terminal of stdout or stderr, as `/dev/stdout` does. Their readers
 * may be slow, so lines must be able to wait.
 */
export function standardOutputAt(path: string): 1 | 2 | undefined {
  const { statSync } = process.getBuiltinModule("node:fs");
  try {
    const target = statSync(path);
    if (target.isFile()) return undefined;
    return ([2, 1] as const).find((fd) => {
      const { dev, ino } = statSync(`/dev/fd/${fd}`);
      return dev === target.dev && ino === target.ino;
    });
  } catch {
    // The path is then opened as a file, which reports what is wrong with it.
    return undefined;
  }
}

function open(path: string): number {
  const { constants: { O_APPEND, O_CREAT, O_NONBLOCK = 0, O_RDWR }, openSync } = process.getBuiltinModule(
    "node:fs",
  );
  return openSync(path, O_RDWR | O_APPEND | O_CREAT | O_NONBLOCK, 0o640);
}

class LogFile {
  readonly #path: string;
  readonly #report: (line: string) => void;
  #lost = 0;
  /** Size of the file after the last line that was written whole. */
  #end = 0;
  /** Size of the file when its last line was found to be cut. */
  #cutAt = 0;

  constructor(path: string, report: (line: string) => void) {
    this.#path = path;
    this.#report = report;
  }

  write(line: string): void {
    try {
      // One write for both: a note alone could fit where lines do not, and would then be repeated.
      this.#append(this.#lost === 0 ? line : lostNote(this.#lost, true) + line);
      if (this.#lost > 0) process.off("exit", this.#atExit);
      this.#lost = 0;
    } catch (error) {
      if (this.#lost++ > 0) return;
      process.on("exit", this.#atExit);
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

  readonly #atExit = (): void => this.#report(lostNote(this.#lost, true));

  /** Opens the file for each line. So rotation needs no signal, and no descriptor keeps a deleted file on the disk. */
  #append(text: string): void {
    const { closeSync, fstatSync, writeSync } = process.getBuiltinModule("node:fs");
    const fd = open(this.#path);
    try {
      const { size } = fstatSync(fd);
      const bytes = utf8(this.#endsInCutLine(fd, size) ? `\n${text}` : text);
      for (let done = 0; done < bytes.length;) done += writeSync(fd, bytes.subarray(done));
      this.#end = size + bytes.length;
    } finally {
      closeSync(fd);
    }
  }

  /** A full disk may have cut the last line, also one of another process. */
  #endsInCutLine(fd: number, size: number): boolean {
    if (size === 0 || size === this.#end) return false;
    const { fstatSync, readSync } = process.getBuiltinModule("node:fs");
    const last = Uint8Array.of(NEWLINE);
    readSync(fd, last, 0, 1, size - 1);
    if (last[0] === NEWLINE) return false;
    if (size === this.#cutAt) return true;
    // A file grows page by page during a write, so a line that another process is writing looks cut, too.
    const pause = new Int32Array(new SharedArrayBuffer(4));
    for (let waited = 0; waited < UNFINISHED_LINE; waited++) {
      if (fstatSync(fd).size !== size) return false;
      Atomics.wait(pause, 0, 0, 1);
    }
    this.#cutAt = size;
    return true;
  }
}
