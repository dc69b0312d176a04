/** `muon version` */
import { defineCommand } from "../command.ts";
import { VERSION } from "../version.ts";
import { jsonLine } from "../view/json.ts";

export default defineCommand({
  summary: "Prints the version",
  usage: "",
  words: [],
  examples: ["version"],
  needs: "nothing",
  run(io, { system: { platform: { runtime: runtimeName, version: runtimeVersion } } }) {
    io.out(
      io.json ? `${jsonLine({ version: VERSION, runtime: runtimeName, runtimeVersion })}\n` : `${VERSION}\n`,
    );
    return Promise.resolve(0);
  },
});
