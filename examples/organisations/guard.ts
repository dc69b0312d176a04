import { type Interceptor, type Invocation, MuonError, recheck } from "@muon/muon";
import { accountOf, allowAnyone, describeGuard } from "@muon/muon/os";
import { apiKeys, keyOf, members, Org, orgs } from "./data.ts";

// A browser's socket or EventSource has no headers, so it sends an API key in place of a token.
const keyFromToken: Interceptor = (next) => (call) => {
  const [, key] = /^Bearer (key_.+)/.exec(call.metadata.get("authorization") ?? "") ?? [];
  if (key) call.metadata = call.metadata.without("authorization").with({ "x-api-key": key });
  return next(call);
};

const orgIn = (input: unknown) => Org.safeParse(input).data?.org;

// The first item of a socket names the organisation, and no later item may name another.
async function orgOf(call: Invocation) {
  if (call.kind !== "bidi" && call.kind !== "client") return orgIn(call.input);
  const items = (call.input as AsyncIterable<unknown>)[Symbol.asyncIterator]();
  const first = await items.next();
  call.input = (async function* () {
    for (let item = first; !item.done; item = await items.next()) {
      if (orgIn(item.value) !== orgIn(first.value)) throw new MuonError("permission_denied", "Another org");
      yield item.value;
    }
  })();
  return orgIn(first.value);
}

/** Admits a member or an API key with this role in the organisation that the input names. */
export function role(needed: "member" | "admin"): Interceptor[] {
  const guard: Interceptor = (next) => async (call) => {
    const key = call.metadata.get("x-api-key");
    const user = accountOf(call)?.id;
    if (!key && !user) throw new MuonError("unauthenticated", "Log in, or send an API key");
    // A key names its organisation, so a made-up key is refused without a wait for a socket's first item.
    const org = key ? orgIn({ org: key.split("_")[1] }) : await orgOf(call);
    const isAllowed = async () => {
      if (!org || await call.use(orgs).get(org) === undefined) return false;
      const held = key
        ? await call.use(apiKeys).get(keyOf(org, key))
        : (await call.use(members).get(`${org}/${user}`))?.role;
      return held === needed || held === "admin";
    };
    if (!await isAllowed()) throw new MuonError("permission_denied", `You need the role ${needed}`);
    recheck(call, isAllowed);
    if (key && await orgOf(call) !== org) throw new MuonError("permission_denied", "Another org");
    return next(call);
  };
  return [keyFromToken, allowAnyone, describeGuard(guard, { accepts: ["token", { header: "x-api-key" }] })];
}
