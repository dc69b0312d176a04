import { MuonError } from "@muon/muon";
import { definePlugin } from "@muon/muon/plugin";
import { auth } from "./auth.ts";
import { scopesOf } from "./roles.ts";

export async function verify(token: string) {
  const headers = new Headers({ authorization: `Bearer ${token}` });
  // Leave the renewal of a session to Better Auth's own routes, which can renew the cookie, too.
  const session = await auth.api.getSession({ headers, query: { disableRefresh: true } });
  if (session === null) throw new MuonError("unauthenticated", "Please sign in");
  const { id, email, role } = session.user;
  // A node asks again after this time. It bounds the delay of a sign-out, a ban and a new role.
  return { account: { id, scopes: scopesOf(role), claims: { email } }, expires: Date.now() + 2_000 };
}

export default definePlugin({ kind: "auth", name: "better-auth", create: () => ({ verify }) });
