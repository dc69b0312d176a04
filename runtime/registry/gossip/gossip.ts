/**
 * The `gossip` registry: processes on several hosts find each other without a server. It speaks the protocol of
 * {@link https://github.com/hashicorp/memberlist | memberlist}.
 *
 * - `wire/`: messages, encryption and the port
 * - `swim/`: which members are alive
 * - `replicator.ts`, `catalogue.ts`: their service records
 * - `seeds.ts`, `seed_port.ts`, `local_ring.ts`: how a process finds its first member
 *
 * @module
 */

import { messageOf, MuonError } from "../../base/model/errors.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import {
  currentAddress,
  type HostPort,
  isLoopback,
  LOOPBACK,
  parseAddress,
} from "../../base/system/host_port.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { formatPeer, type PeerAddress, type Peers } from "../../base/system/peers.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { StartError } from "../../base/system/start_error.ts";
import { fromBase64, toHex, utf8 } from "../../base/util/bytes.ts";
import { sha256 } from "../../base/util/sha256.ts";
import { nameIn } from "../../base/system/namespace.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { LocalRing } from "./local_ring.ts";
import { type GossipRegistry, RingRegistry } from "./registry.ts";
import { Envelope } from "./wire/envelope.ts";
import { ipBytes, ipText, isIp } from "./wire/ip.ts";
import { GossipPort } from "./wire/port.ts";

export type { GossipMember, GossipRegistry } from "./registry.ts";

/** Options of {@link createGossipRegistry}. */
export interface GossipRegistryOptions {
  /** Clock, random numbers and the platform. */
  readonly system: System;
  /**
   * Members to join, as `host` or `host:port`. A host name stands for all its IP addresses.
   *
   * @default {none; without `address`, the processes of this user on this host}
   */
  readonly seeds?: readonly string[] | undefined;
  /**
   * `host` or `host:port` to listen on, for UDP and TCP. Without a port, 7946 is used, or any free port if 7946 is in
   * use.
   *
   * @default {every address if a seed is not on loopback, else loopback}
   */
  readonly address?: string | undefined;
  /**
   * `host` or `host:port` at which other members reach this member.
   * @default {where it listens, or the machine's address}
   */
  readonly advertise?: string | undefined;
  /**
   * Keys of 16 or 32 bytes, in base64. The first key is used to encrypt, and all keys are tried to decrypt.
   * @default {none}
   */
  readonly keys?: readonly string[] | undefined;
  /** Name of the ring, up to 255 bytes. Messages with another label are rejected. @default {none} */
  readonly label?: string | undefined;
  /** Each namespace is a ring of its own, with the label `LABEL@NAMESPACE`. @default {none} */
  readonly namespace?: string | undefined;
  /** Allows a ring without a key beyond loopback. Anyone on the network can then register services. @default {false} */
  readonly insecure?: boolean | undefined;
  /** Logs seeds that do not respond, and messages that are rejected. @default {SILENT} */
  readonly log?: Logger;
}

/** memberlist's default port. */
const DEFAULT_PORT = 7946;
const MAKE_KEY_ADVICE = "create one with: openssl rand -base64 32";

/**
 * Joins a gossip ring. Resolves when the ring's records have arrived, when all seeds have failed, or after 3 seconds.
 * The registry keeps trying seeds that do not respond.
 *
 * @throws {StartError} If a key is missing or invalid, or the port cannot be opened.
 * @throws {TypeError} If an address is invalid.
 * @throws {MuonError} `unimplemented`, if the runtime has no sockets.
 *
 * @example
 * ```ts
 * await using registry = await createGossipRegistry({ system, seeds: ["10.0.0.1", "10.0.0.2"], keys: [key] });
 * console.log(registry.members().length, await registry.listServices());
 * ```
 */
export async function createGossipRegistry(options: GossipRegistryOptions): Promise<GossipRegistry> {
  checkOptionNames(options, {
    names: ["system", "seeds", "address", "advertise", "keys", "label", "namespace", "insecure", "log"],
    of: "createGossipRegistry",
    takesMore: true,
  });
  const { system, namespace, log = SILENT } = options;
  const label = nameIn(namespace, options.label ?? "");
  const { platform, clock, entropy } = system;
  const peers = await platform.peers?.();
  if (peers === undefined) {
    throw new MuonError(
      "unimplemented",
      `The gossip registry needs UDP and TCP, and ${platform.runtime} has none: choose another with --registry`,
      { id: "muon.registry" },
    );
  }
  if (utf8(label).length > 255) throw new StartError("--gossip_label must have at most 255 bytes");
  const seeds = (options.seeds ?? []).map((seed) => parseAddress(seed, "Each seed in --registry_address"))
    .map(({ hostname, port }) => ({ hostname, port: port || DEFAULT_PORT }));
  const localRing = seeds.length === 0 && options.address === undefined
    ? new LocalRing(system, log, namespace)
    : undefined;
  const listenAddress = await resolveAddress(options.address ?? defaultHost(seeds), {
    peers,
    flag: "--gossip_address",
  });
  const advertisedAddress = options.advertise === undefined
    ? { ip: ownIp(listenAddress.ip, platform), port: 0 }
    : await resolveAddress(options.advertise, { peers, flag: "--gossip_advertise" });

  const keys = (options.keys ?? []).map(parseKey);
  if (keys.length === 0 && localRing !== undefined) keys.push(await localRing.key());
  if (keys.length === 0 && options.insecure !== true) {
    if (![listenAddress.ip, ...seeds.map(({ hostname }) => hostname)].every(isLoopback)) {
      throw new StartError(
        `Gossip beyond loopback needs a key, or anyone on the network could register services. Set --gossip_key or ` +
          `MUON_GOSSIP_KEY (${MAKE_KEY_ADVICE}), or allow that with --gossip_insecure`,
      );
    }
    log.warn("the gossip ring has no key: every user of this host can join it. Set --gossip_key");
  }

  const envelope = new Envelope({ keys, label, cipher: peers.cipher, entropy });
  const port = new GossipPort({ peers, envelope, clock, log });
  const wantsAnyPort = localRing !== undefined || options.address?.endsWith(":0");
  const boundPort = await openGossipPort(port, {
    ...listenAddress,
    preferred: wantsAnyPort ? 0 : listenAddress.port || DEFAULT_PORT,
  });
  const address = { ip: advertisedAddress.ip, port: advertisedAddress.port || boundPort };
  const seedSource = localRing ?? { list: () => Promise.resolve(seeds) };
  // The default port may be taken over later if no setting fixes the port. A member that has fallen back to a random
  // port cannot be behind a firewall that needs a fixed port.
  const isPortUnconfigured = !wantsAnyPort && listenAddress.port === 0 && advertisedAddress.port === 0 &&
    (options.address === undefined || boundPort !== DEFAULT_PORT);
  const isIpDetected = options.advertise === undefined && advertisedAddress.ip !== listenAddress.ip;
  const currentIp = (chosen: string): string | undefined => {
    const ip = currentAddress(platform, { chosen, listensOn: listenAddress.ip });
    return ip?.includes(":") === chosen.includes(":") ? ip : undefined;
  };
  const registry = new RingRegistry({
    system,
    peers,
    port,
    address,
    defaultPort: isPortUnconfigured ? { ip: listenAddress.ip, port: DEFAULT_PORT } : undefined,
    currentIp: isIpDetected ? currentIp : undefined,
    source: seedSource,
    log,
  });
  await registry.start();
  log.debug("gossip started", { address: registry.address, members: registry.members().length });
  const identities = (keys.length > 0 ? keys.map(toHex) : [""]).map((key) =>
    toHex(sha256(utf8(`${key} ${label}`)))
  );
  return Object.assign(registry, { namespace, identities });
}

function defaultHost(seeds: readonly HostPort[]): string {
  const ip6 = seeds.some(({ hostname }) => hostname.includes(":"));
  if (seeds.every(({ hostname }) => isLoopback(hostname))) return ip6 ? "[::1]" : LOOPBACK;
  return ip6 ? "[::]" : "0.0.0.0";
}

/** Resolves `host:port` to an IP address and a port. IPv4 is preferred. */
async function resolveAddress(
  address: string,
  { peers, flag }: { readonly peers: Peers; readonly flag: string },
): Promise<PeerAddress> {
  const { hostname, port } = parseAddress(address, flag);
  try {
    const ips = isIp(hostname) ? [hostname] : await peers.lookup(hostname);
    return { ip: ipText(ipBytes(ips.find((ip) => !ip.includes(":")) ?? ips[0]!)), port };
  } catch (cause) {
    throw new StartError(`Cannot resolve ${flag} ${address}: ${messageOf(cause)}`, { cause });
  }
}

function ownIp(listenIp: string, platform: Platform): string {
  const ip = listenIp === "0.0.0.0" || listenIp === "::" ? platform.ownAddress?.(listenIp) : listenIp;
  if (ip !== undefined && ip.includes(":") === listenIp.includes(":")) return ip;
  throw new StartError("Cannot find an address at which other hosts reach this one: set --gossip_advertise");
}

/**
 * Decodes a key of 16 or 32 bytes. memberlist also accepts 24 bytes, but Deno has no AES-192-GCM. The error message
 * does not show the key.
 */
function parseKey(encoded: string, index: number): Uint8Array {
  if (/^(?:[a-z\d+/]{22}(?:==)?|[a-z\d+/]{43}=?)$/i.test(encoded)) return fromBase64(encoded);
  throw new StartError(
    `Key ${index + 1} of --gossip_key must be 16 or 32 bytes in base64; ${MAKE_KEY_ADVICE}`,
  );
}

async function openGossipPort(
  gossip: GossipPort,
  { ip, port, preferred }: PeerAddress & { readonly preferred: number },
): Promise<number> {
  try {
    return await gossip.open({ ip, port: preferred });
  } catch (cause) {
    const inUse = (cause as { readonly code?: unknown }).code === "EADDRINUSE";
    if (inUse && port !== preferred) return await openGossipPort(gossip, { ip, port, preferred: port });
    throw new StartError(
      `Cannot listen for gossip on ${formatPeer({ ip, port: preferred })}: ` +
        `${inUse ? "the address is in use" : messageOf(cause)}; choose another with --gossip_address` +
        (inUse && preferred === DEFAULT_PORT
          ? ". If this is a seed, stop the process that has its port, which may be a member"
          : ""),
      { cause },
    );
  }
}

function splitList(text: string | undefined): string[] | undefined {
  return text?.split(",").map((item) => item.trim()).filter((item) => item !== "");
}

const FLAGS = {
  gossip_key: {
    type: "string",
    help: "Key of the ring, in base64; several with commas, the first one encrypts",
  },
  gossip_address: { type: "string", help: "host:port to listen on for gossip, UDP and TCP" },
  gossip_advertise: { type: "string", help: "host:port at which other members reach this one" },
  gossip_label: { type: "string", help: "Name of the ring; messages with another label are rejected" },
  gossip_insecure: { type: "boolean", help: "Allow gossip beyond loopback without a key" },
} as const;

/** The plugin for `--registry gossip`. The address lists the seeds, with commas between them. */
export default definePlugin({
  kind: "registry",
  name: "gossip",
  namespaces: true,
  flags: FLAGS,
  create: ({ address, namespace, options, system, log }) =>
    createGossipRegistry({
      system,
      log,
      namespace,
      seeds: splitList(address),
      keys: splitList(options.gossip_key),
      address: options.gossip_address,
      advertise: options.gossip_advertise,
      label: options.gossip_label,
      insecure: options.gossip_insecure,
    }),
}) as Plugin<"registry", typeof FLAGS>;
