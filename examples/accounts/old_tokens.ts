// Use this plugin in place of tokens.ts while users still have the HS256 tokens of an old application.
// Keep each user's id when you copy the users, so that both kinds of token name the same account.
// An old token stays valid until it expires, also after a sign-out or a ban. If the old application signs
// other tokens with the same secret, such as those of its reset links, refuse them here by their claims.
import process from "node:process";
import { MuonError } from "@muon/muon";
import { definePlugin } from "@muon/muon/plugin";
import { jwtVerify } from "jose";
import { scopesOf } from "./roles.ts";
import { verify as verifySession } from "./tokens.ts";

if (!process.env.OLD_JWT_SECRET) throw new Error("Set OLD_JWT_SECRET");
const secret = new TextEncoder().encode(process.env.OLD_JWT_SECRET);

async function verify(token: string) {
  // A JSON Web Token has three parts, and a session's token has two.
  if (token.split(".").length !== 3) return await verifySession(token);
  const checks = { algorithms: ["HS256"], requiredClaims: ["sub", "exp"] };
  const { payload } = await jwtVerify<{ email?: string; role?: string }>(token, secret, checks).catch(() => {
    throw new MuonError("unauthenticated", "Please sign in");
  });
  const { sub, exp, email, role } = payload;
  return {
    account: { id: String(sub), scopes: scopesOf(role), claims: { email, exp } },
    expires: exp! * 1_000,
  };
}

export default definePlugin({ kind: "auth", name: "better-auth", create: () => ({ verify }) });
