/**
 * Parses server addresses: `scheme://user:password@host:port,host:port/path?option=value`. An address is invalid if it
 * has a part that the engine does not use.
 *
 * @module
 */

/** The address format of one engine. */
export interface AddressFormat {
  /** Name of the engine, for errors: `Redis`. */
  readonly engine: string;
  /** Completes the sentence "Address of Redis must be …". */
  readonly usage: string;
  /** The default port, for a server whose address has no port. */
  readonly port: number;
  /** The allowed schemes. Each entry says whether the scheme requires TLS, and may have its own default port. */
  readonly schemes: Readonly<Record<string, { readonly secure: boolean; readonly port?: number }>>;
  /**
   * Whether each server of a list is a whole URL, as for etcd and NATS. If not, the scheme and the login appear once,
   * before the list, and a password may contain commas.
   *
   * @default {false}
   */
  readonly urls?: boolean;
  /** Whether an address may be `unix://user:password@/path/of/socket?option=value`. @default {false} */
  readonly sockets?: boolean;
  /** Matches the allowed paths, without their leading slash. @default {none} */
  readonly path?: RegExp;
  /**
   * The allowed options after `?`, each with a pattern for its values. With `"any"`, the engine checks the options
   * itself. @default {none}
   */
  readonly options?: Readonly<Record<string, RegExp>> | "any";
}

/** One server of an address. */
export interface Server {
  /** The host name or IP address, without brackets. */
  readonly host: string;
  /** The port of the server. */
  readonly port: number;
  /**
   * Whether the server must be reached over TLS. A server without a scheme needs TLS if any other server of the list
   * needs it.
   */
  readonly secure: boolean;
  /**
   * The path of the server's Unix socket, which is used instead of the host and the port.
   * @default {it is reached over TCP}
   */
  readonly socket?: string | undefined;
}

/** An address, with its escapes decoded. */
export interface Address {
  /** At least one server. */
  readonly servers: readonly Server[];
  /** Whether any server must be reached over TLS. */
  readonly secure: boolean;
  /** The user name; empty if the address has none. */
  readonly user: string;
  /** The password; empty if the address has none. */
  readonly password: string;
  /** The path without its first slash. */
  readonly path: string;
  /** The options after `?`. */
  readonly options: ReadonlyMap<string, string>;
  /** The servers as `host:port, host:port`, for logs and errors. */
  readonly text: string;
}

/** Matches the value of an option that must not be empty. */
export const TEXT_VALUE = /./s;
/** Matches the value of an option that is `true` or `false`. */
export const BOOLEAN_VALUE = /^(true|false)$/;
/** Matches the value of an option that is a whole number. */
export const WHOLE_NUMBER_VALUE = /^\d{1,15}$/;

const URL_PARTS = /^(?:([a-z][a-z\d+.-]*):\/\/)?(?:([^/?#]*)@)?([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?$/is;
const SOCKET_PARTS = /^unix:(?:\/\/([^/?#]*@)?)?(\/[^/?#@][^?#@]*)(\?[^#]*)?$/is;
const SERVER_PARTS = /^(\[[^\]]+\]|[^:\s\\]+)(?::(\d*))?$/;

/** Says what is wrong with an address. The message never quotes the address. */
class Problem extends Error {}

/**
 * Reads an address.
 *
 * @throws {TypeError} If the address is invalid, or has a part that the format does not allow. The message contains no
 *   secret.
 *
 * @example
 * ```ts
 * parseAddress("ann:secret@a,b:7000", { engine: "Redis", usage: "host:port", port: 6379, schemes: {} }).text;
 * // "a:6379, b:7000"
 * ```
 */
export function parseAddress(address: string, format: AddressFormat): Address {
  try {
    return format.sockets && /^\s*unix:\//i.test(address)
      ? parseSocket(address, format)
      : parse(address, format);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    const detail = error.message === "" ? "" : `. ${error.message}`;
    throw new TypeError(
      `Address of ${format.engine} must be ${format.usage}: ${describeRedacted(address)}${detail}`,
    );
  }
}

/** Returns a server as `host:port`, with brackets around an IPv6 address, or as `unix://` and the path of its socket. */
export function hostAndPort({ host, port, socket }: Pick<Server, "host" | "port" | "socket">): string {
  if (socket !== undefined) return `unix://${socket}`;
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

function parse(address: string, format: AddressFormat): Address {
  const urls = (format.urls ? address.split(/(?<!\?.*),/s) : [address]).map((url) => {
    if (/^[^?]*,\s*[a-z][a-z\d+.-]*:\/\//i.test(url)) {
      throw new Problem("Write the scheme once, before the list");
    }
    const [whole, name, login = "", hosts = "", path = "", query = ""] = URL_PARTS.exec(url.trim()) ?? [];
    if (whole === undefined) throw new Problem('Write "#" as %23');
    const scheme = name?.toLowerCase();
    if (scheme !== undefined && !Object.hasOwn(format.schemes, scheme)) throw new Problem();
    return { scheme: scheme === undefined ? undefined : format.schemes[scheme], login, hosts, path, query };
  });
  // An "@" in the path means that an unescaped "/" has ended the login early. What looks like the host is then really a
  // part of the login.
  if (urls.some(({ path }) => path.includes("@"))) throw new Problem('Write "/" in a password as %2F');
  const isSecure = urls.some(({ scheme }) => scheme?.secure);
  const servers = urls.flatMap(({ scheme, hosts }) =>
    hosts.split(",").map((host) => (
      { ...parseServer(host.trim(), scheme?.port ?? format.port), secure: scheme?.secure ?? isSecure }
    ))
  );
  const [user = "", ...passwordParts] = sharedPartOf("logins", urls.map(({ login }) => login)).split(":");
  const path = decodeEscapes(sharedPartOf("paths", urls.map(({ path }) => path)));
  if (path !== "" && !format.path?.test(path)) {
    throw new Problem(format.path ? "" : "A path would not keep data apart: leave it out");
  }
  return {
    servers,
    secure: isSecure,
    user: decodeEscapes(user),
    password: decodeEscapes(passwordParts.join(":")),
    path,
    options: parseOptions(urls.at(-1)!.query, format),
    text: servers.map(hostAndPort).join(", "),
  };
}

function parseSocket(address: string, format: AddressFormat): Address {
  const [, login = "", path, query = ""] = SOCKET_PARTS.exec(address.trim()) ?? [];
  if (path === undefined) {
    throw new Problem('Write a socket as unix:///absolute/path, with "@" in its path as %40');
  }
  // Use a host name that never resolves, so that a client that ignores the socket cannot reach another server.
  const parsed = parse(`${login}socket.invalid${query}`, { ...format, urls: false });
  const server = { ...parsed.servers[0]!, socket: decodeEscapes(path) };
  return { ...parsed, servers: [server], text: hostAndPort(server) };
}

function parseServer(server: string, defaultPort: number): Pick<Server, "host" | "port"> {
  const [, name = "", portDigits] = SERVER_PARTS.exec(server) ?? [];
  const host = URL.parse(`http://${name}`)?.hostname;
  const port = portDigits ? Number(portDigits) : defaultPort;
  if (host === undefined || port < 1 || port > 65_535) throw new Problem();
  return { host: host.replace(/^\[|\]$/g, ""), port };
}

function parseOptions(query: string, { options: allowedOptions = {} }: AddressFormat): Map<string, string> {
  const options = new Map<string, string>();
  for (const pair of query.split("&").filter((pair) => pair !== "")) {
    const [escapedName = "", ...valueParts] = pair.split("=");
    const [name, value] = [decodeEscapes(escapedName), decodeEscapes(valueParts.join("="))];
    if (allowedOptions !== "any" && !Object.hasOwn(allowedOptions, name)) {
      const allowedNamesText = Object.keys(allowedOptions).join(", ");
      // Quote the unknown name only if it is clearly an option name: an unescaped "?" or "&" makes a part of a password
      // look like an option.
      const isSafeToQuote = /^[\w.-]{1,40}$/.test(name) && valueParts.length > 0 && !query.includes("@") &&
        ![...options.keys()].some((before) => /pass|secret|token|key/i.test(before));
      const advice = allowedNamesText === ""
        ? 'It takes no options after "?"'
        : `Its options are ${allowedNamesText}`;
      throw new Problem(isSafeToQuote ? `It has no option "${name}". ${advice}` : advice);
    }
    if (options.has(name)) throw new Problem("It has an option twice");
    if (allowedOptions !== "any" && !allowedOptions[name]!.test(value)) {
      const values = describeValues(allowedOptions[name]!);
      throw new Problem(`The value of ${name} is invalid${values === undefined ? "" : `: write ${values}`}`);
    }
    options.set(name, value);
  }
  return options;
}

/** Describes the values that a pattern accepts, for an error message. Works only for patterns of words or numbers. */
function describeValues({ source }: RegExp): string | undefined {
  const digits = /^\^\[1-9\]\\d\{0,(\d+)\}\$$/.exec(source)?.[1];
  if (digits !== undefined) return `a whole number from 1 to ${"9".repeat(Number(digits) + 1)}`;
  if (/^\^\\d(\+|\{[\d,]+\})\$$/.test(source)) return "a whole number";
  return /^\^\(?([\w|-]+)\)?\$$/.exec(source)?.[1]?.replaceAll("|", " or ");
}

/** Returns the value of an address part that all servers of a list must share. Some servers may leave the part out. */
function sharedPartOf(partName: string, parts: readonly string[]): string {
  const [firstPart = "", conflictingPart] = new Set(parts.filter((part) => part !== ""));
  if (conflictingPart !== undefined) throw new Problem(`Its servers have different ${partName}`);
  return firstPart;
}

function decodeEscapes(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch {
    throw new Problem('Write "%" as %25');
  }
}

/** Describes an invalid address for an error message, without its login and its options. */
function describeRedacted(address: string): string {
  // Show nothing if an "@" follows a "?" or "#": the "@" may end the login's password, or be a part of a password in an
  // option.
  if (/[?#].*@/s.test(address)) return "current value is not shown, as it may have a password";
  const redactedAddress = address.trim().replace(/^([a-z][a-z\d+.-]*:\/\/)?.*@/is, "$1").replace(
    /([?#]).*/s,
    "$1…",
  );
  return `current value is ${JSON.stringify(redactedAddress)}`;
}
