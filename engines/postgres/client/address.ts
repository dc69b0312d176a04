/**
 * Parses the address of PostgreSQL as libpq does, including libpq's environment variables and files. Source:
 * {@link https://www.postgresql.org/docs/current/libpq-connect.html}.
 *
 * @module
 */

import type { DialTlsOptions } from "../../../runtime/base/system/platform.ts";
import { fileText } from "../../../runtime/base/util/text_file.ts";
import {
  type AddressFormat,
  hostAndPort,
  parseAddress,
} from "../../../runtime/base/system/server_address.ts";
import { type Environment, readNamedFile } from "../../../runtime/base/system/secret_files.ts";
import { loadRotating, rotatingCertificates, withCertificates } from "../../shared/rotation.ts";
import { isDenied, withCure } from "../../../runtime/base/system/system_error.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import type { Postgres } from "./connection.ts";

/** One server of an address. */
export interface PostgresServer {
  /** `host:port`, for logs and errors. */
  readonly text: string;
  /**
   * The sets of options for the package `postgres` with which to try to connect, in order. The second set is used if
   * the server refuses the first.
   */
  readonly attempts: readonly Readonly<Record<string, unknown>>[];
  /**
   * Reads the password file and the certificate files again, and updates `pass` and `ssl` of each attempt in place.
   * Never rejects.
   */
  readonly reload: () => Promise<unknown>;
  /** Set once the server has refused a login with the search path of a namespace, as PgBouncer does. */
  refusesSearchPath?: true;
}

/** A parsed address of PostgreSQL. */
export interface PostgresAddress {
  /** The servers, of which there is at least one. */
  readonly servers: readonly PostgresServer[];
  /** The name of the database, or `undefined` to let the package `postgres` choose. */
  readonly database: string | undefined;
  /** The kind of server to use. `any` means a primary, unless the address has only one server. */
  readonly target: "any" | "primary" | "standby";
  /** Whether the address declares that a connection pooler, such as PgBouncer, is in front of the server. */
  readonly pooled: boolean;
  /** The schema of the namespace, unless the address sets a search path of its own. */
  readonly schema?: string | undefined;
  /** Where the tables are without a namespace. All sessions of the address share this. */
  readonly placement: TablesPlacement;
  /** The values of `synchronous_commit` that can lose confirmed writes. muon's own writes use `on` instead. */
  readonly unsafeCommitModes: readonly string[];
  /** Maximum number of connections for reads. */
  readonly max: number;
  /** Whether the address sets `max` explicitly. */
  readonly hasMax: boolean;
  /** How long it may take to connect, in ms. */
  readonly timeout: number;
}

const ADDRESS_FORMAT: AddressFormat = {
  engine: "PostgreSQL",
  usage: "postgres://user:password@host:port/database, with special characters percent-encoded",
  port: 5432,
  schemes: {},
  path: /./s,
  options: "any",
};

const ANY_VALUE = /^/;
const NUMBER_PATTERN = /^\d{1,9}$/;
const TLS_VERSION = /^TLSv1(\.[123])?$/;
/** A pattern that matches nothing, for parameters that demand a feature that the package `postgres` lacks. */
const UNSUPPORTED_PATTERN = /(?!)/;

/**
 * The known connection parameters, each with a pattern for its valid values and its environment variable. Any other
 * parameter is sent to the server as a setting.
 */
const KNOWN_PARAMETERS: Readonly<Record<string, readonly [values: RegExp, variable?: string]>> = {
  host: [ANY_VALUE, "PGHOST"],
  hostaddr: [ANY_VALUE, "PGHOSTADDR"],
  port: [/^\d{0,5}(,\d{0,5})*$/, "PGPORT"],
  dbname: [ANY_VALUE, "PGDATABASE"],
  user: [ANY_VALUE, "PGUSER"],
  password: [ANY_VALUE, "PGPASSWORD"],
  passfile: [ANY_VALUE, "PGPASSFILE"],
  options: [ANY_VALUE, "PGOPTIONS"],
  application_name: [ANY_VALUE, "PGAPPNAME"],
  fallback_application_name: [ANY_VALUE],
  client_encoding: [/^(utf-?8|unicode|auto)$/i],
  connect_timeout: [NUMBER_PATTERN, "PGCONNECT_TIMEOUT"],
  target_session_attrs: [
    /^(any|read-write|read-only|primary|standby|prefer-standby)$/,
    "PGTARGETSESSIONATTRS",
  ],
  sslmode: [/^(disable|allow|prefer|require|verify-ca|verify-full)$/, "PGSSLMODE"],
  requiressl: [/^[01]$/, "PGREQUIRESSL"],
  sslrootcert: [ANY_VALUE, "PGSSLROOTCERT"],
  sslcert: [ANY_VALUE, "PGSSLCERT"],
  sslkey: [ANY_VALUE, "PGSSLKEY"],
  sslpassword: [ANY_VALUE],
  sslnegotiation: [/^(postgres|direct)$/, "PGSSLNEGOTIATION"],
  ssl_min_protocol_version: [TLS_VERSION, "PGSSLMINPROTOCOLVERSION"],
  ssl_max_protocol_version: [TLS_VERSION, "PGSSLMAXPROTOCOLVERSION"],
  channel_binding: [/^(disable|prefer|require)$/, "PGCHANNELBINDING"],
  require_auth: [/^(?:(?:^|,)!?(?:password|md5|gss|sspi|scram-sha-256|none))+$/, "PGREQUIREAUTH"],
  keepalives: [/^[01]$/],
  keepalives_idle: [NUMBER_PATTERN],
  // These are accepted but ignored: muon has its own timeout for an unresponsive server, and only one server of a list
  // accepts writes.
  keepalives_interval: [NUMBER_PATTERN],
  keepalives_count: [NUMBER_PATTERN],
  tcp_user_timeout: [NUMBER_PATTERN],
  load_balance_hosts: [/^(disable|random)$/],
  sslsni: [/^1$/],
  sslcompression: [/^0$/],
  gssencmode: [/^(disable|prefer)$/, "PGGSSENCMODE"],
  sslcrl: [UNSUPPORTED_PATTERN, "PGSSLCRL"],
  sslcrldir: [UNSUPPORTED_PATTERN, "PGSSLCRLDIR"],
  requirepeer: [UNSUPPORTED_PATTERN, "PGREQUIREPEER"],
  service: [UNSUPPORTED_PATTERN],
  replication: [UNSUPPORTED_PATTERN],
  // Parameters of the package `postgres`.
  ssl: [/^(true|false|disable|allow|prefer|require|verify-full)$/, "PGSSL"],
  max: [/^[1-9]\d{0,3}$/],
  prepare: [/^(true|false|disable)$/],
  idle_timeout: [NUMBER_PATTERN],
  max_lifetime: [NUMBER_PATTERN],
  max_pipeline: [NUMBER_PATTERN],
  keep_alive: [NUMBER_PATTERN],
  fetch_types: [/^(true|false)$/],
  // Parameters of Prisma, because hosting providers hand out URLs in Prisma's format.
  pgbouncer: [/^(true|false)$/],
  schema: [/./],
  connection_limit: [/^[1-9]\d{0,3}$/],
};

/** Where a store or a broker without a namespace has its tables. `findTablesLocation` sets this. */
export interface TablesPlacement {
  /** The schema `muon`, or `undefined` if the search path finds the tables. */
  schema: string | undefined;
  /** Whether the tables have been seen. They are then created in the same schema again if they are dropped. */
  isFinal: boolean;
}

type ConnectionParameters = Readonly<Record<string, string | undefined>>;

/** Options of {@link readPostgresAddress}. */
export interface PostgresAddressOptions {
  /** Whether commits follow the server's `synchronous_commit`, even if that can lose them. @default {false} */
  readonly acceptDataLoss?: boolean | undefined;
  /**
   * The schema to use as the whole search path. The setting is not sent to a pooler, which would refuse it.
   * @default {as the address says}
   */
  readonly schema?: string | undefined;
  /** Gives access to the environment variables and the files. */
  readonly platform: Environment | undefined;
  /** The package `postgres`, whose version decides which demands on a login it can check. @default {one that checks none} */
  readonly postgres?: Postgres | undefined;
  /** Certificates for `verify-ca` and `verify-full`, if the address names none. */
  readonly tls?: DialTlsOptions | undefined;
}

/**
 * Parses an address of the form `user:password@host:port,host:port/database?parameters`. Each part may be missing.
 *
 * @throws {TypeError} If the address is invalid, or demands a feature that muon lacks. The message contains no secret.
 * @throws {StartError} If a file that the address names cannot be read.
 */
export async function readPostgresAddress(
  address: string,
  options: PostgresAddressOptions,
): Promise<PostgresAddress> {
  const { platform } = options;
  const { knownParameters: givenParameters, settings } = parametersOf(address, platform);
  const [hosts, addresses, ports] = [givenParameters.host, givenParameters.hostaddr, givenParameters.port]
    .map((list) => list?.split(",") ?? []);
  const serverCount = Math.max(1, hosts!.length, addresses!.length);
  if (ports!.length > 1 && ports!.length !== serverCount) {
    throw invalidAddressError("It needs one port, or one for each host");
  }
  const user = givenParameters.user ?? platform?.env("PGUSERNAME") ?? platform?.env("USER");
  const database = givenParameters.dbname ?? user;
  if (givenParameters.require_auth !== undefined && !hasOption(options.postgres, "require_auth")) {
    throw invalidAddressError("require_auth needs the latest version of the package postgres");
  }
  const encryption = await tlsOf(givenParameters, options);
  const connection = {
    application_name: givenParameters.application_name ?? givenParameters.fallback_application_name ?? "muon",
    options: givenParameters.options,
    ...(givenParameters.schema === undefined
      ? {}
      : { search_path: `"${givenParameters.schema.replaceAll('"', '""')}"` }),
    ...settings,
  };
  const isPooled = givenParameters.pgbouncer === "true" || (givenParameters.prepare ?? "true") !== "true";
  // Keep a search path that the address sets, so that the store can refuse it if it contradicts the namespace.
  const hasSearchPath = "search_path" in connection || /search[_-]path/i.test(givenParameters.options ?? "");
  const schema = hasSearchPath ? undefined : options.schema;
  if (schema !== undefined && !isPooled) Object.assign(connection, { search_path: schema });
  const targetSessionAttributes = givenParameters.target_session_attrs ?? "any";
  const timeout = Number(givenParameters.connect_timeout) || 4;
  const pendingServers = Array.from({ length: serverCount }, async (_, index): Promise<PostgresServer> => {
    const host = hosts![index] || addresses![index] || "localhost";
    const port = Number(ports![index] ?? ports![0]) || ADDRESS_FORMAT.port;
    const isSocket = host.startsWith("/") && !addresses![index];
    const loginFields = [isSocket ? "localhost" : host, `${port}`, database, user];
    const rotatingPassword = await loadRotating(async () =>
      givenParameters.password ??
        passwordIn(await readSettingFile(givenParameters, "passfile", platform), loginFields)
    );
    const commonOptions = {
      host: [addresses![index] || host],
      port: [port],
      ...(isSocket ? { path: `${host}/.s.PGSQL.${port}` } : {}),
      user,
      database,
      connection,
      connect_timeout: timeout,
      idle_timeout: Number(givenParameters.idle_timeout ?? 30),
      keep_alive: givenParameters.keepalives === "0"
        ? 0
        : Number(givenParameters.keepalives_idle ?? givenParameters.keep_alive ?? 60),
      sslnegotiation: givenParameters.sslnegotiation,
      channel_binding: givenParameters.channel_binding,
      require_auth: givenParameters.require_auth,
      ...(givenParameters.max_lifetime === undefined
        ? {}
        : { max_lifetime: Number(givenParameters.max_lifetime) }),
      ...(givenParameters.max_pipeline === undefined
        ? {}
        : { max_pipeline: Number(givenParameters.max_pipeline) }),
      // Override the variable, because the package `postgres` reads it by itself, and refuses the value "any".
      ...(platform?.env("PGTARGETSESSIONATTRS")
        ? { target_session_attrs: /only|^standby/.test(targetSessionAttributes) ? "read-only" : "read-write" }
        : {}),
    };
    const attemptOptions = (isSocket ? [false] : encryption.attemptsFor(host)).map((ssl) => ({
      ...commonOptions,
      ssl,
      get pass() {
        return rotatingPassword.current;
      },
    }));
    const reload = () => Promise.all([rotatingPassword.reload(), encryption.reload?.()]);
    return { text: hostAndPort({ host, port }), attempts: attemptOptions, reload };
  });
  return {
    servers: await Promise.all(pendingServers),
    database,
    target: /only|^standby/.test(targetSessionAttributes)
      ? "standby"
      : /write|primary/.test(targetSessionAttributes)
      ? "primary"
      : "any",
    pooled: isPooled,
    schema,
    placement: { schema: undefined, isFinal: false },
    unsafeCommitModes: options.acceptDataLoss ? [] : serverCount > 1 ? ["off", "local"] : ["off"],
    max: Number(givenParameters.max ?? givenParameters.connection_limit ?? 3),
    hasMax: (givenParameters.max ?? givenParameters.connection_limit) !== undefined,
    timeout: timeout * 1_000,
  };
}

/**
 * Returns the known parameters as `knownParameters`, taken from the query string, the rest of the URL, and the environment
 * variables. Returns all other query parameters as `settings`.
 */
function parametersOf(
  address: string,
  platform: Environment | undefined,
): { readonly knownParameters: ConnectionParameters; readonly settings: ConnectionParameters } {
  const [, login = "", hostList = "", addressTail = ""] =
    /^(?:postgres(?:ql)?:\/\/)?([^/?#]*@)?([^/?#]*)(.*)$/s.exec(
      address,
    )!;
  // Split the hosts here, because a host may be empty or the directory of a socket, and its port may come from an
  // environment variable.
  const hostsInUrl = hostList.split(",").map((server) => /^(.*?)(?::(\d*))?$/s.exec(server)!);
  const normalizedHosts = hostsInUrl.map(([, host, port]) =>
    `${/^(%2f|$)/i.test(host!) ? "localhost" : host}:${port ?? ""}`
  );
  const { user, password, path, options } = parseAddress(
    login + normalizedHosts.join() + addressTail,
    ADDRESS_FORMAT,
  );
  const parametersInUrl: ConnectionParameters = {
    host: hostsInUrl.map(([, host]) => decodeURIComponent(host!).replace(/^\[|\]$/g, "")).join(),
    port: hostsInUrl.some(([, , port]) => port) ? hostsInUrl.map(([, , port]) => port).join() : "",
    dbname: path,
    user,
    password,
  };
  const givenParameters: Record<string, string> = {};
  for (const [name, [values, variable]] of Object.entries(KNOWN_PARAMETERS)) {
    const valueInUrl = options.get(name) || parametersInUrl[name];
    const value = valueInUrl || (variable && platform?.env(variable));
    if (!value) continue;
    if (!values.test(value)) {
      throw invalidAddressError(
        `muon ${values === UNSUPPORTED_PATTERN ? "does not support" : "cannot use this value of"} ${
          valueInUrl ? name : variable
        }`,
      );
    }
    // Turn "+" back into a space between options, because libraries that build URLs write a space as "+".
    givenParameters[name] = name === "options" && valueInUrl
      ? value.replaceAll(/(?<=-c)\+|\+(?=-)/g, " ")
      : value;
  }
  // There are several ways to demand TLS. A parameter in the URL takes precedence over an environment variable.
  const sslModeFromSslOption = { true: "verify-full", false: "disable" }[givenParameters.ssl!] ??
    givenParameters.ssl;
  const sslMode = options.get("sslmode") || options.has("ssl") && sslModeFromSslOption ||
    options.get("requiressl") === "1" && "require" ||
    givenParameters.sslmode || sslModeFromSslOption || givenParameters.requiressl === "1" && "require" ||
    undefined;
  const settings = Object.fromEntries(
    [...options].filter(([name]) => !Object.hasOwn(KNOWN_PARAMETERS, name)),
  );
  return { knownParameters: { ...givenParameters, sslmode: sslMode }, settings };
}

/** Whether the package knows an option. It would ignore an unknown one. This opens no connection. */
function hasOption(postgres: Postgres | undefined, name: string): boolean {
  // Set `target_session_attrs`, because the package refuses some values of its variable.
  return name in Object(postgres?.({ max: 1, target_session_attrs: "read-write" }).options);
}

interface Encryption {
  /** Returns the values of the `ssl` option of `postgres` for a host, one for each connection attempt. */
  attemptsFor(host: string): unknown[];
  /** Reads the certificates again. */
  readonly reload?: () => Promise<unknown>;
}

async function tlsOf(
  givenParameters: ConnectionParameters,
  { platform, tls, postgres }: PostgresAddressOptions,
): Promise<Encryption> {
  // Use "verify-full" in place of channel binding if the package `postgres` is too old for it. A verified certificate
  // also prevents a man-in-the-middle attack.
  const needsFullVerification =
    givenParameters.channel_binding === "require" && !hasOption(postgres, "channel_binding") ||
    givenParameters.sslrootcert === "system";
  const sslMode = needsFullVerification
    ? "verify-full"
    : givenParameters.sslmode ?? (givenParameters.sslnegotiation === "direct" ? "require" : "prefer");
  if (sslMode === "disable") return { attemptsFor: () => [false] };
  const mayBePlain = sslMode === "allow" || sslMode === "prefer";
  const shouldVerify = sslMode.startsWith("verify");
  const usesRootCertificate = !mayBePlain && givenParameters.sslrootcert !== "system";
  const hasCert = await readSettingFile(givenParameters, "sslcert", platform) !== undefined;
  const { current: files, reload } = await rotatingCertificates(async (part) => {
    if (part === "ca") {
      return usesRootCertificate
        ? await readSettingFile(givenParameters, "sslrootcert", platform)
        : undefined;
    }
    return hasCert ? await readSettingFile(givenParameters, `ssl${part}`, platform) : undefined;
  }, { platform });
  const certificatePartOf = (part: keyof DialTlsOptions): string | undefined => {
    const mayFallBack = shouldVerify && (part === "ca" ? usesRootCertificate : !hasCert);
    return files[part] ?? (mayFallBack ? tls?.[part] : undefined);
  };
  const hasCa = certificatePartOf("ca") !== undefined;
  const tlsVersions = {
    minVersion: givenParameters.ssl_min_protocol_version,
    maxVersion: givenParameters.ssl_max_protocol_version,
  };
  const verificationOptions = shouldVerify || hasCa
    // Always check the host name when the system's authorities are trusted, because anybody can get a certificate from
    // a public authority.
    ? sslMode === "verify-full" || !hasCa ? {} : { checkServerIdentity: (): undefined => undefined }
    : { rejectUnauthorized: false };
  const attemptsFor = (host: string): unknown[] => {
    const hostOptions = /^[\d.]+$|:/.test(host) ? { host } : { host, servername: host };
    const staticOptions = Object.entries({
      ...hostOptions,
      passphrase: givenParameters.sslpassword,
      ...tlsVersions,
      ...verificationOptions,
    });
    const sslOptions = withCertificates(
      Object.fromEntries(staticOptions.filter(([, value]) => value !== undefined)),
      certificatePartOf,
    );
    if (!mayBePlain) return [sslOptions];
    // With "prefer", the package `postgres` continues without TLS if the server has none, but it cannot send a client
    // certificate. So a client certificate needs a second attempt.
    return sslMode === "allow" ? [false, sslOptions] : ["prefer", hasCert ? sslOptions : false];
  };
  return { attemptsFor, reload };
}

/**
 * The default files of libpq, relative to the directory that an environment variable names: `HOME`, or `APPDATA` on
 * Windows.
 */
const DEFAULT_FILES = {
  passfile: { HOME: ".pgpass", APPDATA: "postgresql/pgpass.conf" },
  sslrootcert: { HOME: ".postgresql/root.crt", APPDATA: "postgresql/root.crt" },
  sslcert: { HOME: ".postgresql/postgresql.crt", APPDATA: "postgresql/postgresql.crt" },
  sslkey: { HOME: ".postgresql/postgresql.key", APPDATA: "postgresql/postgresql.key" },
} as const;

async function readSettingFile(
  givenParameters: ConnectionParameters,
  setting: keyof typeof DEFAULT_FILES,
  platform: Environment | undefined,
): Promise<string | undefined> {
  const configuredPath = givenParameters[setting];
  if (configuredPath !== undefined && setting !== "passfile") {
    return await readNamedFile(configuredPath, { setting, platform });
  }
  const fileSystem = platform?.files;
  if (fileSystem === undefined) return undefined;
  for (const path of configuredPath === undefined ? defaultPaths(setting, platform!) : [configuredPath]) {
    const bytes = await fileSystem.read(path).catch(async (cause): Promise<undefined> => {
      // Ignore a file with credentials that may not be read, because the server then refuses the login. Do not ignore
      // the root certificate, because the server would then go unverified.
      if (isDenied(cause) && setting !== "sslrootcert") return;
      // As in libpq, treat a home directory that this user cannot enter as having no files.
      const fileInfo = await fileSystem.stat(path).catch((): undefined => undefined);
      if (fileInfo === undefined || fileInfo.kind === "directory") return;
      const reason = withCure(cause, `let this user read the file, or name another with ${setting}`);
      throw new StartError(`Cannot read PostgreSQL's file ${path}: ${reason}`, { cause });
    });
    if (bytes === undefined) continue;
    return fileText(
      bytes,
      (reason) => new StartError(`Cannot read PostgreSQL's file ${path}: ${reason}`),
    );
  }
}

function defaultPaths(setting: keyof typeof DEFAULT_FILES, platform: Environment): readonly string[] {
  return Object.entries(DEFAULT_FILES[setting]).flatMap(([variable, path]): string[] => {
    const folder = platform.env(variable);
    return folder ? [`${folder}/${path}`] : [];
  });
}

/**
 * Returns the password from the first matching line of a password file, whose lines are
 * `host:port:database:user:password`.
 */
function passwordIn(file: string | undefined, wanted: readonly (string | undefined)[]): string | undefined {
  for (const line of file?.split("\n") ?? []) {
    const fields = [...`${line}:`.matchAll(/((?:\\.|[^:\\])*):/g)].map(([, field]) => field!);
    const unescapedFields = fields.map((field) => field.replaceAll(/\\(.)/g, "$1"));
    if (
      fields.length > 4 &&
      wanted.every((value, index) => fields[index] === "*" || unescapedFields[index] === value)
    ) {
      return unescapedFields[4];
    }
  }
  return undefined;
}

function invalidAddressError(problem: string): TypeError {
  return new TypeError(`Address of PostgreSQL must be ${ADDRESS_FORMAT.usage}. ${problem}`);
}
