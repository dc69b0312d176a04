/**
 * Certificates that are replaced during a test: the files of a client, and a server that demands them.
 *
 * @module
 */

import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer } from "node:tls";
import { NEXT_CA, NEXT_CERT, NEXT_KEY } from "../fixtures/next_tls.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";

/** An authority, a certificate and its key. */
export type Pems = Readonly<Record<"ca" | "cert" | "key", string>>;

/** What a client has at first. */
export const CLIENT: Pems = { ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY };
/** What a server has at first. */
export const SERVER: Pems = { ca: CA_CERT, cert: SERVER_CERT, key: SERVER_KEY };
/** What both have after the rotation. Neither side then accepts the first certificates. */
export const NEXT: Pems = { ca: NEXT_CA, cert: NEXT_CERT, key: NEXT_KEY };

/** Files in a temporary folder. */
export interface Files extends Disposable {
  /** Returns the path of a file. */
  path(name: string): string;
  /** Writes files. `undefined` deletes a file. */
  write(texts: Readonly<Record<string, string | undefined>>): void;
}

/** Creates a folder with files, by their names. */
export function filesWith(texts: Readonly<Record<string, string>>): Files {
  const folder = mkdtempSync(join(tmpdir(), "muon-rotation-"));
  const files: Files = {
    path: (name) => join(folder, name),
    write(texts) {
      for (const [name, text] of Object.entries(texts)) {
        if (text === undefined) rmSync(files.path(name));
        else writeFileSync(files.path(name), text);
      }
    },
    [Symbol.dispose]: () => rmSync(folder, { recursive: true }),
  };
  files.write(texts);
  return files;
}

/** A proxy that ends TLS. */
export interface TlsFront extends Disposable {
  /** Its port on 127.0.0.1. */
  readonly port: number;
  /** Closes all connections, and goes on with these certificates. */
  restart(pems: Pems): Promise<void>;
}

/** Starts a proxy with the certificates {@link SERVER}, in front of a port on 127.0.0.1. */
export async function tlsFront(target: number, { demandsCertificate = true } = {}): Promise<TlsFront> {
  const sockets = new Set<Socket>();
  const listen = async (pems: Pems, port: number) => {
    const server = createServer({ ...pems, requestCert: demandsCertificate }, (client) => {
      const inner = connect(target, "127.0.0.1");
      for (const socket of [client, inner]) sockets.add(socket.on("error", () => {}));
      client.pipe(inner).pipe(client);
    });
    await once(server.listen(port, "127.0.0.1"), "listening");
    return server;
  };
  let server = await listen(SERVER, 0);
  const { port } = server.address() as AddressInfo;
  const stop = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return {
    port,
    async restart(pems) {
      stop();
      await once(server, "close");
      server = await listen(pems, port);
    },
    [Symbol.dispose]: stop,
  };
}
