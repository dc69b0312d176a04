import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeTlsOptions } from "./tls_options.ts";

test("the handshake asks for the first name, and never for an IP address", () => {
  assert.equal(nodeTlsOptions("1.example", {}).servername, "1.example");
  assert.equal(nodeTlsOptions("127.0.0.1", { serverNames: ["a.test", "b.test"] }).servername, "a.test");
  for (const ip of ["127.0.0.1", "[::1]"]) assert.equal(nodeTlsOptions(ip, {}).servername, undefined);
});
