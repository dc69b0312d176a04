/**
 * Determines how a process logs in to NATS: with the credentials in its address, or else with the environment variables
 * that the `nats` command uses.
 *
 * @module
 */

import type { Authenticator, NodeConnectionOptions } from "@nats-io/transport-node";
import type { Address } from "../../../runtime/base/system/server_address.ts";
import {
  type Environment,
  readFileFromVariable,
  readNamedFile,
} from "../../../runtime/base/system/secret_files.ts";
import { loadRotating, rotatingCertificates } from "../../shared/rotation.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";

/** The NATS package's functions for logging in with a key. */
export interface Authenticators {
  /** Logs in with the text of a `.creds` file. */
  credsAuthenticator(creds: () => Uint8Array): Authenticator;
  /** Logs in with the seed of an NKey. */
  nkeyAuthenticator(seed: () => Uint8Array): Authenticator;
}

/** The credentials and certificates for a NATS connection. */
export interface Login {
  /** The login options of the connection. */
  readonly options: Pick<NodeConnectionOptions, "user" | "pass" | "token" | "authenticator">;
  /** The certificates that environment variables name. This object is updated in place when the files are reloaded. */
  readonly certificates: DialTlsOptions;
  /**
   * Reads the credential files again for the next connection, because credentials expire and are replaced. Never
   * rejects.
   */
  readonly reload: () => Promise<unknown>;
}

interface LoginDependencies {
  readonly library: Authenticators;
  readonly platform: Environment | undefined;
}

/** Matches the seed of a user's NKey in a `.nk` or `.creds` file. */
const SEED_PATTERN = /\bSU[A-Z2-7]{56}\b/;

/**
 * Returns the login for an address.
 *
 * @throws {StartError} If a file cannot be read, or has no key.
 */
export async function loginOf(address: Address, dependencies: LoginDependencies): Promise<Login> {
  const { platform } = dependencies;
  const hasLoginInAddress = address.user !== "" || address.options.has("creds") ||
    address.options.has("nkey");
  const fallbackVariable = (name: string) => hasLoginInAddress ? "" : platform?.env(name) ?? "";
  const certificateFiles = await rotatingCertificates(
    (part) => readFileFromVariable(`NATS_${part.toUpperCase()}`, platform),
    { platform },
  );
  const certificates = certificateFiles.current;
  const user = address.user || fallbackVariable("NATS_USER");
  const password = address.password || fallbackVariable("NATS_PASSWORD");
  const token = user || fallbackVariable("NATS_TOKEN");
  const options = user !== "" && password !== "" ? { user, pass: password } : token !== "" ? { token } : {};
  for (const kind of ["creds", "nkey"] as const) {
    const name = `NATS_${kind.toUpperCase()}`;
    const path = address.options.get(kind) ?? fallbackVariable(name);
    if (path === "") continue;
    const key = await loadKeyFile(
      { kind, path, setting: hasLoginInAddress ? `?${kind}=` : name },
      dependencies,
    );
    const reloadFiles = () => Promise.all([key.reload(), certificateFiles.reload()]);
    return { options: { ...options, authenticator: key.authenticator }, certificates, reload: reloadFiles };
  }
  return { options, certificates, reload: certificateFiles.reload };
}

async function loadKeyFile(
  { kind, path, setting }: {
    readonly kind: "creds" | "nkey";
    readonly path: string;
    readonly setting: string;
  },
  { library, platform }: LoginDependencies,
): Promise<{ readonly authenticator: Authenticator; readonly reload: Login["reload"] }> {
  const authenticatorOf = kind === "creds" ? library.credsAuthenticator : library.nkeyAuthenticator;
  const readKeyFile = async (): Promise<Uint8Array> => {
    const content = await readNamedFile(path, { setting, platform });
    const bytes = utf8(kind === "creds" ? content : SEED_PATTERN.exec(content)?.[0] ?? "none");
    try {
      authenticatorOf(() => bytes)("nonce");
    } catch {
      throw new StartError(
        `The file that ${setting} names has no ${kind === "creds" ? "credentials" : "seed"} of a NATS user`,
      );
    }
    return bytes;
  };
  const key = await loadRotating(readKeyFile);
  return { authenticator: authenticatorOf(() => key.current), reload: key.reload };
}
