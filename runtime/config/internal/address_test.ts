import assert from "node:assert/strict";
import { test } from "node:test";
import { isLoopback, parseAddress } from "../../base/system/host_port.ts";

test("an address is host and port, either of which may be left out", () => {
  assert.deepEqual(parseAddress("10.0.0.1:8080"), { hostname: "10.0.0.1", port: 8080 });
  assert.deepEqual(parseAddress(":8080"), { hostname: "127.0.0.1", port: 8080 });
  assert.deepEqual(parseAddress(""), { hostname: "127.0.0.1", port: 0 });
  assert.deepEqual(parseAddress("localhost"), { hostname: "localhost", port: 0 });
  assert.deepEqual(parseAddress("[::1]:65535"), { hostname: "::1", port: 65_535 });
  assert.deepEqual(parseAddress("[::]"), { hostname: "::", port: 0 });
});

test("hostnames, IPv4 and IPv6 addresses are parsed with and without a port", () => {
  for (
    const [address, hostname, port] of [
      ["host", "host", 0],
      ["a-b_c.example:1", "a-b_c.example", 1],
      ["[::1]:8080", "::1", 8080],
      ["[fe80::1%eth0]:80", "fe80::1%eth0", 80],
      ["[::ffff:10.0.0.1]", "::ffff:10.0.0.1", 0],
      ["0.0.0.0:0", "0.0.0.0", 0],
    ] as const
  ) {
    assert.deepEqual(parseAddress(address), { hostname, port }, address);
  }
});

test("the error for an invalid address says what is wrong and what to write", () => {
  const wrong: readonly [string, RegExp][] = [
    ["8080", /write :8080 for that port on loopback, or 0\.0\.0\.0:8080 for it on every address/],
    ["127.0.0.1:99999", /ports end at 65535/],
    [":100000", /ports end at 65535/],
    ["::1", /in brackets/],
    ["300.1.1.1:80", /not an IP address/],
    ["1.2.3:80", /not an IP address/],
    ["https://h:1/x", /remove everything before the host/],
  ];
  for (const [address, message] of wrong) assert.throws(() => parseAddress(address), message);
  assert.throws(() => parseAddress("x y", "MUON_SERVER_ADDRESS"), /^TypeError: MUON_SERVER_ADDRESS must be/);
});

test("invalid addresses are rejected", () => {
  for (
    const address of [
      "8080",
      "[gg]:1",
      "host:port",
      "a:65536",
      "::1",
      "::1:80",
      "a b:1",
      "[::1",
      "http://a:1",
      "a:1:2",
      "a:-1",
    ]
  ) {
    assert.throws(() => parseAddress(address), (error: TypeError) => {
      assert.ok(error instanceof TypeError);
      assert.ok(error.message.includes(JSON.stringify(address)), error.message);
      return true;
    });
  }
});

test("isLoopback is true only for localhost, 127.0.0.0/8 and ::1", () => {
  for (const hostname of ["127.0.0.1", "127.8.9.10", "localhost", "::1"]) {
    assert.ok(isLoopback(hostname), hostname);
  }
  for (
    const hostname of ["0.0.0.0", "::", "10.0.0.1", "127.evil.example", "localhost.example", "1127.0.0.1"]
  ) {
    assert.ok(!isLoopback(hostname), hostname);
  }
});
