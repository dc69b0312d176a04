/**
 * The gossip ring of one user's processes on one host. A private directory holds the ring's key, and one file for each
 * member, named after the member's port.
 *
 * @module
 */

import { type HostPort, LOOPBACK } from "../../base/system/host_port.ts";
import type { Logger } from "../../base/log/log.ts";
import type { PeerAddress } from "../../base/system/peers.ts";
import type { Files, System } from "../../base/system/platform.ts";
import { EMPTY } from "../../base/util/bytes.ts";
import { PrivateDirectory } from "../internal/private_directory.ts";
import { nameIn } from "../../base/system/namespace.ts";
import type { SeedSource } from "./seeds.ts";

const KEY_SIZE = 32;

/** The private directory through which the processes of one user on one host find each other and share a key. */
export class LocalRing implements SeedSource {
  /** Path of the directory. */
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
    const parentDirectories = [runtimeDirectory, `${runtimeDirectory}/muon`];
    this.#files = files!;
    this.#directory = new PrivateDirectory({
      registry: "gossip",
      path,
      above: parentDirectories,
      files: files!,
      uid,
      log,
    });
    this.#key = entropy.fill(new Uint8Array(KEY_SIZE));
  }

  /** Returns the ring's key, which the first process creates. Rejects if the directory cannot be used. */
  async key(): Promise<Uint8Array> {
    await this.#directory.prepare();
    await this.#writeKey();
    const key = await this.#files.read(`${this.path}/key`);
    if (key?.length !== KEY_SIZE) throw new RangeError(`${this.path}/key is damaged: remove it`);
    return this.#key = key;
  }

  /**
   * Lists the members of the local ring. This member's own file is written first, so that of two processes that start
   * together, at least one sees the other.
   */
  async list({ port }: PeerAddress): Promise<HostPort[]> {
    let names = await this.#files.list(this.path);
    // Write the files whenever they are missing, which also happens after the system has cleaned its temporary
    // directory.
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
