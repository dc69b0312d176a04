/**
 * What a peer-to-peer protocol needs from the machine: UDP and TCP on one port number, DNS and a cipher.
 *
 * @module
 */

/** The address of a peer. */
export interface PeerAddress {
  /** IPv4 or IPv6 address, without brackets. */
  readonly ip: string;
  /** Port number. */
  readonly port: number;
}

/** Callbacks of a TCP connection. They must not throw, and are not called after the connection's `close` method. */
export interface PeerConnectionEvents {
  /** Called for each chunk that arrives. */
  data(chunk: Uint8Array): void;
  /**
   * Called when the connection ends. `refused` is true if the peer's machine has reported that nothing listens on the
   * port.
   */
  closed(refused: boolean): void;
}

/** A TCP connection. */
export interface PeerConnection {
  /** Sends bytes, as soon as the connection is open. */
  write(data: Uint8Array): void;
  /** Closes the connection at once. Bytes that are not sent yet may be lost. */
  close(): void;
}

/** Options of {@link Peers.bind}. With port 0, the system chooses a free port. */
export interface PeerPortOptions extends PeerAddress {
  /** Called for each datagram. It must not throw. */
  datagram(data: Uint8Array, from: PeerAddress): void;
  /** Called for each incoming connection. Returns the callbacks for that connection. */
  accept(connection: PeerConnection, from: PeerAddress): PeerConnectionEvents;
}

/** A UDP port and a TCP port with the same number. Neither the ports nor their connections keep the process alive. */
export interface PeerPort {
  /** The port number. */
  readonly port: number;
  /** Sends a datagram. A datagram that cannot be sent is silently lost, like any other lost datagram. */
  send(data: Uint8Array, to: PeerAddress): void;
  /** Opens a connection. */
  connect(to: PeerAddress, events: PeerConnectionEvents): PeerConnection;
  /** Closes both ports. Connections stay open. */
  close(): void;
}

/** Parameters of AES-GCM. */
export interface CipherParameters {
  /** The key, of 16 or 32 bytes. */
  readonly key: Uint8Array;
  /** The nonce, of 12 bytes. */
  readonly nonce: Uint8Array;
  /** Data that is authenticated, but not encrypted. */
  readonly associated: Uint8Array;
}

/** An AES-GCM cipher. Unlike `crypto.subtle`, it is synchronous, so packets keep their order and do not wait in a queue. */
export interface Cipher {
  /** Returns the ciphertext, followed by a tag of 16 bytes. */
  encrypt(data: Uint8Array, parameters: CipherParameters): Uint8Array;
  /** Returns the plaintext; `undefined` if the tag is wrong. */
  decrypt(data: Uint8Array, parameters: CipherParameters): Uint8Array | undefined;
}

/** Sockets, DNS and a cipher. */
export interface Peers {
  /** Opens a port. Rejects with the system's error, whose `code` is `EADDRINUSE` if the port is taken. */
  bind(options: PeerPortOptions): Promise<PeerPort>;
  /** Returns all IP addresses of a host name. Rejects with the system's error. */
  lookup(hostname: string): Promise<readonly string[]>;
  /** The AES-GCM cipher. */
  readonly cipher: Cipher;
}

/** Returns `ip:port`, with an IPv6 address in brackets. */
export function formatPeer({ ip, port }: PeerAddress): string {
  return ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`;
}
