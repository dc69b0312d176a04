// test: every runtime
import assert from "node:assert/strict";
import { networkInterfaces } from "node:os";
import { test } from "node:test";
import { chooseAddress, type InterfaceAddress, interfaceAddresses } from "./own_address.ts";

const on = (name: string, address: string): InterfaceAddress => ({
  name,
  address,
  family: address.includes(":") ? "IPv6" : "IPv4",
  internal: name === "lo",
});
const lo = [on("lo", "127.0.0.1"), on("lo", "::1")];

test("the address for other machines is the first private one, else the first public one", () => {
  const cases: readonly (readonly [string | undefined, readonly InterfaceAddress[], string?])[] = [
    ["10.0.0.5", [...lo, on("eth0", "fe80::1"), on("eth0", "203.0.113.7"), on("eth1", "10.0.0.5")]],
    ["203.0.113.7", [...lo, on("eth0", "203.0.113.7"), on("eth1", "198.51.100.1")]],
    // What a host has for its own containers, no other machine reaches.
    ["203.0.113.7", [...lo, on("docker0", "172.17.0.1"), on("eth0", "203.0.113.7")]],
    ["172.17.0.2", [...lo, on("eth0", "172.17.0.2")]],
    ["192.168.1.7", [...lo, on("tun0", "10.8.0.2"), on("wlan0", "192.168.1.7")], "wlan0"],
    ["100.64.0.3", [...lo, on("eth0", "169.254.7.7"), on("eth1", "100.64.0.3")]],
    ["169.254.7.7", [...lo, on("eth0", "169.254.7.7")]],
    [undefined, lo],
    [undefined, [...lo, on("eth0", "fd00::5")]],
  ];
  for (const [expected, addresses, defaultRoute] of cases) {
    assert.equal(chooseAddress(addresses, { listensOn: "0.0.0.0", defaultRoute }), expected);
  }
});

test("a port that takes IPv6 too is reached by IPv4 where the machine has it, else by IPv6", () => {
  const v6 = [on("eth0", "fe80::1"), on("eth0", "2001:db8::5"), on("eth0", "fd00::5")];
  assert.equal(chooseAddress([...lo, ...v6], { listensOn: "::" }), "fd00::5");
  assert.equal(chooseAddress([...lo, ...v6.slice(0, 2)], { listensOn: "::" }), "2001:db8::5");
  assert.equal(chooseAddress([...lo, ...v6, on("eth0", "10.0.0.5")], { listensOn: "::" }), "10.0.0.5");
  assert.equal(chooseAddress([...lo, on("eth0", "fe80::1")], { listensOn: "::" }), undefined);
});

test("the addresses of the interfaces are all but those of loopback", () => {
  const addresses = interfaceAddresses();
  for (const { address, internal } of Object.values(networkInterfaces()).flat()) {
    assert.equal(addresses.includes(address), !internal, address);
  }
});
