/**
 * Registry records of services. They have Go Micro's JSON format, so that both can share a registry.
 * Source: go-micro `registry/registry.go`.
 *
 * @module
 */

/** Name under which the http broker registers subscriptions. It cannot be called as a service. */
export const BROKER_SERVICE = "micro.http.broker";

/** Maximum depth of value descriptions; deeper ones are left out. */
const MAX_DEPTH = 16;

/** One version of a service, with the nodes that serve it. */
export interface ServiceRecord {
  /** Name of the service. */
  readonly name: string;
  /** Its version. */
  readonly version: string;
  /** Metadata of the service. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Endpoints of the service. */
  readonly endpoints: readonly EndpointRecord[];
  /** Nodes that serve it. */
  readonly nodes: readonly Node[];
}

/** One process that serves a service. */
export interface Node {
  /** Its id, `<service>-<uuid>`. */
  readonly id: string;
  /** Address on which it listens, `host:port`. */
  readonly address: string;
  /**
   * Metadata of the node. `muon` lists its protocols (`muon.v1,mucp,connect`), `protocol` is the one for Go Micro
   * (`mucp`), and `secure` is `true` or `false`. `public` is the URL of the port with the service's own routes.
   * `sidecar` is the URL of the `muon sidecar` that responds to `Debug` calls for the node.
   */
  readonly metadata: Readonly<Record<string, string>>;
}

/** One endpoint of a service. */
export interface EndpointRecord {
  /** Its name, `Greeter.Hello`. */
  readonly name: string;
  /** Description of the input in Go Micro's simple format. `Debug.Describe` returns the full schemas. */
  readonly request: ValueRecord | null;
  /** Description of the output. */
  readonly response: ValueRecord | null;
  /**
   * Metadata of the endpoint. muon's keys are `member`, `kind`, `idempotent`, `readOnly`, `http` (`GET /users/:id`) and
   * `schema` (a hash); Go Micro's are `stream`, `topic` and `subscriber`.
   */
  readonly metadata: Readonly<Record<string, string>>;
}

/** Go Micro's description of a value. */
export interface ValueRecord {
  /** Name of the field or type. */
  readonly name: string;
  /** Its type. */
  readonly type: string;
  /** Its fields. */
  readonly values: readonly ValueRecord[] | null;
}

/**
 * Parses a record that another program may have written. As in Go, `null` means an empty list, map or string. Unknown
 * fields are left out, and the separate `port` of early Go Micro's nodes is appended to the address. The result is a copy.
 *
 * @param value Result of `JSON.parse`.
 * @throws {TypeError} If it is not a record; the message names the wrong field.
 *
 * @example
 * ```ts
 * parseRecord(JSON.parse('{"name":"greeter","version":"1","metadata":null,"endpoints":null,"nodes":null}'));
 * ```
 */
export function parseRecord(value: unknown): ServiceRecord {
  const record = object(value, "");
  return {
    name: string(record.name, "name"),
    version: string(record.version ?? "", "version"),
    metadata: strings(record.metadata, "metadata"),
    endpoints: list(record.endpoints, "endpoints").map((item, i) => parseEndpoint(item, `endpoints[${i}]`)),
    nodes: list(record.nodes, "nodes").map((item, i) => parseNode(item, `nodes[${i}]`)),
  };
}

/**
 * Whether two records are equal. The order of keys does not matter.
 *
 * @example
 * ```ts
 * sameRecord(record, { ...record, version: "2" }); // false
 * ```
 */
export function sameRecord(a: ServiceRecord, b: ServiceRecord): boolean {
  return a === b || canonical(a) === canonical(b);
}

function canonical(value: unknown): string {
  return JSON.stringify(
    value,
    (_key, inner) =>
      typeof inner === "object" && inner !== null && !Array.isArray(inner)
        ? Object.fromEntries(Object.entries(inner).sort(([x], [y]) => x < y ? -1 : 1))
        : inner,
  );
}

/**
 * Whether a value is a record as {@link parseRecord} returns it, whose service has a name and whose nodes have an id
 * and an address. Copies nothing.
 */
export function isRecord(value: unknown): value is ServiceRecord {
  return isObject(value) && isName(value.name) && typeof value.version === "string" &&
    isStrings(value.metadata) &&
    Array.isArray(value.endpoints) && value.endpoints.every(isEndpoint) &&
    Array.isArray(value.nodes) && value.nodes.every(isNode);
}

function isNode(value: unknown): boolean {
  return isObject(value) && isName(value.id) && isName(value.address) && isStrings(value.metadata) &&
    value.port === undefined;
}

function isEndpoint(value: unknown): boolean {
  return isObject(value) && typeof value.name === "string" && isStrings(value.metadata) &&
    isValue(value.request, 0) && isValue(value.response, 0);
}

function isValue(value: unknown, depth: number): boolean {
  if (value === null) return true;
  if (depth > MAX_DEPTH || !isObject(value)) return false;
  const { name, type, values } = value;
  return typeof name === "string" && typeof type === "string" &&
    (values === null || Array.isArray(values) && values.every((inner) => isValue(inner, depth + 1)));
}

/** Whether a value is an object, but not `null` or an array. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isName(value: unknown): boolean {
  return typeof value === "string" && value !== "";
}

function isStrings(value: unknown): boolean {
  if (!isObject(value)) return false;
  for (const key in value) if (typeof value[key] !== "string") return false;
  return true;
}

/** Parses a node as {@link parseRecord} does. `at` is its path in the record, for error messages. */
export function parseNode(value: unknown, at: string): Node {
  const node = object(value, at);
  return {
    id: string(node.id, `${at}.id`),
    address: withPort(string(node.address, `${at}.address`), node.port),
    metadata: strings(node.metadata, `${at}.metadata`),
  };
}

/** Go Micro before 1.8 stored the port in a separate field, and IPv6 addresses without brackets. */
function withPort(address: string, port: unknown): string {
  if (typeof port !== "number" || !(port > 0)) return address;
  return address.includes(":") && !address.startsWith("[") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Parses an endpoint as {@link parseRecord} does. `at` is its path in the record, for error messages. */
export function parseEndpoint(value: unknown, at: string): EndpointRecord {
  const endpoint = object(value, at);
  return {
    name: string(endpoint.name, `${at}.name`),
    request: parseValue(endpoint.request, `${at}.request`, 0),
    response: parseValue(endpoint.response, `${at}.response`, 0),
    metadata: strings(endpoint.metadata, `${at}.metadata`),
  };
}

function parseValue(value: unknown, at: string, depth: number): ValueRecord | null {
  if (value === null || value === undefined || depth > MAX_DEPTH) return null;
  const record = object(value, at);
  return {
    name: typeof record.name === "string" ? record.name : "",
    type: typeof record.type === "string" ? record.type : "",
    values: Array.isArray(record.values)
      ? record.values.flatMap((item, i): ValueRecord | [] =>
        parseValue(item, `${at}.values[${i}]`, depth + 1) ?? []
      )
      : null,
  };
}

function object(value: unknown, at: string): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new TypeError(
    `${at === "" ? "Registry record" : `Registry record's ${at}`} must be an object: current value is ${
      shown(value)
    }`,
  );
}

/** Formats any value for an error message, with at most 100 characters. */
export function shown(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch {
    // A bigint or a circular reference.
  }
  text ??= String(value);
  return text.length > 100 ? `${text.slice(0, 100)}…` : text;
}

function string(value: unknown, at: string): string {
  if (typeof value !== "string") {
    throw new TypeError(
      `Registry record's ${at} must be a string: current value is ${shown(value)}`,
    );
  }
  return value;
}

function list(value: unknown, at: string): readonly unknown[] {
  if (value === null || value === undefined) return [];
  if (!Array.isArray(value)) {
    throw new TypeError(`Registry record's ${at} must be a list: current value is ${shown(value)}`);
  }
  return value;
}

function strings(value: unknown, at: string): Record<string, string> {
  if (value === null || value === undefined) return {};
  const map = object(value, at);
  return Object.fromEntries(Object.keys(map).map((key) => [key, string(map[key] ?? "", `${at}.${key}`)]));
}
