/**
 * The key of an operating system user: a file that only this user's processes can read. With the key, one process
 * proves to another that both belong to the same user, without sending the key.
 *
 * @module
 */

import { messageOf, MuonError } from "../model/errors.ts";
import { fromBase64, text, toBase64, toHex, utf8 } from "../util/bytes.ts";
import { outsideOfTime } from "./clock.ts";
import type { FileInfo, FollowsLinks, System } from "./platform.ts";
import { checkFormat, formatMarkerIn } from "../model/stored_format.ts";
import { isOutOfFiles, RAISE_FILE_LIMIT } from "./system_error.ts";

/** The metadata key that carries a proof of the user's key. */
export const PROOF = "muon-proof";

/**
 * Size of the key in bytes. It equals the size of the hash, as
 * {@link https://www.rfc-editor.org/rfc/rfc2104#section-3 | RFC 2104 §3} advises.
 */
const KEY_BYTES = 32;
/** How long a proof is valid, and how far two clocks may differ, in ms. */
const PROOF_TTL = 60_000;
/** The user id of root. */
const ROOT_UID = 0;
const PROOF_FORMAT = /^(\d{1,15})\.([A-Za-z\d+/]{43}=)$/;

/**
 * Returns the subject of a proof: the text that names its receiver. The subject includes the address, because anyone
 * who can write to the registry can claim the name and id of a node, and could then forward the proofs that they
 * receive.
 *
 * @param name Name of a service, or id of a node.
 */
export function subjectOf(name: string, address: string): string {
  return `${name} ${address}`;
}

/** The key file of the user who runs this process. */
export class UserKey {
  readonly #system: Pick<System, "clock" | "entropy" | "platform">;
  readonly #purpose: string;

  /** @param purpose One word that says what the proofs are for. A proof for one purpose is not valid for another. */
  constructor(system: Pick<System, "clock" | "entropy" | "platform">, purpose = "muon") {
    this.#purpose = purpose;
    this.#system = system;
  }

  /**
   * Returns a proof for one node. The proof consists of the current time, and an HMAC-SHA256 of the node's
   * {@link subjectOf | subject} and that time. The key is created if it does not exist. Send the proof in the metadata
   * under {@link PROOF}.
   *
   * @throws {MuonError} `failed_precondition`, if the key file cannot be used.
   */
  async proofFor(node: string): Promise<string> {
    const signedAt = String(Math.round(this.#system.clock.wall()));
    return `${signedAt}.${toBase64(await this.#sign(messageOfProof(this.#purpose, node, signedAt)))}`;
  }

  /**
   * Returns a secret for the purpose, as 32 hex digits. It stays the same as long as the key does, and reveals nothing
   * about the key.
   *
   * @throws {MuonError} `failed_precondition`, if the key file cannot be used.
   */
  async secret(): Promise<string> {
    return toHex((await this.#sign(messageOfProof(this.#purpose, "", ""))).subarray(0, 16));
  }

  async #sign(message: Uint8Array<ArrayBuffer>): Promise<Uint8Array> {
    const key = await this.#readKey() ?? await this.#createKey();
    const pendingSignature = importHmacKey(key).then((key) => subtleCrypto().sign("HMAC", key, message));
    return new Uint8Array(await outsideOfTime(this.#system.clock, pendingSignature));
  }

  /**
   * Checks a proof for a node of this process.
   *
   * @returns Why the proof is invalid; `undefined` if it is valid.
   */
  async problemOf(proof: string, node: string): Promise<string | undefined> {
    const [, signedAt, mac] = PROOF_FORMAT.exec(proof) ?? [];
    if (signedAt === undefined || mac === undefined) return "the proof is malformed";
    const key = await this.#readKey();
    if (key === undefined) return "the user who runs this node has no key file";
    const message = messageOfProof(this.#purpose, node, signedAt);
    const pendingVerification = importHmacKey(key).then((key) =>
      subtleCrypto().verify("HMAC", key, bytesOf(mac), message)
    );
    const isValid = await outsideOfTime(this.#system.clock, pendingVerification);
    if (!isValid) return "the proof was made with another key, or for another node";
    const clockDifference = Math.abs(this.#system.clock.wall() - Number(signedAt));
    return clockDifference <= PROOF_TTL
      ? undefined
      : `the clocks of both machines differ by ${Math.round(clockDifference / 1_000)} s`;
  }

  get #path(): string {
    const { stateDirectory, files, runtime } = this.#system.platform;
    if (stateDirectory !== undefined && files !== undefined) return `${stateDirectory}/muon/key`;
    throw unusableKeyError(`${runtime} has no files`, "connect with a client certificate instead");
  }

  /**
   * Reads the key; returns `undefined` if there is no key file. The result is not cached, because another process may
   * create the file.
   */
  async #readKey(): Promise<Uint8Array<ArrayBuffer> | undefined> {
    const path = this.#path;
    const { files, uid } = this.#system.platform;
    try {
      const fileInfo = await files!.stat(path);
      if (fileInfo === undefined) return undefined;
      if (uid !== undefined && fileInfo.owner !== undefined && fileInfo.owner !== uid) {
        const isLinkOfRoot = fileInfo.kind === "other" && fileInfo.owner === ROOT_UID;
        checkMounted(path, isLinkOfRoot ? await (files as FollowsLinks).statTarget?.(path) : fileInfo);
      } else if (fileInfo.kind === "file" && fileInfo.mode !== undefined && (fileInfo.mode & 0o077) !== 0) {
        // Only a regular file's mode is checked, because a symbolic link has no mode of its own.
        throw unusableKeyError(`other users may read ${path}`, "remove it, and a new one is created");
      }
      const content = text((await files!.read(path))!);
      checkFormat(`the key file ${path}`, formatMarkerIn(content));
      const key = bytesOf(content);
      if (key.length >= KEY_BYTES) return key;
      throw unusableKeyError(`${path} contains no key`, "remove it, and a new one is created");
    } catch (error) {
      throw error instanceof MuonError
        ? error
        : unusableKeyError(messageOf(error), "check its permissions", error);
    }
  }

  async #createKey(): Promise<Uint8Array<ArrayBuffer>> {
    const path = this.#path;
    const { entropy, platform: { files } } = this.#system;
    try {
      await files!.makeDirectory(path.slice(0, path.lastIndexOf("/")), { mode: 0o700 });
      const key = toBase64(entropy.fill(new Uint8Array(KEY_BYTES)));
      await files!.writeAtomic(path, utf8(`${key}\n`), { mode: 0o600, keep: true });
    } catch (error) {
      throw unusableKeyError(
        messageOf(error),
        "set XDG_STATE_HOME to a directory that can be written",
        error,
      );
    }
    // Read the key back, because another process may have written a different key first.
    return (await this.#readKey())!;
  }
}

/**
 * Checks a key file that belongs to another user. The file is accepted only if root owns it and shares it with no more
 * than a group, as Kubernetes does with a mounted Secret. That is safe, because root can read any key anyway.
 */
function checkMounted(path: string, file: FileInfo | undefined): void {
  if (file?.kind !== "file" || file.owner !== ROOT_UID) {
    throw unusableKeyError(`${path} belongs to another user`, "remove it");
  }
  if (file.mode === undefined || (file.mode & 0o037) !== 0) {
    throw unusableKeyError(
      `other users may read or change ${path}`,
      "give it the mode 0440, which for a Secret is defaultMode: 0440",
    );
  }
}

/**
 * Returns `crypto.subtle`. This is a function instead of a constant, because Node loads the implementation when the
 * property is first read.
 */
function subtleCrypto(): SubtleCrypto {
  // deno-lint-ignore muon/globals -- hashes only, no random numbers
  return crypto.subtle;
}

function importHmacKey(key: Uint8Array<ArrayBuffer>): Promise<CryptoKey> {
  return subtleCrypto().importKey("raw", key, { name: "HMAC", hash: "SHA-256" }, false, ["sign", "verify"]);
}

function bytesOf(encoded: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(fromBase64(encoded));
}

function messageOfProof(purpose: string, node: string, signedAt: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(utf8(`${purpose} ${signedAt} ${node}`));
}

function unusableKeyError(reason: string, advice: string, cause?: unknown): MuonError {
  const finalAdvice = isOutOfFiles(cause) ? RAISE_FILE_LIMIT : advice;
  return new MuonError(
    "failed_precondition",
    `The user's key file cannot be used: ${reason}; ${finalAdvice}`,
    {
      id: "muon.key",
      cause,
    },
  );
}
