/**
 * Parses the addresses of MySQL and MariaDB. The TLS options are the same as those of the `mysql` command-line client.
 *
 * @module
 */

import { parseAddress, TEXT_VALUE } from "../../../runtime/base/system/server_address.ts";
import { type Environment, readNamedFile } from "../../../runtime/base/system/secret_files.ts";
import { rotatingCertificates, withCertificates } from "../../shared/rotation.ts";
import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";

const ADDRESS_USAGE = "mysql://user:password@host:port/database";
/** Matches an address that has the path of a Unix socket instead of a host, which MySQL Shell also accepts. */
const SOCKET_AS_HOST = /^((?:\w+:\/\/)?[^/?#]*@)(%2f[^/?#@]*)(\/[^?#]*)(?:\?(.*))?$/is;

/** A parsed address: the server, and the settings for connecting to it. */
export interface MysqlAddress {
  /** `host:port` or the path of a socket, for error messages. */
  readonly text: string;
  /** The connection options for the driver package, including the TLS options unless TLS is turned off. */
  readonly client: Readonly<Record<string, unknown>>;
  /** Reads the certificate files again, and updates the certificates in `client.ssl` in place. Never rejects. */
  readonly reload: () => Promise<unknown>;
  /** Whether it is acceptable to connect without TLS to a server that does not offer it. */
  readonly allowsPlain: boolean;
  /** The maximum number of connections. The limit applies separately to reads and to writes. */
  readonly max: number;
}

/**
 * Parses an address, and reads the certificate files that it names.
 *
 * @param from `tls` has the certificates of the process, which are the default in the SSL modes that verify the server.
 * @throws {TypeError} If the address is invalid.
 */
export async function readMysqlAddress(
  address: string,
  { platform, tls }: { readonly platform: Environment; readonly tls?: DialTlsOptions | undefined },
): Promise<MysqlAddress> {
  const url = address.replace(SOCKET_AS_HOST, "$1localhost$3?socket=$2&$4");
  const { servers: [server, secondServer], user, password, path, options, text: host } = parseAddress(url, {
    engine: "MySQL",
    usage: ADDRESS_USAGE,
    port: 3306,
    schemes: { mysql: { secure: false }, mariadb: { secure: false } },
    path: /^[^/]+$/,
    options: {
      "ssl-mode": /^(disabled|preferred|required|verify_ca|verify_identity)$/i,
      "ssl-ca": TEXT_VALUE,
      "ssl-cert": TEXT_VALUE,
      "ssl-key": TEXT_VALUE,
      "get-server-public-key": /^true$/,
      socket: TEXT_VALUE,
      socketPath: TEXT_VALUE,
      max: /^[1-9]\d{0,2}$/,
    },
  });
  const invalidAddressError = (reason: string) =>
    new TypeError(`Address of MySQL must be ${ADDRESS_USAGE}: ${reason}`);
  if (options.has("socket") && options.has("socketPath")) throw invalidAddressError("name one socket");
  const socketPath = options.get("socket") ?? options.get("socketPath");
  const socketPathOrHost = socketPath ?? host;
  if (secondServer !== undefined) {
    throw invalidAddressError("name one server, or a proxy that leads to the primary");
  }
  if (user === "" || path === "") {
    throw invalidAddressError(`that of ${socketPathOrHost} has no ${user === "" ? "user" : "database"}`);
  }
  const sslMode = options.get("ssl-mode")?.toLowerCase() ??
    (options.has("ssl-ca") ? "verify_ca" : "preferred");
  const shouldVerify = sslMode.startsWith("verify");
  if (options.has("ssl-ca") && !shouldVerify) {
    throw invalidAddressError("ssl-ca needs the ssl-mode VERIFY_CA or VERIFY_IDENTITY");
  }
  // Refuse an IP address, because the driver would then accept any certificate that is valid for "localhost".
  if (sslMode === "verify_identity" && /^[\d.]+$|:/.test(server!.host)) {
    throw invalidAddressError("VERIFY_IDENTITY needs the name of the host, not an IP address");
  }
  // Over a Unix socket, use TLS only if the address demands it, as the `mysql` client does.
  const isPlain = sslMode === "disabled" || sslMode === "preferred" && socketPath !== undefined;
  const { current: certificates, reload } = await rotatingCertificates(async (part) => {
    const file = isPlain ? undefined : options.get(`ssl-${part}`);
    return file && await readNamedFile(file, { setting: `ssl-${part}`, platform });
  }, { platform, fallback: shouldVerify ? tls : undefined });
  const tlsVerificationOptions = {
    rejectUnauthorized: shouldVerify,
    verifyIdentity: sslMode === "verify_identity",
  };
  const sslOptions = isPlain
    ? undefined
    : withCertificates(tlsVerificationOptions, (part) => certificates[part]);
  return {
    text: socketPathOrHost,
    client: {
      ...{
        host: server!.host,
        port: server!.port,
        socketPath,
        user,
        password,
        database: path,
        ssl: sslOptions,
      },
      ...(options.has("get-server-public-key") && { allowPublicKeyRetrieval: true }),
    },
    reload,
    allowsPlain: sslMode === "preferred",
    max: Number(options.get("max") ?? 4),
  };
}
