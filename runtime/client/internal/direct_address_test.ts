import assert from "node:assert/strict";
import { test } from "node:test";
import { pickOfAddress, transportOfAddress } from "./direct_address.ts";

test("an address is host and port, or a URL whose scheme says transport, port and TLS", () => {
  for (
    const [given, address, transport, secure] of [
      ["10.0.0.5:80", "10.0.0.5:80", undefined, undefined],
      ["https://greeter.example.com", "greeter.example.com:443", "http", "true"],
      ["HTTPS://greeter.example.com/", "greeter.example.com:443", "http", "true"],
      ["wss://10.0.0.5:8443", "10.0.0.5:8443", "ws", "true"],
      ["wss://[::1]/", "[::1]:443", "ws", "true"],
      ["http://localhost", "localhost:80", "http", undefined],
      ["ws://localhost:8080/", "localhost:8080", "ws", undefined],
      ["mucp://10.0.0.5:80", "10.0.0.5:80", "mucp", undefined],
    ] as const
  ) {
    const { node } = pickOfAddress(given).candidate;
    assert.deepEqual([node.address, node.metadata.secure], [address, secure], given);
    assert.equal(transportOfAddress(given), transport, given);
  }
});

test("an address with a path, or a user, is refused", () => {
  assert.throws(() => pickOfAddress("https://greeter.example.com/api"), /leave out the path/);
  for (const given of ["https://me:secret@greeter.example", "greeter.example", "https://", "https://a:b:c"]) {
    assert.throws(() => pickOfAddress(given), /^(?!.*secret).*Address must be host:port, or a URL/, given);
  }
});
