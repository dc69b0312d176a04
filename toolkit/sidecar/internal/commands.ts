/**
 * Runs the commands that `muon --proxy_address` sends to the sidecar, and streams their output back.
 *
 * @module
 */

import type { Recheck } from "../../../runtime/server/guard.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { JSON_CODEC } from "../../../web/rest/json.ts";
import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { wrongUse } from "../../cli/command.ts";
import { type RemoteUser, runAsRemoteUser } from "../../cli/remote_user.ts";
import { streamCommand } from "../../cli/command_stream.ts";
import { objectOrEmpty } from "../../dashboard/stats.ts";

/** Runs the command in a request, and responds with its output. */
export async function serveCommand(
  request: Request,
  remoteUser: RemoteUser,
  recheck: Recheck | undefined,
): Promise<BareAnswer> {
  const bytes = await readBody(request, { limit: LIMITS.maxMessage, what: "input", id: "muon.sidecar" });
  const { args, stdin, terminal, width, colour } = objectOrEmpty(JSON_CODEC.decode(bytes));
  if (!Array.isArray(args) || args.some((word) => typeof word !== "string")) {
    throw new TypeError("args must be a list of strings");
  }
  return streamCommand(request, {
    clock: remoteUser.commandLine.system.clock,
    width,
    recheck,
    json: args.includes("--json"),
    terminal: terminal === true,
    colour: colour === true,
    async *input() {
      if (typeof stdin !== "string") {
        throw wrongUse("stdin was not sent to the sidecar", "write - as the input");
      }
      yield utf8(stdin);
    },
  }, (io) => runAsRemoteUser(args, io, remoteUser));
}
