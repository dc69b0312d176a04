/**
 * Reads the address of PostgreSQL as libpq does, with its variables and files.
 * Source: {@link https://www.postgresql.org/docs/current/libpq-connect.html}.
 *
 * @module
 */

import type { DialTlsOptions } from "../../../runtime/system/platform.ts";
import { settingsText } from "../../../runtime/util/text_file.ts";
import { type AddressForm, hostAndPort, parseAddress } from "../../../runtime/engine_support/address.ts";
import { type Environment, readNamedFile } from "../../../runtime/engine_support/files.ts";
import {
  rotating,
  rotatingCertificates,
  withCertificates,
} from "../../../runtime/engine_support/rotation.ts";
import { isDenied, withCure } from "../../../runtime/system/system_error.ts";
import { StartError } from "../../../runtime/system/start_error.ts";

/** One server of an address. */
export interface PostgresServer {
  /** `host:port`, for logs and errors. */
  readonly text: string;
  /** The options of the package `postgres` with which to connect. The second ones are for a server that refuses the first. */
  readonly attempts: readonly Readonly<Record<string, unknown>>[];
  /** Reads the files again. That renews `pass` and the certificates in `ssl` of each attempt, in place. Never rejects. */
  readonly reload: () => Promise<unknown>;
}

/** What an address says. */
export interface PostgresAddress {
  /** At least one server. */
  readonly servers: readonly PostgresServer[];
  /** The database; `undefined`: the package chooses it. */
  readonly database: string | undefined;
  /** The kind of server to use. `any`: a primary, unless there is only one server. */
  readonly target: "any" | "primary" | "standby";
  /** Whether it says that a pooler is in between. */
  readonly pooled: boolean;
  /** The schema of a namespace, unless the address has a search path of its own. */
  readonly schema?: string | undefined;
  /** Maximum number of connections for reads. */
  readonly max: number;
  /** Whether the address has set that number. */
  readonly hasMax: boolean;
  /** How long it may take to connect, in ms. */
  readonly timeout: number;
}

const FORM: AddressForm = {
  engine: "PostgreSQL",
  usage: "postgres://user:password@host:port/database, with special characters percent-encoded",
  port: 5432,
  schemes: {},
  path: /./s,
  options: "any",
};

const ANY = /^/;
const NUMBER = /^\d{1,9}$/;
const TLS_VERSION = /^TLSv1(\.[123])?$/;
/** Parameters that demand what the package cannot do. */
const NEVER = /(?!)/;

/** The known parameters, each with its values and its variable. All others are settings of the server. */
const PARAMETERS: Readonly<Record<string, readonly [values: RegExp, variable?: string]>> = {
  host: [ANY, "PGHOST"],
  hostaddr: [ANY, "PGHOSTADDR"],
  port: [/^\d{0,5}(,\d{0,5})*$/, "PGPORT"],
  dbname: [ANY, "PGDATABASE"],
  user: [ANY, "PGUSER"],
  password: [ANY, "PGPASSWORD"],
  passfile: [ANY, "PGPASSFILE"],
  options: [ANY, "PGOPTIONS"],
  application_name: [ANY, "PGAPPNAME"],
  fallback_application_name: [ANY],
  client_encoding: [/^(utf-?8|unicode|auto)$/i],
  connect_timeout: [NUMBER, "PGCONNECT_TIMEOUT"],
  target_session_attrs: [
    /^(any|read-write|read-only|primary|standby|prefer-standby)$/,
    "PGTARGETSESSIONATTRS",
  ],
  sslmode: [/^(disable|allow|prefer|require|verify-ca|verify-full)$/, "PGSSLMODE"],
  requiressl: [/^[01]$/, "PGREQUIRESSL"],
  sslrootcert: [ANY, "PGSSLROOTCERT"],
  sslcert: [ANY, "PGSSLCERT"],
  sslkey: [ANY, "PGSSLKEY"],
  sslpassword: [ANY],
  sslnegotiation: [/^(postgres|direct)$/, "PGSSLNEGOTIATION"],
  ssl_min_protocol_version: [TLS_VERSION, "PGSSLMINPROTOCOLVERSION"],
  ssl_max_protocol_version: [TLS_VERSION, "PGSSLMAXPROTOCOLVERSION"],
  channel_binding: [/^(disable|prefer|require)$/, "PGCHANNELBINDING"],
  keepalives: [/^[01]$/],
  keepalives_idle: [NUMBER],
  // muon has its own limit for a silent server, and only one server of a list can be written to.
  keepalives_interval: [NUMBER],
  keepalives_count: [NUMBER],
  tcp_user_timeout: [NUMBER],
  load_balance_hosts: [/^(disable|random)$/],
  sslsni: [/^1$/],
  sslcompression: [/^0$/],
  gssencmode: [/^(disable|prefer)$/, "PGGSSENCMODE"],
  sslcrl: [NEVER, "PGSSLCRL"],
  sslcrldir: [NEVER, "PGSSLCRLDIR"],
  require_auth: [NEVER, "PGREQUIREAUTH"],
  requirepeer: [NEVER, "PGREQUIREPEER"],
  service: [NEVER],
  replication: [NEVER],
  // Of the package.
  ssl: [/^(true|false|disable|allow|prefer|require|verify-full)$/, "PGSSL"],
  max: [/^[1-9]\d{0,3}$/],
  prepare: [/^(true|false|disable)$/],
  idle_timeout: [NUMBER],
  max_lifetime: [NUMBER],
  max_pipeline: [NUMBER],
  keep_alive: [NUMBER],
  fetch_types: [/^(true|false)$/],
  // Of Prisma, whose URLs providers hand out.
  pgbouncer: [/^(true|false)$/],
  schema: [/./],
  connection_limit: [/^[1-9]\d{0,3}$/],
};

type Parameters = Readonly<Record<string, string | undefined>>;

/** Options of {@link readPostgresAddress}. */
export interface PostgresAddressOptions {
  /** The only schema of the search path. It is not sent to a pooler, which would refuse it. @default {as the address says} */
  readonly schema?: string | undefined;
  /** Has the variables and the files. */
  readonly platform: Environment | undefined;
  /** Certificates for `verify-ca` and `verify-full`, if the address names none. */
  readonly tls?: DialTlsOptions | undefined;
}

/**
 * Reads `user:password@host:port,host:port/database?parameters`. Each part may be missing.
 *
 * @throws {TypeError} If it is invalid, or demands what muon cannot do. The message has no secret.
 * @throws {StartError} If a file that it names cannot be read.
 */
export async function readPostgresAddress(
  address: string,
  options: PostgresAddressOptions,
): Promise<PostgresAddress> {
  const { platform } = options;
  const { given, settings } = parametersOf(address, platform);
  const [hosts, addresses, ports] = [given.host, given.hostaddr, given.port].map((list) =>
    list?.split(",") ?? []
  );
  const count = Math.max(1, hosts!.length, addresses!.length);
  if (ports!.length > 1 && ports!.length !== count) throw invalid("It needs one port, or one for each host");
  const user = given.user ?? platform?.env("PGUSERNAME") ?? platform?.env("USER");
  const database = given.dbname ?? user;
  const secure = await tlsOf(given, options);
  const connection = {
    application_name: given.application_name ?? given.fallback_application_name ?? "muon",
    options: given.options,
    ...(given.schema === undefined ? {} : { search_path: `"${given.schema.replaceAll('"', '""')}"` }),
    ...settings,
  };
  const pooled = given.pgbouncer === "true" || (given.prepare ?? "true") !== "true";
  // A search path in the address stays, so that the store can refuse one that contradicts.
  const hasPath = "search_path" in connection || /search[_-]path/i.test(given.options ?? "");
  const schema = hasPath ? undefined : options.schema;
  if (schema !== undefined && !pooled) Object.assign(connection, { search_path: schema });
  const target = given.target_session_attrs ?? "any";
  const timeout = Number(given.connect_timeout) || 4;
  const servers = Array.from({ length: count }, async (_, at): Promise<PostgresServer> => {
    const host = hosts![at] || addresses![at] || "localhost";
    const port = Number(ports![at] ?? ports![0]) || FORM.port;
    const isSocket = host.startsWith("/") && !addresses![at];
    const login = [isSocket ? "localhost" : host, `${port}`, database, user];
    const password = await rotating(async () =>
      given.password ?? passwordIn(await fileOf(given, "passfile", platform), login)
    );
    const shared = {
      host: [addresses![at] || host],
      port: [port],
      ...(isSocket ? { path: `${host}/.s.PGSQL.${port}` } : {}),
      user,
      database,
      connection,
      connect_timeout: timeout,
      idle_timeout: Number(given.idle_timeout ?? 30),
      keep_alive: given.keepalives === "0" ? 0 : Number(given.keepalives_idle ?? given.keep_alive ?? 60),
      sslnegotiation: given.sslnegotiation,
      ...(given.max_lifetime === undefined ? {} : { max_lifetime: Number(given.max_lifetime) }),
      ...(given.max_pipeline === undefined ? {} : { max_pipeline: Number(given.max_pipeline) }),
      // The package reads this variable itself, and refuses "any".
      ...(platform?.env("PGTARGETSESSIONATTRS")
        ? { target_session_attrs: /only|^standby/.test(target) ? "read-only" : "read-write" }
        : {}),
    };
    const attempts = (isSocket ? [false] : secure.attemptsFor(host)).map((ssl) => ({
      ...shared,
      ssl,
      get pass() {
        return password.current;
      },
    }));
    const reload = () => Promise.all([password.reload(), secure.reload?.()]);
    return { text: hostAndPort({ host, port }), attempts, reload };
  });
  return {
    servers: await Promise.all(servers),
    database,
    target: /only|^standby/.test(target) ? "standby" : /write|primary/.test(target) ? "primary" : "any",
    pooled,
    schema,
    max: Number(given.max ?? given.connection_limit ?? 3),
    hasMax: (given.max ?? given.connection_limit) !== undefined,
    timeout: timeout * 1_000,
  };
}

/** Returns the known parameters, from the query, the rest of the URL and the variables, and the other ones. */
function parametersOf(
  address: string,
  platform: Environment | undefined,
): { readonly given: Parameters; readonly settings: Parameters } {
  const [, login = "", list = "", rest = ""] = /^(?:postgres(?:ql)?:\/\/)?([^/?#]*@)?([^/?#]*)(.*)$/s.exec(
    address,
  )!;
  // A host may be empty, or the folder of a socket, and its port may come from a variable.
  const written = list.split(",").map((server) => /^(.*?)(?::(\d*))?$/s.exec(server)!);
  const named = written.map(([, host, port]) =>
    `${/^(%2f|$)/i.test(host!) ? "localhost" : host}:${port ?? ""}`
  );
  const { user, password, path, options } = parseAddress(login + named.join() + rest, FORM);
  const inUrl: Parameters = {
    host: written.map(([, host]) => decodeURIComponent(host!).replace(/^\[|\]$/g, "")).join(),
    port: written.some(([, , port]) => port) ? written.map(([, , port]) => port).join() : "",
    dbname: path,
    user,
    password,
  };
  const given: Record<string, string> = {};
  for (const [name, [values, variable]] of Object.entries(PARAMETERS)) {
    const own = options.get(name) || inUrl[name];
    const value = own || (variable && platform?.env(variable));
    if (!value) continue;
    if (!values.test(value)) {
      throw invalid(
        `muon ${values === NEVER ? "does not support" : "cannot use this value of"} ${own ? name : variable}`,
      );
    }
    // Libraries that build URLs write a space as "+".
    given[name] = name === "options" && own ? value.replaceAll(/(?<=-c)\+|\+(?=-)/g, " ") : value;
  }
  // Of the ways to demand TLS, one in the URL goes before a variable.
  const ssl = { true: "verify-full", false: "disable" }[given.ssl!] ?? given.ssl;
  const mode = options.get("sslmode") || options.has("ssl") && ssl ||
    options.get("requiressl") === "1" && "require" ||
    given.sslmode || ssl || given.requiressl === "1" && "require" || undefined;
  const settings = Object.fromEntries([...options].filter(([name]) => !Object.hasOwn(PARAMETERS, name)));
  return { given: { ...given, sslmode: mode }, settings };
}

interface Encryption {
  /** Returns the package's option `ssl` for a host: one value for each attempt. */
  attemptsFor(host: string): unknown[];
  /** Reads the certificates again. */
  readonly reload?: () => Promise<unknown>;
}

async function tlsOf(given: Parameters, { platform, tls }: PostgresAddressOptions): Promise<Encryption> {
  // The package cannot bind a login to the channel. A verified certificate keeps out a server in between, too.
  const full = given.channel_binding === "require" || given.sslrootcert === "system";
  const mode = full
    ? "verify-full"
    : given.sslmode ?? (given.sslnegotiation === "direct" ? "require" : "prefer");
  if (mode === "disable") return { attemptsFor: () => [false] };
  const mayBePlain = mode === "allow" || mode === "prefer";
  const verifies = mode.startsWith("verify");
  const usesRoot = !mayBePlain && given.sslrootcert !== "system";
  const hasCert = await fileOf(given, "sslcert", platform) !== undefined;
  const { current: files, reload } = await rotatingCertificates(async (part) => {
    if (part === "ca") return usesRoot ? await fileOf(given, "sslrootcert", platform) : undefined;
    return hasCert ? await fileOf(given, `ssl${part}`, platform) : undefined;
  }, { platform });
  const certificate = (part: keyof DialTlsOptions): string | undefined => {
    const mayFallBack = verifies && (part === "ca" ? usesRoot : !hasCert);
    return files[part] ?? (mayFallBack ? tls?.[part] : undefined);
  };
  const hasCa = certificate("ca") !== undefined;
  const versions = { minVersion: given.ssl_min_protocol_version, maxVersion: given.ssl_max_protocol_version };
  const checks = verifies || hasCa
    // Anybody gets a certificate from a public authority, so with those, the name is always checked.
    ? mode === "verify-full" || !hasCa ? {} : { checkServerIdentity: (): undefined => undefined }
    : { rejectUnauthorized: false };
  const attemptsFor = (host: string): unknown[] => {
    const name = /^[\d.]+$|:/.test(host) ? { host } : { host, servername: host };
    const fixed = Object.entries({ ...name, passphrase: given.sslpassword, ...versions, ...checks });
    const ssl = withCertificates(
      Object.fromEntries(fixed.filter(([, value]) => value !== undefined)),
      certificate,
    );
    if (!mayBePlain) return [ssl];
    // With "prefer", the package goes on without TLS if the server has none, but it takes no certificate.
    return mode === "allow" ? [false, ssl] : ["prefer", hasCert ? ssl : false];
  };
  return { attemptsFor, reload };
}

/** Where libpq looks for a file that no parameter names, by the variable that has the folder. Windows has `APPDATA`. */
const FILES = {
  passfile: { HOME: ".pgpass", APPDATA: "postgresql/pgpass.conf" },
  sslrootcert: { HOME: ".postgresql/root.crt", APPDATA: "postgresql/root.crt" },
  sslcert: { HOME: ".postgresql/postgresql.crt", APPDATA: "postgresql/postgresql.crt" },
  sslkey: { HOME: ".postgresql/postgresql.key", APPDATA: "postgresql/postgresql.key" },
} as const;

async function fileOf(
  given: Parameters,
  setting: keyof typeof FILES,
  platform: Environment | undefined,
): Promise<string | undefined> {
  const named = given[setting];
  if (named !== undefined && setting !== "passfile") return await readNamedFile(named, { setting, platform });
  const files = platform?.files;
  if (files === undefined) return undefined;
  for (const path of named === undefined ? defaultPaths(setting, platform!) : [named]) {
    const bytes = await files.read(path).catch(async (cause): Promise<undefined> => {
      // Without a login's file, the server refuses. Without the root certificate, nobody would check the server.
      if (isDenied(cause) && setting !== "sslrootcert") return;
      // As for libpq, a home that this user cannot enter has no files.
      const found = await files.stat(path).catch((): undefined => undefined);
      if (found === undefined || found.kind === "directory") return;
      const reason = withCure(cause, `let this user read the file, or name another with ${setting}`);
      throw new StartError(`Cannot read PostgreSQL's file ${path}: ${reason}`, { cause });
    });
    if (bytes === undefined) continue;
    return settingsText(bytes, (why) => new StartError(`Cannot read PostgreSQL's file ${path}: ${why}`));
  }
}

function defaultPaths(setting: keyof typeof FILES, platform: Environment): readonly string[] {
  return Object.entries(FILES[setting]).flatMap(([variable, path]): string[] => {
    const folder = platform.env(variable);
    return folder ? [`${folder}/${path}`] : [];
  });
}

/** Returns the password of the first line `host:port:database:user:password` that fits. */
function passwordIn(file: string | undefined, wanted: readonly (string | undefined)[]): string | undefined {
  for (const line of file?.split("\n") ?? []) {
    const fields = [...`${line}:`.matchAll(/((?:\\.|[^:\\])*):/g)].map(([, field]) => field!);
    const plain = fields.map((field) => field.replaceAll(/\\(.)/g, "$1"));
    if (fields.length > 4 && wanted.every((value, at) => fields[at] === "*" || plain[at] === value)) {
      return plain[4];
    }
  }
  return undefined;
}

function invalid(problem: string): TypeError {
  return new TypeError(`Address of PostgreSQL must be ${FORM.usage}. ${problem}`);
}
