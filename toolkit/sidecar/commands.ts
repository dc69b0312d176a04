/**
 * Runs commands for `muon --proxy_address`, and streams their output back.
 *
 * @module
 */

import { type BareAnswer, JSON_CODEC, LIMITS, readBody, utf8 } from "../../rest.ts";
import { type Io, wrongUse } from "../cli/command.ts";
import { type Guest, runAsGuest } from "../cli/guest.ts";
import { type CommandOutput, KEEP_ALIVE, OUTPUT_TYPE } from "../cli/proxy.ts";
import { fields } from "../web/stats.ts";

/** Bytes of output that may wait for a slow client. Beyond that, the command is ended. */
const MAX_BUFFERED = 4 * LIMITS.maxMessage;

/** Runs the command in a request, and responds with one {@link CommandOutput} per line. A client that leaves ends it. */
export async function serveCommand(request: Request, guest: Guest): Promise<BareAnswer> {
  const bytes = await readBody(request, { limit: LIMITS.maxMessage, what: "input", id: "muon.sidecar" });
  const { args, stdin, terminal, width, colour } = fields(JSON_CODEC.decode(bytes));
  if (!Array.isArray(args) || args.some((word) => typeof word !== "string")) {
    throw new TypeError("args must be a list of strings");
  }
  const ended = new AbortController();
  const { signal } = ended;
  // Not every runtime cancels the body of a response whose client has left.
  request.signal.addEventListener("abort", () => ended.abort(), { once: true });
  const start = (controller: ReadableStreamDefaultController<Uint8Array>) => {
    const send = (output: CommandOutput) => {
      if (signal.aborted) return;
      const isFull = controller.desiredSize! <= 0;
      const sent = isFull ? { err: "error  The output comes faster than it is read\n", code: 1 } : output;
      controller.enqueue(utf8(`${JSON.stringify(sent)}\n`));
      if (sent.code === undefined) return;
      controller.close();
      ended.abort();
    };
    const keepAlive = () => {
      send({});
      if (!signal.aborted) guest.line.system.clock.after(KEEP_ALIVE, keepAlive, { background: true });
    };
    const io: Io = {
      out: (out) => send({ out }),
      err: (err) => send({ err }),
      json: false,
      terminal: terminal === true,
      width: typeof width === "number" && width >= 20 ? width : Infinity,
      colour: colour === true,
      signal,
      async *input() {
        if (typeof stdin !== "string") {
          throw wrongUse("stdin was not sent to the sidecar", "write - as the input");
        }
        yield utf8(stdin);
      },
    };
    keepAlive();
    void runAsGuest(args, io, guest).then((code) => send({ code }));
  };
  const body = new ReadableStream<Uint8Array>(
    { start, cancel: () => ended.abort() },
    { highWaterMark: MAX_BUFFERED, size: (chunk) => chunk.length },
  );
  return { status: 200, headers: { "content-type": OUTPUT_TYPE, "cache-control": "no-store" }, body };
}
