/**
 * Datagrams over `node:dgram`, the same on Node, Deno and Bun.
 *
 * @module
 */

import process from "node:process";
import { networkInterfaces } from "node:os";
import type { DatagramOptions, DatagramSocket } from "../../runtime/base/system/platform.ts";
import { type Interface, locate } from "./local_link.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { createSocket } = process.getBuiltinModule("node:dgram");

/** How long the list of network interfaces is cached, in ms. */
const INTERFACES_FOR = 5_000;

/** Opens a datagram socket over IPv4. */
export async function bindDatagrams(options: DatagramOptions): Promise<DatagramSocket> {
  const { port, group, through, receive } = options;
  // Programs in the same group share the port.
  const socket = createSocket({ type: "udp4", reuseAddr: group !== undefined });
  // Call this before `bind`: on Deno it has no effect on a socket that already waits.
  socket.unref();
  await new Promise<void>((resolve, reject) => {
    socket.once("error", reject);
    // Exclusive: workers of a cluster would otherwise share one socket, and each receive only some datagrams.
    socket.bind({ port, address: "0.0.0.0", exclusive: true }, () => {
      socket.off("error", reject);
      resolve();
    });
  });
  // `send` reports errors of single datagrams. Without a listener they would end the process.
  socket.on("error", () => {});
  try {
    socket.setMulticastTTL(255);
    socket.setMulticastLoopback(true);
    if (through !== undefined) socket.setMulticastInterface(through);
    if (group !== undefined) join(group, (each) => socket.addMembership(group, each));
  } catch (error) {
    socket.close();
    throw error;
  }
  // A network may come up later: Wi-Fi, a VPN, a cable.
  const joining = group === undefined ? undefined : setInterval(() => {
    try {
      join(group, (each) => socket.addMembership(group, each));
    } catch {
      // There is no network at the moment.
    }
  }, INTERFACES_FOR);
  joining?.unref();
  socket.on("message", (data, { address, port }) => {
    const place = locate(address, interfaces());
    if (place === "elsewhere") return;
    receive(new Uint8Array(data.buffer, data.byteOffset, data.length), {
      address,
      port,
      here: place === "here",
    });
  });
  let closed: Promise<void> | undefined;
  return {
    port: socket.address().port,
    send: (data, to) =>
      closed !== undefined
        ? Promise.reject(new Error(`The datagram socket is closed: nothing can be sent to ${to.address}`))
        : new Promise((resolve, reject) => {
          socket.send(data, to.port, to.address, (error) => error ? reject(error) : resolve());
        }),
    [Symbol.asyncDispose]: () => {
      clearInterval(joining);
      return closed ??= new Promise((resolve) => socket.close(() => resolve()));
    },
  };
}

/** Joins a group on every interface. Interfaces without multicast are skipped, unless none has it. */
function join(group: string, joinOn: (address: string) => void): void {
  let failure: unknown;
  let joined = 0;
  for (const { address } of interfaces()) {
    try {
      joinOn(address);
      joined++;
    } catch (error) {
      // An interface with two addresses: at the second one, the system reports that it is already a member.
      if ((error as { code?: string }).code === "EADDRINUSE") joined++;
      else failure = error;
    }
  }
  if (joined === 0) throw failure ?? new Error(`No interface with an IPv4 address to join ${group} on`);
}

let known: readonly Interface[] = [];
let knownAt = -Infinity;

function interfaces(): readonly Interface[] {
  const now = performance.now();
  if (now - knownAt > INTERFACES_FOR) {
    known = Object.values(networkInterfaces()).flatMap((each) =>
      (each ?? []).filter(({ family }) => family === "IPv4").map(({ address, netmask }) => ({
        address,
        netmask,
      }))
    );
    knownAt = now;
  }
  return known;
}
