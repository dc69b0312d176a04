/**
 * Translates between muon's records and Consul's services.
 *
 * Go Micro stores a record in tags. Each tag is a letter, a `-`, and zlib-compressed JSON in hexadecimal. The letter is
 * `v` for the version, `t` for each label of the node, and `e` for each endpoint. The first releases of Go Micro wrote
 * `=` and plain JSON instead. muon adds the tag `m`, for the node's id and the service's metadata, which Go Micro's
 * tags leave out. Source: go-micro `registry/consul/encoding.go`.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { isObject, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { checkRegistration, foreignRecord } from "../../../runtime/registry/driver.ts";
import { fromHex, text, toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { compress, decompress } from "../../../runtime/base/util/compression.ts";

/** The maximum size of all tags of a node together, in bytes. Consul's servers accept entries of up to 512 KiB. */
const MAX_TAGS_BYTES = 400_000;
/** The maximum size of one tag after decompression, in bytes. */
const MAX_UNPACKED_TAG_BYTES = 1_048_576;
/** The maximum size of the cache of decompressed tags, in characters. Both the tags and their texts count. */
const MAX_CACHED_CHARS = 8_388_608;
/** Matches the Consul name of a service in a muon namespace, and captures the namespace and the service. */
const NAMESPACED_NAME = /^muon-([a-z][a-z\d-]*)_(.+)$/;
/** Matches the service names that Consul can look up. */
const VALID_NAME = /^\w[\w.-]*$/;
/** Matches a compressed tag of Go Micro. `78` is the first byte of zlib's format. */
const PACKED_TAG = /^[vtem]-78(?:[\da-f]{2})+$/;
const PLAIN_TAG = /^(?:v=|[te]=\{)/;

/** One node of a service, as it is registered at an agent. */
export interface ConsulService {
  /** The id of the registration, unique at its agent. */
  readonly ID: string;
  /** Name of the service. */
  readonly Service: string;
  /** The node's host. If empty, the agent's host is used. */
  readonly Address: string;
  /** The node's port. */
  readonly Port: number;
  /** The node's tags, which hold the record in Go Micro's format. */
  readonly Tags: readonly string[] | null;
  /** The node's labels. */
  readonly Meta: Readonly<Record<string, string>> | null;
  /** The node's load-balancing weight while all its checks pass, and while a check has a warning. @default {1 for both} */
  readonly Weights?: { readonly Passing: number; readonly Warning: number } | null;
  /** The Consul index of the last change to the registration. Only entries from the catalog have it. */
  readonly ModifyIndex?: number;
}

/** An entry of `/v1/health/service`. */
export interface ConsulEntry {
  /** The agent at which the service is registered. Consul calls the agent's machine a node. */
  readonly Node: { readonly Node: string; readonly Address: string };
  /** The registered instance of the service, which muon calls a node. */
  readonly Service: ConsulService;
  /** The health checks of the agent and of the service instance. */
  readonly Checks: readonly { readonly Status: string; readonly Type?: string }[] | null;
}

/** Whether a node may be called. A node with a warning still serves. */
export function isServing({ Checks }: ConsulEntry): boolean {
  return !Checks?.some(({ Status }) => Status === "critical");
}

/** Translates between records and Consul's services, for one namespace of muon. */
export class ConsulFormat {
  readonly #namespace: string | undefined;
  readonly #options: ReadonlyMap<string, string>;
  /**
   * A cache from each compressed tag to its text. It pays off because the nodes of a service have mostly the same tags,
   * and each read returns all of them.
   */
  readonly #unpackedTags = new Map<string, string>();
  #cachedCharCount = 0;

  /** @param options The query options of the registry's address. */
  constructor(namespace: string | undefined, options: ReadonlyMap<string, string>) {
    this.#namespace = namespace;
    this.#options = options;
  }

  /** Returns the name that a service has in Consul, or `undefined` if the service cannot have a valid name there. */
  nameInConsul(service: string): string | undefined {
    const name = this.#namespace === undefined ? service : `muon-${this.#namespace}_${service}`;
    return VALID_NAME.test(name) && this.nameInMuon(name) === service ? name : undefined;
  }

  /**
   * Returns muon's name for a Consul service. Returns `undefined` for a service of another namespace, and for Consul
   * itself.
   */
  nameInMuon(name: string): string | undefined {
    const [, namespace, service = name] = NAMESPACED_NAME.exec(name) ?? [];
    return namespace === this.#namespace && name !== "consul" ? service : undefined;
  }

  /**
   * Converts a record with one node to a Consul service, without the service's id.
   *
   * @throws {RangeError} If the name is not valid in Consul, or the record is too large.
   */
  async encode(
    { name, version, metadata, endpoints, nodes }: ServiceRecord,
  ): Promise<Omit<ConsulService, "ID">> {
    const node = nodes[0]!;
    const consulServiceName = this.nameInConsul(name);
    if (consulServiceName === undefined) {
      throw new RangeError(
        'Name of a service in Consul must have only letters, digits, ".", "-" and "_", and be neither "consul" nor like ' +
          `"muon-NAMESPACE_NAME": current value is ${JSON.stringify(name)}`,
      );
    }
    const packedTags = await Promise.all([
      packTag("v", version),
      packTag("m", JSON.stringify({ id: node.id, metadata })),
      ...Object.entries(node.metadata).map(([key, value]) => packTag("t", JSON.stringify({ [key]: value }))),
      ...endpoints.map((endpoint) => packTag("e", JSON.stringify(endpoint))),
    ]);
    const size = packedTags.join().length;
    if (size > MAX_TAGS_BYTES) {
      throw new RangeError(
        `Record of service "${name}" must fit into ${MAX_TAGS_BYTES} bytes of tags: it has ${size}; split the service`,
      );
    }
    // The address of a node on another transport, such as a subject of NATS, has no port.
    const [, bracketedHost, host, port = 0] = /^(?:\[(.+)\]|([^:/]+)):([1-9]\d{0,4})$/.exec(node.address) ??
      [];
    const serviceMetadata = Object.fromEntries(
      Object.entries({ version, ...node.metadata }).filter(isValidMetaEntry).slice(0, 64),
    );
    return {
      Service: consulServiceName,
      Address: bracketedHost ?? host ?? node.address,
      Port: Number(port),
      Tags: packedTags,
      Meta: serviceMetadata,
    };
  }

  /**
   * Converts an entry to a record, regardless of whether its checks pass.
   *
   * @throws {TypeError | SyntaxError | RangeError} If the entry has Go Micro's tags, but they are invalid.
   */
  async decode({ Node, Service, Checks }: ConsulEntry): Promise<ServiceRecord> {
    const serviceName = this.nameInMuon(Service.Service) ?? "";
    const host = Service.Address || Node.Address;
    const address = Service.Port > 0
      ? hostAndPort({ host: host.replace(/^\[|\]$/g, ""), port: Service.Port })
      : host;
    const tags = (Service.Tags ?? []).filter((tag) => PACKED_TAG.test(tag) || PLAIN_TAG.test(tag));
    const hasWarning = Checks?.some(({ Status }) => Status === "warning");
    const consulWeight = Service.Weights?.[hasWarning ? "Warning" : "Passing"] ?? 1;
    const weightMetadata: Record<string, string> = consulWeight === 1 ? {} : { weight: String(consulWeight) };
    // Treat an entry that has only `v=` tags, or none of Go Micro's, as foreign: other programs also write tags such as
    // "v=2".
    if (tags.every((tag) => tag.startsWith("v="))) {
      const { version = tags[0]?.slice(2), ...metadata } = { ...weightMetadata, ...Service.Meta };
      const protocolHints = [
        metadata.protocol,
        ...Service.Tags ?? [],
        ...(Checks ?? []).map(({ Type }) => Type),
      ];
      // Add the agent's name, because a service id is unique only at one agent, and is often just the service's name.
      const id = `${Service.ID}@${Node.Node}`;
      return foreignRecord(
        { service: serviceName, version, id, address, metadata, hints: protocolHints },
        this.#options,
      );
    }
    const textsByTagKind: Record<string, string[]> = { v: [], m: [], t: [], e: [] };
    for (const tag of tags) {
      textsByTagKind[tag[0]!]!.push(this.#unpackedTags.get(tag) ?? await this.#unpackTag(tag));
    }
    const { id = Service.ID, metadata } = JSON.parse(textsByTagKind.m![0] ?? "{}");
    const metadataEntries = textsByTagKind.t!.map((json) => JSON.parse(json)).filter(isObject).flatMap(
      Object.entries,
    );
    return checkRegistration({
      name: serviceName,
      version: textsByTagKind.v![0] ?? "",
      metadata,
      endpoints: textsByTagKind.e!.map((json) => JSON.parse(json)),
      nodes: [{ id, address, metadata: { ...weightMetadata, ...Object.fromEntries(metadataEntries) } }],
    }, 1);
  }

  async #unpackTag(tag: string): Promise<string> {
    if (tag[1] === "=") return tag.slice(2);
    const bytes = await decompress(fromHex(tag.slice(2)), {
      format: "deflate",
      limit: MAX_UNPACKED_TAG_BYTES,
    });
    if (bytes === undefined) throw new RangeError(`a tag holds more than ${MAX_UNPACKED_TAG_BYTES} bytes`);
    if (this.#cachedCharCount > MAX_CACHED_CHARS) {
      this.#unpackedTags.clear();
      this.#cachedCharCount = 0;
    }
    const unpackedText = text(bytes);
    this.#unpackedTags.set(tag, unpackedText);
    this.#cachedCharCount += tag.length + unpackedText.length;
    return unpackedText;
  }
}

async function packTag(letter: string, content: string): Promise<string> {
  return `${letter}-${toHex(await compress(utf8(content), "deflate"))}`;
}

/**
 * Whether Consul accepts a label in `Meta`. Consul refuses a whole registration for one invalid label. Leaving a label
 * out loses nothing, because the tags hold all labels.
 */
function isValidMetaEntry([key, value]: readonly [string, string]): boolean {
  return /^(?!consul-)[\w-]{1,128}$/.test(key) && utf8(value).length <= 512;
}
