/** Starts a checked file again, and lets it replay journals. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { ExportedJournal } from "../../../runtime/server/workflows.ts";
import type { ReplayResult } from "../../../runtime/service/check_request.ts";
import type { Runtime } from "../dev/program.ts";
import { type DescribeOptions, describeTimeoutOf, processOfFile } from "../internal/describe_file.ts";

/** A longer line is the program's own output, and is dropped. A method may print without end. */
const MAX_LINE_LENGTH = 65_536;

/** What a process has reported before it ended. */
export interface ReplayOutput {
  /** Whether the process has read the journals. If so, and results are missing, the next replay has not returned. */
  readonly hasBegun: boolean;
  /** The results for the first journals. */
  readonly results: readonly ReplayResult[];
  /** How the process has ended. `timeout`: it was killed, because it reported nothing for too long. */
  readonly end: "exit" | "crash" | "timeout";
}

/**
 * Replays journals in the process of a file. The journals go through a pipe, because they hold users' data. What the
 * program prints is dropped for the same reason.
 */
export async function replayInProcess(
  { file, runtime }: { readonly file: string; readonly runtime: Runtime },
  journals: readonly ExportedJournal[],
  { signal, clock, timeout }: Pick<DescribeOptions, "signal" | "clock" | "timeout">,
): Promise<ReplayOutput> {
  const replayMarker = randomUUID();
  const { args, env } = processOfFile(file, { runtime, flag: "--describe", request: { replayMarker } });
  const child = spawn(runtime.path, args, {
    env,
    signal,
    killSignal: "SIGKILL",
    stdio: ["pipe", "pipe", "ignore"],
  });
  const { promise: ended, resolve: finish } = Promise.withResolvers<ReplayOutput["end"]>();
  const startTimer = () => clock.after(describeTimeoutOf(timeout), () => finish("timeout"));
  let timer = startTimer();
  const reports: ReplayResult[] = [];
  let partialLine = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    const lines = (partialLine + text).split("\n");
    partialLine = lines.pop()!.slice(0, MAX_LINE_LENGTH);
    for (const line of lines.filter((line) => line.startsWith(`${replayMarker}{`) && line.endsWith("}"))) {
      reports.push(JSON.parse(line.slice(replayMarker.length)));
      timer.cancel();
      timer = startTimer();
    }
    // Do not wait for the end of the output, because a process that the file has started may keep it open.
    if (reports.length > journals.length) finish("exit");
  });
  child.on("error", () => finish("crash")).on("close", (code) => finish(code === 0 ? "exit" : "crash"));
  // Ignore a broken pipe: the missing results show that the process has not read its input.
  child.stdin.on("error", () => {}).end(JSON.stringify(journals));
  const end = await ended;
  timer.cancel();
  child.stdout.destroy();
  child.stdin.destroy();
  child.kill("SIGKILL");
  signal.throwIfAborted();
  return { hasBegun: reports.length > 0, results: reports.slice(1), end };
}
