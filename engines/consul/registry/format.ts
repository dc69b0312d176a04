/**
 * Records as services of Consul. Go Micro keeps a record in tags, each a letter, `-`, and JSON that is compressed with
 * zlib, in hexadecimal: `v` for the version, `t` for each label of the node, `e` for each endpoint. Its first releases
 * wrote `=` and plain JSON. muon adds `m`, for what that leaves out. Source: go-micro `registry/consul/encoding.go`.
 *
 * @module
 */

import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { isObject, type ServiceRecord } from "../../../runtime/model/record/record.ts";
import { foreignRecord } from "../../../runtime/registry/foreign.ts";
import { checkRegistration } from "../../../runtime/registry/registration.ts";
import { fromHex, text, toHex, utf8 } from "../../../runtime/util/bytes.ts";
import { compress, decompress } from "../../../runtime/util/compression.ts";

/** Most bytes of all tags of a node. Consul's servers take entries of 512 KiB. */
const MAX_TAGS = 400_000;
/** Most bytes that come out of one tag. */
const MAX_JSON = 1_048_576;
/** Most characters of the tags that are remembered, and of their texts. */
const REMEMBERED = 8_388_608;
/** The name of a service in a namespace of muon. */
const IN_NAMESPACE = /^muon-([a-z][a-z\d-]*)_(.+)$/;
/** The names that Consul can look up. */
const NAME = /^\w[\w.-]*$/;
/** A tag of Go Micro's: `78` begins zlib's format. */
const PACKED = /^[vtem]-78(?:[\da-f]{2})+$/;
const PLAIN = /^(?:v=|[te]=\{)/;

/** One node of a service, as an agent has it. */
export interface ConsulService {
  /** Its id at its agent. */
  readonly ID: string;
  /** Name of the service. */
  readonly Service: string;
  /** Its host; empty for that of the agent. */
  readonly Address: string;
  /** Its port. */
  readonly Port: number;
  /** Its tags. */
  readonly Tags: readonly string[] | null;
  /** Its labels. */
  readonly Meta: Readonly<Record<string, string>> | null;
  /** Its share of calls while all checks pass, and while a check warns. @default {1 for both} */
  readonly Weights?: { readonly Passing: number; readonly Warning: number } | null;
  /** The index of its last change. Only the catalog has it. */
  readonly ModifyIndex?: number;
}

/** An entry of `/v1/health/service`. */
export interface ConsulEntry {
  /** The agent. */
  readonly Node: { readonly Node: string; readonly Address: string };
  /** The node. */
  readonly Service: ConsulService;
  /** The checks of both. */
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
  /** The texts of tags. The nodes of a service have mostly the same, and each read returns all of them. */
  readonly #unpacked = new Map<string, string>();
  #remembered = 0;

  /** @param options Those of the registry's address. */
  constructor(namespace: string | undefined, options: ReadonlyMap<string, string>) {
    this.#namespace = namespace;
    this.#options = options;
  }

  /** Returns the name of a service in Consul; `undefined` if it cannot have one. */
  nameInConsul(service: string): string | undefined {
    const name = this.#namespace === undefined ? service : `muon-${this.#namespace}_${service}`;
    return NAME.test(name) && this.nameInMuon(name) === service ? name : undefined;
  }

  /** Returns the name in muon of one of Consul's services; `undefined` for other namespaces, and for Consul itself. */
  nameInMuon(name: string): string | undefined {
    const [, namespace, service = name] = IN_NAMESPACE.exec(name) ?? [];
    return namespace === this.#namespace && name !== "consul" ? service : undefined;
  }

  /**
   * Returns a record with one node as a service, without its id.
   *
   * @throws {RangeError} If Consul cannot hold its name, or it is too large.
   */
  async encode(
    { name, version, metadata, endpoints, nodes }: ServiceRecord,
  ): Promise<Omit<ConsulService, "ID">> {
    const node = nodes[0]!;
    const Service = this.nameInConsul(name);
    if (Service === undefined) {
      throw new RangeError(
        'Name of a service in Consul must have only letters, digits, ".", "-" and "_", and be neither "consul" nor like ' +
          `"muon-NAMESPACE_NAME": current value is ${JSON.stringify(name)}`,
      );
    }
    const Tags = await Promise.all([
      pack("v", version),
      pack("m", JSON.stringify({ id: node.id, metadata })),
      ...Object.entries(node.metadata).map(([key, value]) => pack("t", JSON.stringify({ [key]: value }))),
      ...endpoints.map((endpoint) => pack("e", JSON.stringify(endpoint))),
    ]);
    const size = Tags.join().length;
    if (size > MAX_TAGS) {
      throw new RangeError(
        `Record of service "${name}" must fit into ${MAX_TAGS} bytes of tags: it has ${size}; split the service`,
      );
    }
    // The address of a node on another transport, such as a subject of NATS, has no port.
    const [, bracketed, host, port = 0] = /^(?:\[(.+)\]|([^:/]+)):([1-9]\d{0,4})$/.exec(node.address) ?? [];
    const Meta = Object.fromEntries(
      Object.entries({ version, ...node.metadata }).filter(fitsMeta).slice(0, 64),
    );
    return { Service, Address: bracketed ?? host ?? node.address, Port: Number(port), Tags, Meta };
  }

  /**
   * Returns the record of an entry, whatever its checks say.
   *
   * @throws {TypeError | SyntaxError | RangeError} If it has Go Micro's tags, but they are invalid.
   */
  async decode({ Node, Service, Checks }: ConsulEntry): Promise<ServiceRecord> {
    const name = this.nameInMuon(Service.Service) ?? "";
    const host = Service.Address || Node.Address;
    const address = Service.Port > 0
      ? hostAndPort({ host: host.replace(/^\[|\]$/g, ""), port: Service.Port })
      : host;
    const tags = (Service.Tags ?? []).filter((tag) => PACKED.test(tag) || PLAIN.test(tag));
    const warns = Checks?.some(({ Status }) => Status === "warning");
    const share = Service.Weights?.[warns ? "Warning" : "Passing"] ?? 1;
    const weight: Record<string, string> = share === 1 ? {} : { weight: String(share) };
    // Others write tags such as "v=2", too.
    if (tags.every((tag) => tag.startsWith("v="))) {
      const { version = tags[0]?.slice(2), ...metadata } = { ...weight, ...Service.Meta };
      const hints = [metadata.protocol, ...Service.Tags ?? [], ...(Checks ?? []).map(({ Type }) => Type)];
      // Ids are unique only at one agent, and are often the service's name.
      const id = `${Service.ID}@${Node.Node}`;
      return foreignRecord({ service: name, version, id, address, metadata, hints }, this.#options);
    }
    const texts: Record<string, string[]> = { v: [], m: [], t: [], e: [] };
    for (const tag of tags) texts[tag[0]!]!.push(this.#unpacked.get(tag) ?? await this.#unpack(tag));
    const { id = Service.ID, metadata } = JSON.parse(texts.m![0] ?? "{}");
    const labels = texts.t!.map((json) => JSON.parse(json)).filter(isObject).flatMap(Object.entries);
    return checkRegistration({
      name,
      version: texts.v![0] ?? "",
      metadata,
      endpoints: texts.e!.map((json) => JSON.parse(json)),
      nodes: [{ id, address, metadata: { ...weight, ...Object.fromEntries(labels) } }],
    }, 1);
  }

  async #unpack(tag: string): Promise<string> {
    if (tag[1] === "=") return tag.slice(2);
    const bytes = await decompress(fromHex(tag.slice(2)), { format: "deflate", limit: MAX_JSON });
    if (bytes === undefined) throw new RangeError(`a tag holds more than ${MAX_JSON} bytes`);
    if (this.#remembered > REMEMBERED) {
      this.#unpacked.clear();
      this.#remembered = 0;
    }
    const unpacked = text(bytes);
    this.#unpacked.set(tag, unpacked);
    this.#remembered += tag.length + unpacked.length;
    return unpacked;
  }
}

async function pack(letter: string, content: string): Promise<string> {
  return `${letter}-${toHex(await compress(utf8(content), "deflate"))}`;
}

/** Consul refuses a registration with any other label. The tags have all of them. */
function fitsMeta([key, value]: readonly [string, string]): boolean {
  return /^(?!consul-)[\w-]{1,128}$/.test(key) && utf8(value).length <= 512;
}
