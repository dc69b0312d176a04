/**
 * UDP, TCP, DNS and AES-GCM through `node:*` modules, which Node, Deno and Bun have.
 *
 * @module
 */

import type { CipherGCMTypes } from "node:crypto";
import type { AddressInfo, Socket } from "node:net";
import process from "node:process";
import { isLoopback } from "../../runtime/base/system/host_port.ts";
import type {
  PeerConnection,
  PeerConnectionEvents,
  PeerPort,
  PeerPortOptions,
  Peers,
} from "../../runtime/base/system/peers.ts";
import { concat, plainBytes } from "../../runtime/base/util/bytes.ts";

// Not static imports: in a bundled program, those would load the modules at startup, needed or not.
const { createCipheriv, createDecipheriv } = process.getBuiltinModule("node:crypto");
const { createSocket } = process.getBuiltinModule("node:dgram");
const { lookup } = process.getBuiltinModule("node:dns/promises");
const { once } = process.getBuiltinModule("node:events");
const { connect, createServer } = process.getBuiltinModule("node:net");

const AUTH_TAG_BYTES = 16;
/** How many times to try to find a free TCP port whose number is also free for UDP. */
const MAX_BIND_ATTEMPTS = 10;

/** The sockets and the cipher of this machine. */
export const machinePeers: Peers = {
  async bind(options) {
    for (let attempt = 1;; attempt++) {
      try {
        return await bind(options);
      } catch (error) {
        if (options.port !== 0 || attempt === MAX_BIND_ATTEMPTS) throw error;
      }
    }
  },
  lookup: async (hostname) => (await lookup(hostname, { all: true })).map(({ address }) => address),
  cipher: {
    encrypt(data, { key, nonce, associated }) {
      const cipher = createCipheriv(algorithmOf(key), key, nonce).setAAD(associated);
      return concat([cipher.update(data), cipher.final(), cipher.getAuthTag()]);
    },
    decrypt(data, { key, nonce, associated }) {
      if (data.length < AUTH_TAG_BYTES) return undefined;
      const cipher = createDecipheriv(algorithmOf(key), key, nonce).setAAD(associated);
      cipher.setAuthTag(data.subarray(-AUTH_TAG_BYTES));
      const plaintext = cipher.update(data.subarray(0, -AUTH_TAG_BYTES));
      try {
        return concat([plaintext, cipher.final()]);
      } catch {
        return undefined;
      }
    },
  },
};

function algorithmOf(key: Uint8Array): CipherGCMTypes {
  return `aes-${key.length * 8}-gcm` as CipherGCMTypes;
}

async function bind(options: PeerPortOptions): Promise<PeerPort> {
  const { ip } = options;
  const server = createServer((socket) => {
    const remoteAddress = { ip: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 };
    toPeerConnection(socket, (connection) => options.accept(connection, remoteAddress));
  });
  await once(server.listen({ host: ip, port: options.port, exclusive: true }), "listening");
  const { port } = server.address() as AddressInfo;
  const udpSocket = createSocket(ip.includes(":") ? "udp6" : "udp4");
  const close = () => {
    server.close();
    udpSocket.close();
  };
  try {
    await new Promise<void>((resolve, reject) =>
      udpSocket.on("error", reject).bind({ address: ip, port, exclusive: true }, resolve)
    );
  } catch (error) {
    close();
    throw error;
  }
  // Ignore accept errors: to the peer they look like packet loss, and it tries again.
  server.on("error", () => {}).unref();
  udpSocket.on(
    "message",
    (data, remoteAddress) =>
      options.datagram(plainBytes(data), { ip: remoteAddress.address, port: remoteAddress.port }),
  )
    .unref();
  return {
    port,
    send(data, to) {
      try {
        udpSocket.send(data, to.port, to.ip, () => {});
      } catch {
        // Drop the datagram: its target address is invalid, such as port 0 from a forged packet.
      }
    },
    connect(to, events) {
      // On Bun, trust ECONNREFUSED only for a loopback address, because Bun also reports that error if the network is
      // down.
      const isRefusalReliable = process.versions.bun === undefined || isLoopback(to.ip);
      return toPeerConnection(connect({ host: to.ip, port: to.port }), () => ({
        data: (chunk) => events.data(chunk),
        closed: (refused) => events.closed(refused && isRefusalReliable),
      }));
    },
    close,
  };
}

function toPeerConnection(
  socket: Socket,
  eventsOf: (connection: PeerConnection) => PeerConnectionEvents,
): PeerConnection {
  let isOpen = true;
  const connection: PeerConnection = {
    write: (data) => void socket.write(data),
    close() {
      isOpen = false;
      socket.destroy();
    },
  };
  const events = eventsOf(connection);
  const onClosed = (refused: boolean) => {
    if (!isOpen) return;
    connection.close();
    events.closed(refused);
  };
  socket.on("data", (chunk: Uint8Array) => isOpen && events.data(plainBytes(chunk)));
  socket.on("error", ({ code }: NodeJS.ErrnoException) => onClosed(code === "ECONNREFUSED"));
  socket.on("close", () => onClosed(false));
  socket.unref();
  return connection;
}
