/**
 * Addresses of MySQL and MariaDB. The options for TLS are those of the `mysql` client.
 *
 * @module
 */

import { parseAddress, TEXT } from "../../../runtime/engine_support/address.ts";
import { type Environment, readNamedFile } from "../../../runtime/engine_support/files.ts";
import { rotatingCertificates, withCertificates } from "../../../runtime/engine_support/rotation.ts";
import type { DialTlsOptions } from "../../../runtime/system/platform.ts";

const USAGE = "mysql://user:password@host:port/database";
/** The path of a Unix socket in the place of the host, as MySQL Shell takes it. */
const SOCKET_AS_HOST = /^((?:\w+:\/\/)?[^/?#]*@)(%2f[^/?#@]*)(\/[^?#]*)(?:\?(.*))?$/is;

/** A server, and how to log in there. */
export interface MysqlAddress {
  /** `host:port` or the path of a socket, for errors. */
  readonly text: string;
  /** Options of the package, with those for TLS unless it is turned off. */
  readonly client: Readonly<Record<string, unknown>>;
  /** Reads the files again. That renews the certificates in `client.ssl`, in place. Never rejects. */
  readonly reload: () => Promise<unknown>;
  /** Whether a server without TLS will do. */
  readonly allowsPlain: boolean;
  /** Maximum number of connections for reads, and for writes. */
  readonly max: number;
}

/**
 * Reads an address, and the files that it names.
 *
 * @param from `tls`: the certificates of the process, for the modes that verify.
 * @throws {TypeError} If it is invalid.
 */
export async function readMysqlAddress(
  address: string,
  { platform, tls }: { readonly platform: Environment; readonly tls?: DialTlsOptions | undefined },
): Promise<MysqlAddress> {
  const url = address.replace(SOCKET_AS_HOST, "$1localhost$3?socket=$2&$4");
  const { servers: [server, other], user, password, path, options, text: host } = parseAddress(url, {
    engine: "MySQL",
    usage: USAGE,
    port: 3306,
    schemes: { mysql: { secure: false }, mariadb: { secure: false } },
    path: /^[^/]+$/,
    options: {
      "ssl-mode": /^(disabled|preferred|required|verify_ca|verify_identity)$/i,
      "ssl-ca": TEXT,
      "ssl-cert": TEXT,
      "ssl-key": TEXT,
      "get-server-public-key": /^true$/,
      socket: TEXT,
      socketPath: TEXT,
      max: /^[1-9]\d{0,2}$/,
    },
  });
  const invalid = (why: string) => new TypeError(`Address of MySQL must be ${USAGE}: ${why}`);
  if (options.has("socket") && options.has("socketPath")) throw invalid("name one socket");
  const socketPath = options.get("socket") ?? options.get("socketPath");
  const text = socketPath ?? host;
  if (other !== undefined) throw invalid("name one server, or a proxy that leads to the primary");
  if (user === "" || path === "") {
    throw invalid(`that of ${text} has no ${user === "" ? "user" : "database"}`);
  }
  const mode = options.get("ssl-mode")?.toLowerCase() ?? (options.has("ssl-ca") ? "verify_ca" : "preferred");
  const verifies = mode.startsWith("verify");
  if (options.has("ssl-ca") && !verifies) {
    throw invalid("ssl-ca needs the ssl-mode VERIFY_CA or VERIFY_IDENTITY");
  }
  // For an IP address, the package would accept any certificate for "localhost".
  if (mode === "verify_identity" && /^[\d.]+$|:/.test(server!.host)) {
    throw invalid("VERIFY_IDENTITY needs the name of the host, not an IP address");
  }
  // The mysql client encrypts a socket only on demand, too.
  const isPlain = mode === "disabled" || mode === "preferred" && socketPath !== undefined;
  const { current: certificates, reload } = await rotatingCertificates(async (part) => {
    const named = isPlain ? undefined : options.get(`ssl-${part}`);
    return named && await readNamedFile(named, { setting: `ssl-${part}`, platform });
  }, { platform, fallback: verifies ? tls : undefined });
  const checks = { rejectUnauthorized: verifies, verifyIdentity: mode === "verify_identity" };
  const ssl = isPlain ? undefined : withCertificates(checks, (part) => certificates[part]);
  return {
    text,
    client: {
      ...{ host: server!.host, port: server!.port, socketPath, user, password, database: path, ssl },
      ...(options.has("get-server-public-key") && { allowPublicKeyRetrieval: true }),
    },
    reload,
    allowsPlain: mode === "preferred",
    max: Number(options.get("max") ?? 4),
  };
}
