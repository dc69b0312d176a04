/** The moment from which the edition ends a stream for its token. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TokenCache } from "../../os/auth/token_cache.ts";
import { VirtualClock } from "../../testing.ts";

test("a token ends its stream from the second of its expiry, and one without a numeric expiry never does", () => {
  const clock = Object.assign(new VirtualClock(), { wall: () => 100_000 });
  const tokens = new TokenCache({ endsExpiredStreams: undefined }, clock);
  const refusalOf = (claims) => tokens.refusalByEdition({ claims }, { edition: 2027 });
  assert.match(refusalOf({ exp: 100 }).detail, /it has expired/);
  for (const claims of [{ exp: 101 }, { exp: null }, {}, undefined]) {
    assert.equal(refusalOf(claims), undefined);
  }
});
