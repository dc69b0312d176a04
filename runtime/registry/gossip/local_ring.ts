/**
 * The ring of one user on one host. A private directory has its key, and a file for each member, named after its port.
 *
 * @module
 */

import { type HostPort, LOOPBACK } from "../../system/host_port.ts";
import type { Logger } from "../../system/log.ts";
import type { PeerAddress } from "../../system/peers.ts";
import type { Files, System } from "../../system/platform.ts";
import { EMPTY } from "../../util/bytes.ts";
import { PrivateDirectory } from "../private_directory.ts";
import { nameIn } from "../../system/namespace.ts";
import type { SeedSource } from "./seeds.ts";

const KEY_SIZE = 32;

/** The directory. */
export class LocalRing implements SeedSource {
  /** Its path. */
  readonly path: string;
  readonly #files: Files;
  readonly #directory: PrivateDirectory;
  #key: Uint8Array;

  constructor(
    { platform: { runtimeDirectory, files, uid }, entropy }: System,
    log: Logger,
    namespace?: string,
  ) {
    const path = this.path = nameIn(namespace, `${runtimeDirectory}/muon/gossip`);
    const above = [runtimeDirectory, `${runtimeDirectory}/muon`];
    this.#files = files!;
    this.#directory = new PrivateDirectory({ registry: "gossip", path, above, files: files!, uid, log });
    this.#key = entropy.fill(new Uint8Array(KEY_SIZE));
  }

  /** Returns the key. The first process creates it. Rejects if the directory cannot be used. */
  async key(): Promise<Uint8Array> {
    await this.#directory.prepare();
    await this.#writeKey();
    const key = await this.#files.read(`${this.path}/key`);
    if (key?.length !== KEY_SIZE) throw new RangeError(`${this.path}/key is damaged: remove it`);
    return this.#key = key;
  }

  /** Writes this member's file first. Of two processes that start together, at least one then sees the other. */
  async list({ port }: PeerAddress): Promise<HostPort[]> {
    let names = await this.#files.list(this.path);
    // The files are also missing after the system has cleaned its temporary directory.
    if (!names.includes(`${port}`) || !names.includes("key")) {
      await this.#directory.prepare();
      await this.#writeKey();
      await this.#files.writeAtomic(`${this.path}/${port}`, EMPTY);
      names = await this.#files.list(this.path);
    }
    return names.filter((name) => /^\d+$/.test(name)).map((name) => ({
      hostname: LOOPBACK,
      port: Number(name),
    }));
  }

  /** Removes the file of a member. */
  remove({ port }: PeerAddress): Promise<void> {
    return this.#files.remove(`${this.path}/${port}`);
  }

  #writeKey(): Promise<void> {
    return this.#files.writeAtomic(`${this.path}/key`, this.#key, { mode: 0o600, keep: true });
  }
}
