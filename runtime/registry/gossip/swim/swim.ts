/**
 * The membership protocol, which determines which members are alive: SWIM with Lifeguard, as in `state.go` of
 * memberlist v0.5.4. `tuning.ts` lists the differences. The clock, random numbers and the network are passed in.
 *
 * @module
 */

import type { Clock } from "../../../base/system/clock.ts";
import type { PeerAddress } from "../../../base/system/peers.ts";
import { below, type Random } from "../../../base/system/random.ts";
import {
  type Accusation,
  encodeForDatagram,
  type GossipMessage,
  MAX_MEMBERS,
  type MemberInfo,
  type MemberState,
} from "../wire/messages.ts";
import type { GossipNetwork, MessageHandler, Reply } from "../wire/port.ts";
import { BroadcastQueue } from "./broadcasts.ts";
import { isLive, MemberList, type RingMember } from "./members.ts";
import { Prober } from "./prober.ts";
import { Suspicion } from "./suspicion.ts";
import { DEFAULT_SWIM_TUNING, LAN_CONFIG, type Tuning } from "./tuning.ts";

/** Options of {@link Swim}. */
export interface SwimOptions {
  /** The identity of this member. Its name must be different for each process. */
  readonly self: Pick<MemberInfo, "name" | "ip" | "port" | "meta">;
  /** Clock. The member runs as long as its timers fire. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
  /** Sends messages. */
  readonly network: GossipNetwork;
  /** Whether a member reads and forwards user messages. */
  readonly takesUserMessages: (member: MemberInfo) => boolean;
  /** Called for each change of another member. `removed` follows some time after `dead` or `left`. */
  readonly changed: (change: MemberChange, member: MemberInfo) => void;
  /** Called when a member cannot be added because the ring is full. */
  readonly onRingFull?: (member: MemberInfo) => void;
  /** Called when a member responds only over TCP. */
  readonly withoutUdp?: (member: MemberInfo) => void;
  /** The settings in which muon differs from memberlist. @default {TUNING} */
  readonly tuning?: Tuning;
}

/** What happened to a member. */
export type MemberChange = "joined" | "updated" | "dead" | "left" | "removed";

/**
 * The protocol versions that this member announces. It understands versions 2 to 5 of memberlist's protocol, and speaks
 * version 2, which is memberlist's default.
 */
const PROTOCOL_VERSIONS = Uint8Array.of(2, 5, 2, 0, 0, 0);
/**
 * Largest accepted increase of an incarnation number. Without this limit, a forged accusation with the highest possible
 * number could not be refuted.
 */
const MAX_INCARNATION_STEP = 2 ** 20;
/** Maximum number of queued user messages. Dropping more is safe, because members fetch what they have missed. */
const MAX_USER_MESSAGES = 64;
/** Every `interval` ms, one of the `latest` most recently dead members is pinged, to reconnect after a partition. */
const RECONNECT = { interval: 10_000, latest: 64 };
/**
 * Minimum time between two push/pulls (exchanges of the whole member list), in ms. It limits the push/pulls that events
 * trigger in addition to the periodic ones.
 */
const MIN_PUSH_PULL_INTERVAL = 2_000;
/** Number of members to which this member sends its own changes directly, without waiting for a round of gossip. */
const DIRECT_FAN_OUT = 8;

/** Runs the SWIM membership protocol for one member of a gossip ring. */
export class Swim implements MessageHandler {
  /** The other members. */
  readonly members: MemberList;
  /** How many suspicions and deaths this member has seen, and how many accusations against itself it has refuted. */
  readonly counts = { suspicion: 0, death: 0, refutation: 0 };
  readonly #options: SwimOptions;
  readonly #tuning: Tuning;
  readonly #prober: Prober;
  readonly #broadcasts = new BroadcastQueue(MAX_MEMBERS);
  readonly #userMessages = new BroadcastQueue(MAX_USER_MESSAGES);
  readonly #suspicions = new Map<RingMember, Suspicion>();
  /** The members that another member has reported dead, and that this member is pinging. */
  readonly #reportedDead = new Set<RingMember>();
  #self: MemberInfo;
  #liveCount = 1;
  #hasLeft = false;
  #isGossiping = false;
  #lastPushPullAt = -Infinity;

  /** Starts a member that does not know any other member yet. */
  constructor(options: SwimOptions) {
    const { self, random, clock, tuning = DEFAULT_SWIM_TUNING } = this.#options = options;
    this.#tuning = tuning;
    this.#self = { ...self, incarnation: 1, versions: PROTOCOL_VERSIONS };
    this.members = new MemberList(random);
    this.#prober = new Prober({
      ...options,
      self: () => this.#self,
      tuning,
      members: this.members,
      send: (messages, to) => this.#send(messages.map(encodeForDatagram), to),
      accuse: (accusation) => this.#handleAccusation(accusation),
    });
    let lastProbe = clock.now();
    this.#runPeriodically(() => LAN_CONFIG.probeInterval, () => {
      // Exchange member lists if this process was blocked or suspended, because the other members may have declared it
      // dead.
      if (clock.now() - lastProbe > LAN_CONFIG.suspicion) this.#pushPull();
      lastProbe = clock.now();
      this.#prober.probe();
    });
    this.#runPeriodically(
      () => LAN_CONFIG.pushPullInterval * Math.max(1, Math.ceil(Math.log2(this.#liveCount)) - 4),
      () => this.#pushPull(),
    );
    this.#runPeriodically(() => RECONNECT.interval, () => {
      for (const { info } of this.members.removeEnded(clock.now() - LAN_CONFIG.gossipToTheDead)) {
        options.changed("removed", info);
      }
      void this.#reconnect();
    });
  }

  /** The current information about this member. */
  get self(): MemberInfo {
    return this.#self;
  }

  /** Number of live members, including this member. */
  get size(): number {
    return this.#liveCount;
  }

  /**
   * Exchanges member lists with the member at an address. The reply is a `pushPull` message if the exchange has
   * succeeded.
   */
  async join(address: PeerAddress): Promise<Reply> {
    const reply = await this.#options.network.request(this.#pushPullMessage(this.#liveCount === 1), address);
    if (reply.type !== "pushPull") return reply;
    // A newcomer does not gossip the members that it learns about, because the ring already knows them.
    const isNewcomer = this.members.ring.length === 0;
    this.merge(reply.members, { quiet: isNewcomer });
    if (isNewcomer && !this.#hasLeft) this.#broadcast({ type: "alive", info: this.#self });
    return reply;
  }

  /** Merges another member's list into this member's list. With `quiet`, newly learned members are not gossiped. */
  merge(states: readonly MemberState[], { quiet = false } = {}): void {
    for (const { info, state } of states) {
      const { name, incarnation } = info;
      // A newcomer also adds suspected members, so that its list matches the lists of the other members.
      if (state === "alive" || (state === "suspect" && quiet)) this.#handleAlive(info, quiet);
      if (state === "left") this.#handleAccusation({ type: "dead", name, incarnation, from: name });
      // Treat a member that is reported dead only as suspect, so that it has time to refute. After a partition, each
      // side reports the other side as dead.
      else if (state !== "alive") {
        this.#handleAccusation({ type: "suspect", name, incarnation, from: this.#self.name });
      }
    }
  }

  /** Leaves the ring. Resolves when a few members have acknowledged the leave, or after the probe timeout. */
  async leave(): Promise<void> {
    this.#hasLeft = true;
    const { name, incarnation } = this.#self;
    const goodbye: Accusation = { type: "dead", name, incarnation, from: name };
    this.#broadcast(goodbye);
    await this.#announce([goodbye], () => true);
  }

  /** Changes this member's meta and gossips a user message. Resolves like {@link leave}. */
  async update(meta: Uint8Array, data: Uint8Array): Promise<void> {
    this.#self = { ...this.#self, meta, incarnation: this.#self.incarnation + 1 };
    const messages = [{ type: "alive", info: this.#self }, { type: "user", data }] as const;
    const pendingDelivery = this.#announce(messages, this.#options.takesUserMessages);
    this.#broadcast(messages[0]);
    this.spread(this.#self.name, data);
    await pendingDelivery;
  }

  /** Changes this member's address or meta. */
  change(fields: Partial<Pick<MemberInfo, "ip" | "meta">>): void {
    if (this.#hasLeft) return;
    this.#self = { ...this.#self, ...fields, incarnation: this.#self.incarnation + 1 };
    this.#broadcast({ type: "alive", info: this.#self });
  }

  /**
   * Checks whether another process may have taken over a member's address. Such a process ignores a ping for the
   * member's name, and closes the connection at once. In contrast, a member that is only blocked leaves the connection
   * open.
   */
  async mayBeReplaced(member: MemberInfo): Promise<boolean> {
    if (await this.#prober.deliver([], member)) return false;
    const { network, clock } = this.#options;
    const deadline = clock.now() + LAN_CONFIG.probeTimeout;
    const ping = { type: "ping", sequence: 0, name: member.name, source: this.#self } as const;
    return (await network.request(ping, member, LAN_CONFIG.probeInterval)).type !== "ack" &&
      clock.now() < deadline;
  }

  /** Gossips a user message. It replaces an earlier message about the same subject. */
  spread(subject: string, data: Uint8Array): void {
    this.#userMessages.add(subject, encodeForDatagram({ type: "user", data }));
    this.#startGossip();
  }

  receive(message: GossipMessage, from: PeerAddress): void {
    switch (message.type) {
      case "ping": {
        const ack = this.respond(message);
        return ack && this.#send([encodeForDatagram(ack)], message.source ?? from);
      }
      case "indirectPing":
        return void this.#prober.relay(message, from);
      case "ack":
      case "nack":
        return this.#prober.handleAckOrNack(message.type, message.sequence);
      case "alive":
        return this.#handleAlive(message.info);
      case "suspect":
        return this.#handleAccusation(message);
      case "dead":
        return void this.#verifyDeath(message);
    }
  }

  respond(request: GossipMessage): GossipMessage | undefined {
    if (request.type === "ping" && (request.name === this.#self.name || request.name === "")) {
      return { type: "ack", sequence: request.sequence };
    }
    if (request.type !== "pushPull") return undefined;
    this.merge(request.members);
    return this.#pushPullMessage(request.join);
  }

  /** Sends messages directly to a few members. Resolves after three acks, so that a single dead member causes no delay. */
  #announce(messages: readonly GossipMessage[], isWanted: (member: MemberInfo) => boolean): Promise<unknown> {
    const enoughAcks = Promise.withResolvers<void>();
    let ackCount = 0;
    const deliveries = this.members.pick(DIRECT_FAN_OUT, (member) => isLive(member) && isWanted(member.info))
      .map(async ({ info }) => {
        // Fall back to TCP if there is no ack. Where UDP is blocked, the change would otherwise wait for the next
        // push/pull.
        if (!await this.#prober.deliver(messages, info)) await this.#pushStateOverTcp(info);
        else if (++ackCount === LAN_CONFIG.fanOut) enoughAcks.resolve();
      });
    return Promise.race([enoughAcks.promise, Promise.all(deliveries)]);
  }

  async #pushStateOverTcp(member: MemberInfo): Promise<void> {
    await this.#options.network.request(this.#pushPullMessage(false), member, LAN_CONFIG.probeTimeout);
  }

  #pushPullMessage(join: boolean): GossipMessage {
    const self = { info: this.#self, state: this.#hasLeft ? "left" : "alive" } as const;
    return { type: "pushPull", join, members: [self, ...this.members.ring] };
  }

  #handleAlive(info: MemberInfo, quiet = false): void {
    const { name, incarnation } = info;
    const self = this.#self;
    if (name === self.name) return incarnation > self.incarnation ? this.#refute(incarnation) : undefined;
    const existingMember = this.members.get(name);
    if (existingMember !== undefined) {
      const incarnationDifference = incarnation - existingMember.info.incarnation;
      if (incarnationDifference <= 0 && !isLive(existingMember)) {
        return void this.#challenge(existingMember, info);
      }
      if (incarnationDifference <= 0 || incarnationDifference > MAX_INCARNATION_STEP) return;
      // If two live members have the same name, keep the first. The exception is a muon member: its name is unique, so
      // a new address means that the member has moved.
      if (
        isLive(existingMember) && !sameAddress(existingMember.info, info) &&
        !this.#options.takesUserMessages(info)
      ) {
        return;
      }
    }
    const member = existingMember ?? { info, state: "dead", endedAt: 0, challengedAt: -Infinity };
    if (!this.members.add(member)) return this.#options.onRingFull?.(info);
    const hasJoined = !isLive(member);
    if (hasJoined) this.#liveCount++;
    this.#endSuspicion(member);
    member.info = info;
    member.state = "alive";
    if (!quiet) this.#broadcast({ type: "alive", info });
    this.#options.changed(hasJoined ? "joined" : "updated", info);
    // Declare a member dead if it has this process's own address. This process has taken over the port, so other
    // members would never get a refused connection there.
    if (sameAddress(info, self)) this.#handleAccusation({ type: "dead", name, incarnation, from: self.name });
    // Use a push/pull if many broadcasts are queued. Gossip carries only about 150 changes a second, while one
    // push/pull carries all of them.
    if (hasJoined && this.#broadcasts.size > this.#tuning.backlog) this.#pushPull();
  }

  /**
   * Accepts another member's report of a death only if the accused member does not respond here either. The report may
   * come from the other side of a partition that has just healed.
   */
  async #verifyDeath(accusation: Accusation): Promise<void> {
    const member = this.#findAccused(accusation);
    const accuser = this.members.get(accusation.from);
    // An accuser at the same address knows for certain: it is the accused member itself, or has taken over the port.
    if (member !== undefined && (accuser === undefined || !sameAddress(accuser.info, member.info))) {
      if (this.#reportedDead.has(member)) return;
      this.#reportedDead.add(member);
      // Pass the report on at once, so that the waits of the members do not add up.
      this.#broadcast(accusation);
      const responds = await this.#prober.reaches(member.info, accusation);
      this.#reportedDead.delete(member);
      if (responds) return;
    }
    this.#handleAccusation(accusation);
  }

  /** Returns the live member that an accusation is about, unless the accusation is outdated or cannot be refuted. */
  #findAccused({ name, incarnation }: Accusation): RingMember | undefined {
    const member = this.members.get(name);
    if (member === undefined || !isLive(member)) return undefined;
    const incarnationDifference = incarnation - member.info.incarnation;
    return incarnationDifference >= 0 && incarnationDifference <= MAX_INCARNATION_STEP ? member : undefined;
  }

  #handleAccusation(accusation: Accusation): void {
    const { type, name, incarnation, from } = accusation;
    const { clock, changed } = this.#options;
    if (name === this.#self.name) return this.#refute(incarnation);
    const member = this.#findAccused(accusation);
    if (member === undefined) return;
    if (type === "suspect" && this.#suspicions.get(member)?.confirm(from) === false) return;
    member.info = { ...member.info, incarnation };
    this.#broadcast(accusation);
    if (type === "dead") {
      this.#endSuspicion(member);
      member.state = name === from ? "left" : "dead";
      member.endedAt = clock.now();
      this.#liveCount--;
      if (member.state === "dead") this.counts.death++;
      changed(member.state, member.info);
    } else if (member.state === "alive") {
      member.state = "suspect";
      this.counts.suspicion++;
      const declareDead = () => this.#handleAccusation(this.#createAccusation("dead", member));
      this.#suspicions.set(
        member,
        new Suspicion({
          clock,
          size: this.#liveCount,
          from,
          lateTimerThreshold: this.#tuning.lateTimer,
          onExpired: declareDead,
        }),
      );
    }
  }

  #createAccusation(type: Accusation["type"], { info: { name, incarnation } }: RingMember): Accusation {
    return { type, name, incarnation, from: this.#self.name };
  }

  #endSuspicion(member: RingMember): void {
    this.#suspicions.get(member)?.cancel();
    this.#suspicions.delete(member);
  }

  #refute(accusedIncarnation: number): void {
    const incarnationDifference = accusedIncarnation - this.#self.incarnation;
    if (this.#hasLeft || incarnationDifference > MAX_INCARNATION_STEP) return;
    if (incarnationDifference >= 0) {
      this.#self = { ...this.#self, incarnation: accusedIncarnation + 1 };
      this.counts.refutation++;
      this.#prober.slowDown(1);
    }
    // Announce that this member is alive even if the accusation is outdated, because its sender has evidently missed
    // the refutation.
    this.#broadcast({ type: "alive", info: this.#self });
  }

  /**
   * Asks a member that is recorded as dead or left to prove that it is alive. A running process refutes the accusation
   * with its ack, which a replayed packet cannot do.
   *
   * @returns Whether the member has responded.
   */
  async #challenge(member: RingMember, address: MemberInfo): Promise<boolean> {
    const now = this.#options.clock.now();
    if (now < member.challengedAt + LAN_CONFIG.probeInterval) return false;
    member.challengedAt = now;
    return await this.#prober.deliver([this.#createAccusation("suspect", member)], address);
  }

  /**
   * Pings a random dead member, and joins it if it responds. This heals a long partition. memberlist itself forgets
   * dead members, so there the two sides never meet again.
   */
  async #reconnect(): Promise<void> {
    const { clock, random } = this.#options;
    const earliestDeathAt = clock.now() - this.#tuning.reconnectFor;
    const deadMembers = [...this.members.removed, ...this.members.ring]
      .filter(({ state, endedAt }) => state === "dead" && endedAt > earliestDeathAt).slice(
        -RECONNECT.latest,
      );
    const member = deadMembers[below(random, deadMembers.length)];
    if (member !== undefined && await this.#challenge(member, member.info)) await this.join(member.info);
  }

  /** Starts a push/pull with a random member, as soon as enough time has passed since the last push/pull. */
  #pushPull(): void {
    const { clock } = this.#options;
    const now = clock.now();
    if (this.#lastPushPullAt >= now) return;
    this.#lastPushPullAt = Math.max(now, this.#lastPushPullAt + MIN_PUSH_PULL_INTERVAL);
    clock.after(this.#lastPushPullAt - now, () => {
      for (const { info } of this.members.pick(1, ({ state }) => state === "alive")) void this.join(info);
    });
  }

  #broadcast(message: Accusation | GossipMessage & { type: "alive" }): void {
    this.#broadcasts.add(
      message.type === "alive" ? message.info.name : message.name,
      encodeForDatagram(message),
    );
    this.#startGossip();
  }

  /**
   * Starts the rounds of gossip, unless they are running. An idle member has no gossip timer, so its first round starts
   * at once.
   */
  #startGossip(): void {
    if (this.#isGossiping) return;
    this.#isGossiping = true;
    this.#options.clock.after(0, () => this.#gossip());
  }

  #gossip(): void {
    const { clock, takesUserMessages } = this.#options;
    const hasBroadcasts = this.#broadcasts.size > 0;
    const peers = hasBroadcasts || this.#userMessages.size > 0
      ? this.members.pick(
        LAN_CONFIG.fanOut,
        (member) =>
          hasBroadcasts ? member.state !== "left" : isLive(member) && takesUserMessages(member.info),
      )
      : [];
    for (const peer of peers) this.#send([], peer.info, isLive(peer) && takesUserMessages(peer.info));
    this.#isGossiping = peers.length > 0;
    if (this.#isGossiping) clock.after(LAN_CONFIG.gossipInterval, () => this.#gossip());
  }

  /** Sends a datagram, and fills the rest of it with broadcasts. */
  #send(messages: Uint8Array[], to: PeerAddress, withUserMessages = false): void {
    const { network } = this.#options;
    const limit = Math.max(
      this.#tuning.minRetransmits,
      LAN_CONFIG.retransmits * String(this.#liveCount).length,
    );
    for (const queue of withUserMessages ? [this.#broadcasts, this.#userMessages] : [this.#broadcasts]) {
      if (queue.size === 0) continue;
      messages.push(
        ...queue.take(messages.reduce((free, { length }) => free - length - 2, network.capacity), limit),
      );
    }
    if (messages.length > 0) network.send(messages, to);
  }

  /**
   * Runs `work` periodically. The first delay is random, so that members that start together do not all act at the same
   * time.
   */
  #runPeriodically(interval: () => number, work: () => void): void {
    const { clock, random } = this.#options;
    const run = () => {
      work();
      clock.after(interval(), run);
    };
    clock.after(interval() * random.next(), run);
  }
}

function sameAddress(a: PeerAddress, b: PeerAddress): boolean {
  return a.port === b.port && a.ip === b.ip;
}
