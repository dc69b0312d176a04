/**
 * Sends the output of a command as the response to a request, for the sidecar and the dashboard.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";
import { type Recheck, repeatCheck } from "../../runtime/server/guard.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { Io } from "./command.ts";
import { type Failure, writeFailure } from "./internal/errors.ts";
import { type CommandOutput, KEEP_ALIVE_INTERVAL, OUTPUT_CONTENT_TYPE } from "./proxy.ts";

/** The most bytes of output that are buffered for a slow client. If there are more, the command is ended. */
const MAX_BUFFERED_BYTES = 4 * LIMITS.maxMessage;
const OVERFLOW_FAILURE: Failure = {
  detail: "The output comes faster than it is read",
  next: "write it to a file, or ask for less with --first",
  status: "resource_exhausted",
  exitCode: 1,
};

/** The remote client of a command, and the output format that it wants. */
interface RemoteClient extends Pick<Io, "json" | "terminal" | "colour" | "input"> {
  readonly clock: Clock;
  /** The width in columns as the client sent it, not yet validated. */
  readonly width: unknown;
  /** Checks the client's permission again while the command runs. @default {the permission cannot expire} */
  readonly recheck?: Recheck | undefined;
}

/**
 * Runs a command, and responds with one {@link CommandOutput} per line. The command is aborted if the client
 * disconnects.
 *
 * @param runCommand Runs the command and returns the exit code. It must not throw. Sending a line with a `code` ends the
 *   command early.
 */
export function streamCommand(
  request: Request,
  { clock, width, recheck: recheckPermission, ...clientIoOptions }: RemoteClient,
  runCommand: (io: Io, sendOutput: (output: CommandOutput) => void) => Promise<number>,
): BareAnswer {
  const endController = new AbortController();
  const { signal } = endController;
  // Also listen to the request's signal, because not every runtime cancels the body of a response when the client
  // disconnects.
  request.signal.addEventListener("abort", () => endController.abort(), { once: true });
  const startStream = (controller: ReadableStreamDefaultController<Uint8Array>) => {
    const sendOutput = (output: CommandOutput) => {
      if (signal.aborted) return;
      let outputToSend = output;
      if (controller.desiredSize! <= 0) {
        writeFailure(
          { ...io, err: (stderrText) => outputToSend = { err: stderrText, code: 1 } },
          OVERFLOW_FAILURE,
        );
      }
      controller.enqueue(utf8(`${JSON.stringify(outputToSend)}\n`));
      // Check the signal again, because on Deno `enqueue` cancels the stream if the client has disconnected.
      if (outputToSend.code === undefined || signal.aborted) return;
      controller.close();
      endController.abort();
    };
    const sendKeepAlive = () => {
      sendOutput({});
      if (!signal.aborted) clock.after(KEEP_ALIVE_INTERVAL, sendKeepAlive, { background: true });
    };
    const io: Io = {
      out: (stdoutText) => sendOutput({ out: stdoutText }),
      err: (stderrText) => sendOutput({ err: stderrText }),
      ...clientIoOptions,
      width: typeof width === "number" && width >= 20 ? width : Infinity,
      signal,
    };
    if (recheckPermission !== undefined) {
      const permissionCheckTimer = repeatCheck(clock, recheckPermission, ({ status, detail }) => {
        const failure: Failure = {
          status,
          detail,
          next: "run it again with a valid key or token",
          exitCode: 1,
        };
        writeFailure({ ...io, err: (stderrText) => sendOutput({ err: stderrText, code: 1 }) }, failure);
      });
      signal.addEventListener("abort", permissionCheckTimer.cancel, { once: true });
    }
    sendKeepAlive();
    void runCommand(io, sendOutput).then((exitCode) => sendOutput({ code: exitCode }));
  };
  const body = new ReadableStream<Uint8Array>(
    { start: startStream, cancel: () => endController.abort() },
    { highWaterMark: MAX_BUFFERED_BYTES, size: (chunk) => chunk.length },
  );
  return { status: 200, headers: { "content-type": OUTPUT_CONTENT_TYPE, "cache-control": "no-store" }, body };
}
