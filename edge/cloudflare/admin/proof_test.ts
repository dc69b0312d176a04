import assert from "node:assert/strict";
import { test } from "node:test";
import { adminProofFor, provenBody } from "./proof.ts";
import { EdgeKey } from "../../../runtime/base/system/edge_key.ts";

const key = new EdgeKey("the secret of the owner", { wall: () => 1_000 });
const URL = "https://shop.example/store?operation=get";

/** Returns the body that a Worker accepts with a proof, or "refused", and whether it has read the body. */
async function outcomeOf(proof, { url = URL, method = "POST", body = "key" } = {}) {
  const request = new Request(url, { method, body });
  let read = "";
  const proven = await provenBody(key, { request, proof }, async () => {
    read = " after reading";
    return new Uint8Array(await request.arrayBuffer());
  });
  return (proven === undefined ? "refused" : proven.body && await new Response(proven.body).text()) + read;
}
const proofAt = (url, body = "key", method = "POST") => adminProofFor(key, { method, url }, body);

test("a proof works only for its own method, host, path, query and body", async () => {
  const proof = await proofAt(URL);
  assert.equal(await outcomeOf(proof), "key after reading");
  for (
    const [part, other] of [["shop", "shoq"], ["example", "example:8443"], ["store", "Store"], [
      "get",
      "dump",
    ]]
  ) {
    assert.equal(await outcomeOf(proof, { url: URL.replace(part, other) }), "refused", other);
  }
  assert.equal(await outcomeOf(proof, { method: "PUT" }), "refused");
  assert.equal(await outcomeOf(proof, { body: "other" }), "refused after reading");
  for (
    const forged of [proof.replace(/^\w+/, "stream"), proof.split(":")[1], await key.proofFor("admin"), ""]
  ) {
    assert.equal(await outcomeOf(forged), "refused");
  }
});

test("a proof for loopback survives a replaced host, and is still for one request", async () => {
  for (const host of ["localhost:8787", "[::1]:8787"]) {
    const proof = await proofAt(URL.replace("shop.example", host));
    assert.equal(await outcomeOf(proof), "key after reading");
    assert.equal(await outcomeOf(proof, { url: URL.replace("get", "dump") }), "refused");
  }
});

test("a stream is passed on unread, and a request without a body gets none", async () => {
  assert.equal(await outcomeOf(await proofAt(URL, new ReadableStream())), "key");
  assert.equal(
    await outcomeOf(await proofAt(URL, null, "GET"), { method: "GET", body: null }),
    "null after reading",
  );
});
