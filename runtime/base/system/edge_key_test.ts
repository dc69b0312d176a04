import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { EdgeKey, MAX_PROOF_AGE } from "./edge_key.ts";

const SECRET = "0123456789abcdef";
const OTHER = "fedcba9876543210";
const NOW = 1_700_000_000_000;
const ADDRESS = "shop.example:443";

const keyAt = (time: number, secrets = SECRET) => new EdgeKey(secrets, { wall: () => time });

test("a proof is the time, and an HMAC of the address in lower case and that time", async () => {
  const signature = createHmac("sha256", SECRET).update(`request ${ADDRESS} ${NOW}`).digest("base64url");
  assert.equal(await keyAt(NOW + 0.5).proofFor("Shop.Example:443"), `${NOW}.${signature}`);
});

for (const [when, sign] of [["past", -1], ["future", 1]] as const) {
  test(`a proof may be dated five minutes into the ${when}, and no further`, async () => {
    const problemAt = async (ms: number) =>
      await keyAt(NOW).problemOf(await keyAt(NOW + sign * ms).proofFor(ADDRESS), ADDRESS);
    assert.equal(await problemAt(MAX_PROOF_AGE), undefined);
    assert.match(String(await problemAt(MAX_PROOF_AGE + 1)), /check the clocks/);
  });
}

test("a malformed proof does not hold", async () => {
  const proof = await keyAt(NOW).proofFor(ADDRESS);
  const changed = [`x${proof}`, `${proof}!`, `${proof}\n`, proof.replace(".", ".!"), proof.slice(0, -1)];
  for (const wrong of ["", `${NOW}`, `${NOW}.${"!".repeat(43)}`, ...changed]) {
    assert.match(String(await keyAt(NOW).problemOf(wrong, ADDRESS)), /another MUON_EDGE_SECRET/, wrong);
  }
});

test("of several secrets the first signs, each verifies, and each needs 16 characters", async () => {
  const both = keyAt(NOW, `${SECRET} , ${OTHER}`);
  assert.equal(await both.sign("text"), await keyAt(NOW).sign("text"));
  assert.equal(await both.verify("text", await keyAt(NOW, OTHER).sign("text")), true);
  assert.equal(await both.verify("other text", await both.sign("text")), false);
  for (const short of ["", OTHER.slice(1)]) assert.throws(() => keyAt(NOW, `${SECRET}, ${short}`), TypeError);
});
