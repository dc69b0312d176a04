/**
 * Implements {@link Registry} as a member of a gossip ring.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { sameRecord, type ServiceRecord } from "../../base/model/record/record.ts";
import { mergeRecords } from "../../base/model/record/record_set.ts";
import { MAX_DELAY, type Timer, waitAtMost } from "../../base/system/clock.ts";
import { isLoopback } from "../../base/system/host_port.ts";
import type { Logger } from "../../base/log/log.ts";
import { formatPeer, type PeerAddress, type Peers } from "../../base/system/peers.ts";
import type { System } from "../../base/system/platform.ts";
import { untilAborted } from "../../base/util/async.ts";
import { toHex } from "../../base/util/bytes.ts";
import { counter, gauge } from "../../base/util/metrics_text.ts";
import { RecordHub } from "../internal/hub.ts";
import { byNode, checkDeregistration, checkRegistration, keyOf } from "../internal/registration.ts";
import type { Registry, RegistryEvent, WatchOptions } from "../registry.ts";
import { MissingServiceExplainer } from "./missing_services.ts";
import { Catalogue } from "./catalogue.ts";
import { encodeMemberMeta, revisionOf } from "./record_messages.ts";
import { Replicator } from "./replicator.ts";
import { SeedPort } from "./seed_port.ts";
import { Seeds, type SeedSource } from "./seeds.ts";
import { isLive } from "./swim/members.ts";
import { type MemberChange, Swim } from "./swim/swim.ts";
import { StoppableClock } from "./timers.ts";
import { MAX_MEMBERS, type MemberInfo } from "./wire/messages.ts";
import type { GossipPort } from "./wire/port.ts";

/** A live member of a ring. */
export interface GossipMember {
  /** The member's name. The names of muon's members begin with `muon-`. */
  readonly name: string;
  /** The `ip:port` at which the member receives gossip. */
  readonly address: string;
}

/** The `gossip` registry. Disposing it leaves the ring. */
export interface GossipRegistry extends Registry {
  /** `ip:port` at which other members reach this one. */
  readonly address: string;
  /** Returns the live members, this one first. */
  members(): GossipMember[];
}

/** Options of {@link RingRegistry}. */
export interface RingRegistryOptions {
  /** Clock and random numbers. */
  readonly system: System;
  /** Resolves host names. */
  readonly peers: Peers;
  /** The open gossip port. The registry closes it. */
  readonly port: GossipPort;
  /** The address at which other members reach the gossip port. */
  readonly address: PeerAddress;
  /**
   * The default address that the gossip port tried to listen on first. It is set only if no setting fixes the port.
   * @default {a setting names it}
   */
  readonly defaultPort?: PeerAddress | undefined;
  /** Returns a current IP address of the machine, preferably the given address. @default {a setting names the address} */
  readonly currentIp?: ((chosen: string) => string | undefined) | undefined;
  /** Provides the seeds: the members to contact first. */
  readonly source: SeedSource;
  /** Logs changes of membership, and network problems. */
  readonly log: Logger;
}

/** Timeouts for waiting for other members, in ms: at startup, and for each later operation. */
const TIMEOUTS = { start: 3_000, operation: 1_000 };
/** How often a member checks that its machine still has its address, in ms. */
const ADDRESS_CHECK_INTERVAL = 5_000;
/** Shortest time between two warnings about UDP, in ms. */
const UDP_WARNING_INTERVAL = 600_000;
const NO_UDP_WARNING =
  "gossip over UDP does not get through, so changes of services arrive late: open the gossip ports of both members for UDP, " +
  "and check --gossip_advertise";

type LookupOptions = { readonly signal?: AbortSignal | undefined };

/** The gossip registry. It combines the membership protocol, the replication of records, and the watches. */
export class RingRegistry implements GossipRegistry {
  readonly name = "gossip";
  readonly #options: RingRegistryOptions;
  readonly #timers: StoppableClock;
  readonly #swim: Swim;
  readonly #catalogue: Catalogue;
  readonly #missingServices: MissingServiceExplainer;
  readonly #replicator: Replicator;
  readonly #seeds: Seeds;
  readonly #seedPort: SeedPort | undefined;
  readonly #hub = new RecordHub();
  /** Services whose changes have not been passed to the hub yet. */
  readonly #changedServices = new Set<string>();
  /** The records of this process. Their time to live is checked only in this process, so a renewal sends no message. */
  readonly #ownRecords = new Map<string, { readonly record: ServiceRecord; readonly expiry: Timer }>();
  /**
   * If this member is a seed: until when it waits for an existing ring to find it, on the monotonic clock. The wait is
   * needed because the seed may have just restarted. Another seed that responds may have restarted with it.
   */
  #awaitRingUntil = -Infinity;
  #repairTimer: Timer | undefined;
  #nextChange = Promise.withResolvers<void>();
  #hasWarnedOfLoopback = false;
  #udpWarnedAt = -Infinity;
  #pendingClose: Promise<void> | undefined;

  constructor(options: RingRegistryOptions) {
    const { system: { random, entropy }, port, address, defaultPort, source, log } = this.#options = options;
    const clock = this.#timers = new StoppableClock(options.system.clock);
    // Names sort by start time. If two processes register one node id, the later one wins everywhere.
    const name = `muon-${Math.floor(clock.wall()).toString(36)}-${toHex(entropy.fill(new Uint8Array(6)))}`;
    const catalogue = this.#catalogue = new Catalogue(name, (service) => this.#markChanged(service));
    const swim = this.#swim = new Swim({
      self: { ...address, name, meta: encodeMemberMeta(0) },
      clock,
      random,
      network: port,
      takesUserMessages: (member) => revisionOf(member) !== undefined,
      changed: (change, member) => this.#memberChanged(change, member),
      onRingFull: (member) => port.reject(`the ring is full: it has ${MAX_MEMBERS} members`, member),
      withoutUdp: (member) => this.#warnOfUdp(member),
    });
    this.#missingServices = new MissingServiceExplainer(swim, catalogue);
    const replicator = this.#replicator = new Replicator({ swim, catalogue, port, clock, random });
    this.#seedPort = defaultPort && new SeedPort({ swim, port, defaultAddress: defaultPort, clock, log });
    const foundSelf = (): void => {
      this.#seedPort?.announceTakeoverAllowed();
      if (source.remove === undefined) this.#awaitRingUntil = clock.now() + TIMEOUTS.start;
    };
    this.#seeds = new Seeds({ ...options, swim, clock, random, onSelfIsSeed: foundSelf });
    if (options.currentIp !== undefined) this.#watchOwnAddress();
    port.handler = {
      receive: (message, from) =>
        message.type === "user" ? replicator.receive(message.data, from) : swim.receive(message, from),
      respond(request) {
        if (request.type !== "user") return swim.respond(request);
        const data = replicator.respond(request.data);
        return data && { type: "user", data };
      },
    };
  }

  /** Joins the ring and fetches its records. If that takes long, it continues in the background. */
  async start(): Promise<void> {
    const pendingJoin = this.#seeds.start().then((seed) => {
      const info = seed &&
        this.#swim.members.ring.find(({ info }) => formatPeer(info) === formatPeer(seed))?.info;
      return this.#replicator.repair(info && revisionOf(info) !== undefined ? info : undefined);
    });
    await this.#waitFor([pendingJoin], TIMEOUTS.start);
    // Count a seed's wait from now, because a busy machine may have spent it on the start.
    if (this.#awaitRingUntil > -Infinity) this.#awaitRingUntil = this.#timers.now() + TIMEOUTS.start;
  }

  get address(): string {
    return formatPeer(this.#swim.self);
  }

  get away(): number {
    return this.#seeds.outage?.ms ?? 0;
  }

  get waitsForMissing(): boolean {
    return this.#isAwaitingRing;
  }

  members(): GossipMember[] {
    return [this.#swim.self, ...this.#swim.members.ring.filter(isLive).map(({ info }) => info)]
      .map((info) => ({ name: info.name, address: formatPeer(info) }));
  }

  async register(service: ServiceRecord, { ttl }: { readonly ttl: number }): Promise<void> {
    this.#assertOpen("register");
    const sent = [];
    for (const record of byNode(checkRegistration(service, ttl))) {
      const key = keyOf(record);
      const oldRecord = this.#ownRecords.get(key);
      if (oldRecord === undefined || !sameRecord(oldRecord.record, record)) {
        sent.push(this.#replicator.publish(key, record));
      }
      oldRecord?.expiry.cancel();
      this.#ownRecords.set(key, {
        record,
        expiry: this.#timers.after(Math.min(ttl, MAX_DELAY), () => void this.#withdrawRecord(key)),
      });
      if (this.#hasWarnedOfLoopback || !isOnLoopback(record) || isLoopback(this.#swim.self.ip)) continue;
      this.#hasWarnedOfLoopback = true;
      this.#options.log.warn(
        "other hosts do not see this service, because it listens on loopback: set --server_address",
        {
          address: record.nodes[0]!.address,
        },
      );
    }
    await this.#waitFor(sent);
  }

  /** Removes only records that this process has registered. Those of other members stay. */
  async deregister(service: ServiceRecord): Promise<void> {
    this.#assertOpen("deregister");
    await this.#waitFor(
      byNode(checkDeregistration(service)).map((record) => this.#withdrawRecord(keyOf(record))),
    );
  }

  async getService(name: string, options: LookupOptions = {}): Promise<ServiceRecord[]> {
    await this.#refresh("getService", { ...options, service: name });
    return this.#throwIfEmptyAndIsolated(this.#hub.get(name));
  }

  async listServices(options: LookupOptions = {}): Promise<{ name: string; version: string }[]> {
    await this.#refresh("listServices", options);
    return this.#throwIfEmptyAndIsolated(this.#hub.list());
  }

  watch(options: WatchOptions = {}): AsyncIterable<RegistryEvent> {
    return this.#hub.watch(options, () => this.#refresh("watch", { service: options.service }));
  }

  whyMissing(service: string): string | undefined {
    const [{ outage }, { recentRejection }] = [this.#seeds, this.#options.port];
    if (outage !== undefined) return `This process cannot join the gossip ring: ${outage.reason}`;
    return this.#missingServices.whyMissing(service) ??
      (recentRejection && `This process has rejected a gossip message ${recentRejection}`);
  }

  metrics(): string {
    const { rejected, ...bytes } = this.#options.port.counts;
    const samplesBy = (label: string, counts: Readonly<Record<string, number>>) =>
      Object.entries(counts).map(([name, value]) => ({ labels: { [label]: name }, value }));
    return [
      gauge({ name: "muon_gossip_members", help: "Live members of the ring." }, [{
        labels: {},
        value: this.#swim.size,
      }]),
      counter(
        { name: "muon_gossip_events_total", help: "Suspicions, deaths and own refutations." },
        samplesBy("event", this.#swim.counts),
      ),
      counter({ name: "muon_gossip_bytes_total", help: "Bytes of gossip." }, samplesBy("direction", bytes)),
      counter({ name: "muon_gossip_rejected_total", help: "Messages that were rejected." }, [{
        labels: {},
        value: rejected,
      }]),
    ].join("");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#pendingClose ??= this.#close();
  }

  async #close(): Promise<void> {
    const { port, source, address } = this.#options;
    this.#hub.close();
    this.#awaitRingUntil = -Infinity;
    this.#nextChange.resolve();
    this.#seeds.stop();
    for (const { expiry } of this.#ownRecords.values()) expiry.cancel();
    await this.#waitFor([this.#swim.leave()]);
    this.#timers.stop();
    port.close();
    await source.remove?.(address);
  }

  async #withdrawRecord(key: string): Promise<void> {
    this.#ownRecords.get(key)?.expiry.cancel();
    if (this.#ownRecords.delete(key)) await this.#replicator.publish(key, undefined);
  }

  #memberChanged(change: MemberChange, member: MemberInfo): void {
    this.#seedPort?.memberChanged(change, member);
    if (change === "joined" && this.#isAwaitingRing) this.#repairSoon();
    if (change === "removed") return this.#catalogue.delete(member.name);
    if (change === "joined" || change === "updated") this.#replicator.check();
    if (change === "updated") return;
    if (change === "dead") this.#missingServices.recordDeath(member.name);
    for (const { name } of this.#catalogue.get(member.name).records) this.#markChanged(name);
    this.#options.log.debug(`gossip member ${change}`, { member: member.name, address: formatPeer(member) });
  }

  get #isAwaitingRing(): boolean {
    return this.#timers.now() < this.#awaitRingUntil;
  }

  /**
   * Schedules one fetch of missing records for all members that have just joined, usually many in one message. Lookups
   * are waiting for their records.
   */
  #repairSoon(): void {
    this.#repairTimer ??= this.#timers.after(0, () => {
      this.#repairTimer = undefined;
      void this.#replicator.repair();
    });
  }

  #warnOfUdp(member: MemberInfo): void {
    if (this.#timers.now() < this.#udpWarnedAt + UDP_WARNING_INTERVAL) return;
    this.#udpWarnedAt = this.#timers.now();
    this.#options.log.warn(NO_UDP_WARNING, { own: this.address, other: formatPeer(member) });
  }

  #watchOwnAddress(): void {
    this.#timers.after(ADDRESS_CHECK_INTERVAL, () => {
      const { address: originalAddress, currentIp, log } = this.#options;
      const oldIp = this.#swim.self.ip;
      // Always ask for the original address again. An interface is not listed while it is disconnected, and the
      // fallback address may belong to a bridge that no other host can reach, so the fallback must not become
      // permanent.
      const ip = currentIp!(originalAddress.ip) ?? oldIp;
      if (ip !== oldIp) {
        log.warn("the addresses of this machine have changed; gossip goes on at another one", {
          old: oldIp,
          ip,
        });
        this.#swim.change({ ip });
      }
      this.#watchOwnAddress();
    });
  }

  #markChanged(service: string): void {
    if (this.#changedServices.size === 0) this.#timers.after(0, () => this.#flushChangedServices());
    this.#changedServices.add(service);
  }

  /**
   * Passes the changed services to the hub. The records of each service are merged once, however many of them have
   * changed.
   */
  #flushChangedServices(): void {
    const visibleRecords = [...this.#changedServices].flatMap((service) => this.#catalogue.recordsOf(service))
      .filter(([record, owner]) => this.#isVisible(record, owner)).map(([record]) => record);
    this.#hub.replace(mergeRecords(visibleRecords), { services: this.#changedServices });
    if (this.#changedServices.size === 0) return;
    this.#changedServices.clear();
    this.#nextChange.resolve();
    this.#nextChange = Promise.withResolvers();
  }

  /**
   * Whether a record is visible to this process. A loopback address on another host is hidden, because it would lead to
   * the wrong process.
   */
  #isVisible(record: ServiceRecord, owner: string): boolean {
    const { self, members } = this.#swim;
    if (owner === self.name) return true;
    const member = members.get(owner);
    return member !== undefined && isLive(member) && (member.info.ip === self.ip || !isOnLoopback(record));
  }

  /**
   * Waits for changes that were announced but have not arrived yet. A seed that may have just restarted also waits for
   * its ring to find it.
   */
  async #refresh(
    operation: string,
    { signal, service }: LookupOptions & { readonly service?: string | undefined },
  ): Promise<void> {
    this.#assertOpen(operation);
    await untilAborted(this.#waitFor(this.#replicator.fetches), signal);
    this.#flushChangedServices();
    while (this.#isAwaitingRing && !this.#hasRecordsOf(service)) {
      const remainingMs = this.#awaitRingUntil - this.#timers.now();
      await untilAborted(this.#waitFor([this.#nextChange.promise], remainingMs), signal);
    }
  }

  /** Whether a record of the service exists. Without a service name: whether any other member has a record. */
  #hasRecordsOf(service: string | undefined): boolean {
    if (service !== undefined) return this.#hub.get(service).length > 0;
    return this.#swim.members.ring.some(({ info }) => this.#catalogue.get(info.name).records.length > 0);
  }

  /**
   * Returns the results, but throws if they are empty and this member cannot join the ring. Such a member must not
   * claim that nothing is registered.
   */
  #throwIfEmptyAndIsolated<T>(results: T[]): T[] {
    const { outage } = this.#seeds;
    if (results.length > 0 || outage === undefined) return results;
    throw new MuonError("unavailable", `Cannot join the gossip ring: ${outage.reason}`, {
      id: "muon.registry",
    });
  }

  /**
   * Waits for promises for at most `ms`, and keeps the process alive meanwhile. The ring's own sockets and timers do
   * not keep it alive.
   */
  async #waitFor(work: readonly unknown[], ms = TIMEOUTS.operation): Promise<void> {
    if (work.length === 0) return;
    await waitAtMost(this.#options.system.clock, ms, Promise.all(work), { background: false });
  }

  #assertOpen(operation: string): void {
    if (this.#pendingClose === undefined) return;
    throw new MuonError("failed_precondition", `The gossip registry is closed: ${operation} cannot be done`, {
      id: "muon.registry",
    });
  }
}

function isOnLoopback({ nodes }: ServiceRecord): boolean {
  return isLoopback(nodes[0]!.address.replaceAll(/^\[|\]?:\d+$/g, ""));
}
