/**
 * How a process logs in at NATS: as its address says, else as the variables of the `nats` command do.
 *
 * @module
 */

import type { Authenticator, NodeConnectionOptions } from "@nats-io/transport-node";
import type { Address } from "../../../runtime/engine_support/address.ts";
import { type Environment, fileOfVariable, readNamedFile } from "../../../runtime/engine_support/files.ts";
import { rotating, rotatingCertificates } from "../../../runtime/engine_support/rotation.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { StartError } from "../../../runtime/system/start_error.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";

/** What the package has for keys. */
export interface Authenticators {
  /** Logs in with the text of a `.creds` file. */
  credsAuthenticator(creds: () => Uint8Array): Authenticator;
  /** Logs in with the seed of an NKey. */
  nkeyAuthenticator(seed: () => Uint8Array): Authenticator;
}

/** A login. */
export interface Login {
  /** Options of the connection. */
  readonly options: Pick<NodeConnectionOptions, "user" | "pass" | "token" | "authenticator">;
  /** The certificates that variables name. They are renewed in place. */
  readonly certificates: DialTlsOptions;
  /** Reads the files again, for the next connection: credentials expire, and are replaced. Never rejects. */
  readonly reload: () => Promise<unknown>;
}

interface Sources {
  readonly library: Authenticators;
  readonly platform: Environment | undefined;
}

/** The seed of a user's key, in a `.nk` or a `.creds` file. */
const SEED = /\bSU[A-Z2-7]{56}\b/;

/**
 * Returns the login for an address.
 *
 * @throws {StartError} If a file cannot be read, or has no key.
 */
export async function loginOf(address: Address, sources: Sources): Promise<Login> {
  const { platform } = sources;
  const isOwn = address.user !== "" || address.options.has("creds") || address.options.has("nkey");
  const variable = (name: string) => isOwn ? "" : platform?.env(name) ?? "";
  const files = await rotatingCertificates(
    (part) => fileOfVariable(`NATS_${part.toUpperCase()}`, platform),
    { platform },
  );
  const certificates = files.current;
  const user = address.user || variable("NATS_USER");
  const pass = address.password || variable("NATS_PASSWORD");
  const token = user || variable("NATS_TOKEN");
  const options = user !== "" && pass !== "" ? { user, pass } : token !== "" ? { token } : {};
  for (const kind of ["creds", "nkey"] as const) {
    const name = `NATS_${kind.toUpperCase()}`;
    const path = address.options.get(kind) ?? variable(name);
    if (path === "") continue;
    const key = await keyOf({ kind, path, setting: isOwn ? `?${kind}=` : name }, sources);
    const reload = () => Promise.all([key.reload(), files.reload()]);
    return { options: { ...options, authenticator: key.authenticator }, certificates, reload };
  }
  return { options, certificates, reload: files.reload };
}

async function keyOf(
  { kind, path, setting }: {
    readonly kind: "creds" | "nkey";
    readonly path: string;
    readonly setting: string;
  },
  { library, platform }: Sources,
): Promise<{ readonly authenticator: Authenticator; readonly reload: Login["reload"] }> {
  const authenticatorOf = kind === "creds" ? library.credsAuthenticator : library.nkeyAuthenticator;
  const read = async (): Promise<Uint8Array> => {
    const content = await readNamedFile(path, { setting, platform });
    const bytes = utf8(kind === "creds" ? content : SEED.exec(content)?.[0] ?? "none");
    try {
      authenticatorOf(() => bytes)("nonce");
    } catch {
      throw new StartError(
        `The file that ${setting} names has no ${kind === "creds" ? "credentials" : "seed"} of a NATS user`,
      );
    }
    return bytes;
  };
  const key = await rotating(read);
  return { authenticator: authenticatorOf(() => key.current), reload: key.reload };
}
