/**
 * Addresses of servers: `scheme://user:password@host:port,host:port/path?option=value`. A part that an engine does not
 * use is an error.
 *
 * @module
 */

/** What the addresses of one engine look like. */
export interface AddressForm {
  /** Name of the engine, for errors: `Redis`. */
  readonly engine: string;
  /** Completes the sentence "Address of Redis must be …". */
  readonly usage: string;
  /** The port of a server without one. */
  readonly port: number;
  /** The schemes: whether each demands TLS, and its own default port, if it has one. */
  readonly schemes: Readonly<Record<string, { readonly secure: boolean; readonly port?: number }>>;
  /**
   * Whether each server of a list is a whole URL, as for etcd and NATS. If not, the scheme and the login stand once, before
   * the list, and a password may contain commas.
   *
   * @default {false}
   */
  readonly urls?: boolean;
  /** Whether an address may be `unix://user:password@/path/of/socket?option=value`. @default {false} */
  readonly sockets?: boolean;
  /** The paths that mean something, without their first slash. @default {none} */
  readonly path?: RegExp;
  /** The options after `?`, each with the values that it takes. `"any"`: the engine checks them. @default {none} */
  readonly options?: Readonly<Record<string, RegExp>> | "any";
}

/** One server of an address. */
export interface Server {
  /** Its name or IP address, without brackets. */
  readonly host: string;
  /** Its port. */
  readonly port: number;
  /** Whether it must be reached over TLS. One without a scheme must if any other server of the list must. */
  readonly secure: boolean;
  /** The path of its Unix socket, in place of the host and the port. @default {it is reached over TCP} */
  readonly socket?: string | undefined;
}

/** An address, with its escapes decoded. */
export interface Address {
  /** At least one server. */
  readonly servers: readonly Server[];
  /** Whether any server must be reached over TLS. */
  readonly secure: boolean;
  /** The user; `""`: none. */
  readonly user: string;
  /** The password; `""`: none. */
  readonly password: string;
  /** The path without its first slash. */
  readonly path: string;
  /** The options after `?`. */
  readonly options: ReadonlyMap<string, string>;
  /** The servers as `host:port, host:port`, for logs and errors. */
  readonly text: string;
}

/** Values of an option that must not be empty. */
export const TEXT = /./s;
/** Values of an option that is on or off. */
export const BOOLEAN = /^(true|false)$/;
/** Values of an option that is a whole number. */
export const COUNT = /^\d{1,15}$/;

const URL_PARTS = /^(?:([a-z][a-z\d+.-]*):\/\/)?(?:([^/?#]*)@)?([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?$/is;
const SOCKET_PARTS = /^unix:(?:\/\/([^/?#]*@)?)?(\/[^/?#@][^?#@]*)(\?[^#]*)?$/is;
const SERVER = /^(\[[^\]]+\]|[^:\s\\]+)(?::(\d*))?$/;

/** What is wrong with an address. Its message has no part of the address. */
class Problem extends Error {}

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid, or has a part that the form does not allow. The message has no secret.
 *
 * @example
 * ```ts
 * parseAddress("ann:secret@a,b:7000", { engine: "Redis", usage: "host:port", port: 6379, schemes: {} }).text;
 * // "a:6379, b:7000"
 * ```
 */
export function parseAddress(address: string, form: AddressForm): Address {
  try {
    return form.sockets && /^\s*unix:\//i.test(address) ? parseSocket(address, form) : parse(address, form);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    const why = error.message === "" ? "" : `. ${error.message}`;
    throw new TypeError(`Address of ${form.engine} must be ${form.usage}: ${describe(address)}${why}`);
  }
}

/** Returns a server as `host:port`, with brackets around an IPv6 address, or as `unix://` and the path of its socket. */
export function hostAndPort({ host, port, socket }: Pick<Server, "host" | "port" | "socket">): string {
  if (socket !== undefined) return `unix://${socket}`;
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

function parse(address: string, form: AddressForm): Address {
  const urls = (form.urls ? address.split(/(?<!\?.*),/s) : [address]).map((url) => {
    if (/^[^?]*,\s*[a-z][a-z\d+.-]*:\/\//i.test(url)) {
      throw new Problem("Write the scheme once, before the list");
    }
    const [whole, name, login = "", hosts = "", path = "", query = ""] = URL_PARTS.exec(url.trim()) ?? [];
    if (whole === undefined) throw new Problem('Write "#" as %23');
    const scheme = name?.toLowerCase();
    if (scheme !== undefined && !Object.hasOwn(form.schemes, scheme)) throw new Problem();
    return { scheme: scheme === undefined ? undefined : form.schemes[scheme], login, hosts, path, query };
  });
  // An unescaped "/" has ended the login early, so what looks like a host is a part of it.
  if (urls.some(({ path }) => path.includes("@"))) throw new Problem('Write "/" in a password as %2F');
  const secure = urls.some(({ scheme }) => scheme?.secure);
  const servers = urls.flatMap(({ scheme, hosts }) =>
    hosts.split(",").map((host) => (
      { ...parseServer(host.trim(), scheme?.port ?? form.port), secure: scheme?.secure ?? secure }
    ))
  );
  const [user = "", ...password] = theOne("logins", urls.map(({ login }) => login)).split(":");
  const path = decode(theOne("paths", urls.map(({ path }) => path)));
  if (path !== "" && !form.path?.test(path)) {
    throw new Problem(form.path ? "" : "A path would not keep data apart: leave it out");
  }
  return {
    servers,
    secure,
    user: decode(user),
    password: decode(password.join(":")),
    path,
    options: parseOptions(urls.at(-1)!.query, form),
    text: servers.map(hostAndPort).join(", "),
  };
}

function parseSocket(address: string, form: AddressForm): Address {
  const [, login = "", path, query = ""] = SOCKET_PARTS.exec(address.trim()) ?? [];
  if (path === undefined) {
    throw new Problem('Write a socket as unix:///absolute/path, with "@" in its path as %40');
  }
  // A client that ignored the socket must not reach another server, so the host is a name that never resolves.
  const parsed = parse(`${login}socket.invalid${query}`, { ...form, urls: false });
  const server = { ...parsed.servers[0]!, socket: decode(path) };
  return { ...parsed, servers: [server], text: hostAndPort(server) };
}

function parseServer(server: string, usual: number): Pick<Server, "host" | "port"> {
  const [, name = "", digits] = SERVER.exec(server) ?? [];
  const host = URL.parse(`http://${name}`)?.hostname;
  const port = digits ? Number(digits) : usual;
  if (host === undefined || port < 1 || port > 65_535) throw new Problem();
  return { host: host.replace(/^\[|\]$/g, ""), port };
}

function parseOptions(query: string, { options: known = {} }: AddressForm): Map<string, string> {
  const options = new Map<string, string>();
  for (const pair of query.split("&").filter((pair) => pair !== "")) {
    const [written = "", ...rest] = pair.split("=");
    const [name, value] = [decode(written), decode(rest.join("="))];
    if (known !== "any" && !Object.hasOwn(known, name)) {
      const names = Object.keys(known).join(", ");
      // An unescaped "?" or "&" makes a part of a password look like an option.
      const isName = /^[\w.-]{1,40}$/.test(name) && rest.length > 0 && !query.includes("@") &&
        ![...options.keys()].some((before) => /pass|secret|token|key/i.test(before));
      const advice = names === "" ? 'It takes no options after "?"' : `Its options are ${names}`;
      throw new Problem(isName ? `It has no option "${name}". ${advice}` : advice);
    }
    if (options.has(name)) throw new Problem("It has an option twice");
    if (known !== "any" && !known[name]!.test(value)) {
      const values = valuesOf(known[name]!);
      throw new Problem(`The value of ${name} is invalid${values === undefined ? "" : `: write ${values}`}`);
    }
    options.set(name, value);
  }
  return options;
}

/** Says which values a pattern takes, if they are words or numbers. */
function valuesOf({ source }: RegExp): string | undefined {
  const digits = /^\^\[1-9\]\\d\{0,(\d+)\}\$$/.exec(source)?.[1];
  if (digits !== undefined) return `a whole number from 1 to ${"9".repeat(Number(digits) + 1)}`;
  if (/^\^\\d(\+|\{[\d,]+\})\$$/.test(source)) return "a whole number";
  return /^\^\(?([\w|-]+)\)?\$$/.exec(source)?.[1]?.replaceAll("|", " or ");
}

/** Returns the part that the servers of a list share. Some may leave it out. */
function theOne(what: string, parts: readonly string[]): string {
  const [one = "", other] = new Set(parts.filter((part) => part !== ""));
  if (other !== undefined) throw new Problem(`Its servers have different ${what}`);
  return one;
}

function decode(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch {
    throw new Problem('Write "%" as %25');
  }
}

/** Shows an invalid address without its login and the values of its options. */
function describe(address: string): string {
  // It cannot be told whether the "@" ends a password, or is a part of one in an option.
  if (/[?#].*@/s.test(address)) return "current value is not shown, as it may have a password";
  const shown = address.trim().replace(/^([a-z][a-z\d+.-]*:\/\/)?.*@/is, "$1").replace(/([?#]).*/s, "$1…");
  return `current value is ${JSON.stringify(shown)}`;
}
