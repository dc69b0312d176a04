/** `muon token` */
import { auth } from "../../../os/auth/authenticator.ts";
import { AUTH_BUCKET } from "../../../os/auth/layout.ts";
import { stores } from "../../../os/kv/stores.ts";
import { checked, defineCommand, wrongUse } from "../command.ts";
import { jsonLine } from "../view/json.ts";

export default defineCommand({
  summary: "Prints a token for an account, signed with the key in the store",
  usage: "ACCOUNT [SCOPE...]",
  words: ["any"],
  examples: ["token ada orders:write", "token ada orders:write reports:write --ttl 10m"],
  details:
    "muon call sends the token in the variable MUON_AUTH_TOKEN. Other clients send authorization: Bearer TOKEN.",
  flags: { ttl: { type: "period", help: "Time until the token expires; 1h by default" } },
  needs: "mesh",
  changes: true,
  async run(io, commandLine) {
    const [accountId, ...scopes] = commandLine.words;
    if (accountId === undefined) {
      throw wrongUse("For which account? Write it after token", "muon token ada orders:write");
    }
    const mesh = await commandLine.mesh();
    mesh.use(stores).of(AUTH_BUCKET).leaveEvents();
    const token = await checked(
      () => mesh.use(auth).issue({ id: accountId, scopes }, { ttl: commandLine.flags.ttl }),
      "muon help token",
    );
    io.out(`${io.json ? jsonLine({ token }) : token}\n`);
    return 0;
  },
});
