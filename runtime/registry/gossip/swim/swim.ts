/**
 * Which members are alive: SWIM with Lifeguard, as in `state.go` of memberlist v0.5.4. `tuning.ts` lists the
 * differences. The clock, random numbers and the network are passed in.
 *
 * @module
 */

import type { Clock } from "../../../system/clock.ts";
import type { PeerAddress } from "../../../system/peers.ts";
import { below, type Random } from "../../../system/random.ts";
import {
  type Accusation,
  encode,
  MAX_MEMBERS,
  type MemberInfo,
  type MemberState,
  type Message,
} from "../wire/messages.ts";
import type { GossipNetwork, MessageHandler, Reply } from "../wire/port.ts";
import { Broadcasts } from "./broadcasts.ts";
import { isLive, type Member, Members } from "./members.ts";
import { Prober } from "./prober.ts";
import { Suspicion } from "./suspicion.ts";
import { LAN, TUNING, type Tuning } from "./tuning.ts";

/** Options of {@link Swim}. */
export interface SwimOptions {
  /** This member. Its name must be new for each process. */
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
  /** Called for a member that does not fit into the ring. */
  readonly full?: (member: MemberInfo) => void;
  /** Called when a member has answered two probes in a row only over TCP. */
  readonly withoutUdp?: (member: MemberInfo) => void;
  /** Differences from memberlist. @default {TUNING} */
  readonly tuning?: Tuning;
}

/** What happened to a member. */
export type MemberChange = "joined" | "updated" | "dead" | "left" | "removed";

/** Understands the versions 2 to 5 of memberlist's protocol, and speaks 2, its default. */
const VERSIONS = Uint8Array.of(2, 5, 2, 0, 0, 0);
/** Largest step of an incarnation. A forged accusation with the highest number could not be refuted. */
const MAX_STEP = 2 ** 20;
/** Most user messages that wait. Members fetch what they have missed. */
const MAX_USER_MESSAGES = 64;
/** One of the latest dead members is pinged at this interval, in ms. */
const RECONNECT = { interval: 10_000, latest: 64 };
/** Shortest time between two push/pulls that are not scheduled, in ms. */
const EXTRA_PUSH_PULL = 2_000;
/** Members that get this member's own changes directly, without waiting for a round of gossip. */
const DIRECT = 8;

/** One member of a ring. */
export class Swim implements MessageHandler {
  /** The other members. */
  readonly members: Members;
  /** How often this member has seen a suspicion or a death, and refuted one about itself. */
  readonly counts = { suspicion: 0, death: 0, refutation: 0 };
  readonly #options: SwimOptions;
  readonly #tuning: Tuning;
  readonly #prober: Prober;
  readonly #broadcasts = new Broadcasts(MAX_MEMBERS);
  readonly #userMessages = new Broadcasts(MAX_USER_MESSAGES);
  readonly #suspicions = new Map<Member, Suspicion>();
  #self: MemberInfo;
  #size = 1;
  #left = false;
  #gossiping = false;
  #lastPushPull = -Infinity;

  /** Starts a member that is alone. */
  constructor(options: SwimOptions) {
    const { self, random, clock, tuning = TUNING } = this.#options = options;
    this.#tuning = tuning;
    this.#self = { ...self, incarnation: 1, versions: VERSIONS };
    this.members = new Members(random);
    this.#prober = new Prober({
      ...options,
      self: () => this.#self,
      tuning,
      members: this.members,
      send: (messages, to) => this.#send(messages.map(encode), to),
      accuse: (accusation) => this.#accuse(accusation),
    });
    let lastProbe = clock.now();
    this.#every(() => LAN.probeInterval, () => {
      // This process was blocked or asleep: the others may have declared it dead.
      if (clock.now() - lastProbe > LAN.suspicion) this.#pushPull();
      lastProbe = clock.now();
      this.#prober.probe();
    });
    this.#every(
      () => LAN.pushPullInterval * Math.max(1, Math.ceil(Math.log2(this.#size)) - 4),
      () => this.#pushPull(),
    );
    this.#every(() => RECONNECT.interval, () => {
      for (const { info } of this.members.removeEnded(clock.now() - LAN.gossipToTheDead)) {
        options.changed("removed", info);
      }
      void this.#reconnect();
    });
  }

  /** This member. */
  get self(): MemberInfo {
    return this.#self;
  }

  /** Number of live members, with this one. */
  get size(): number {
    return this.#size;
  }

  /** Exchanges the member list with the member at an address. The reply is a `pushPull` if that has worked. */
  async join(address: PeerAddress): Promise<Reply> {
    const reply = await this.#options.network.request(this.#state(this.#size === 1), address);
    if (reply.type !== "pushPull") return reply;
    // What a newcomer learns is no news to the ring.
    const newcomer = this.members.ring.length === 0;
    this.merge(reply.members, { quiet: newcomer });
    if (newcomer && !this.#left) this.#broadcast({ type: "alive", info: this.#self });
    return reply;
  }

  /** Merges another member's list. With `quiet`, its new members are not gossiped. */
  merge(states: readonly MemberState[], { quiet = false } = {}): void {
    for (const { info, state } of states) {
      const { name, incarnation } = info;
      // A newcomer lists suspected members, as everyone else does.
      if (state === "alive" || (state === "suspect" && quiet)) this.#alive(info, quiet);
      if (state === "left") this.#accuse({ type: "dead", name, incarnation, from: name });
      // After a partition, each side says that the other is dead. Give them time to refute.
      else if (state !== "alive") this.#accuse({ type: "suspect", name, incarnation, from: this.#self.name });
    }
  }

  /** Leaves the ring. Resolves when some members have confirmed it, or after the probe timeout. */
  async leave(): Promise<void> {
    this.#left = true;
    const { name, incarnation } = this.#self;
    const goodbye: Accusation = { type: "dead", name, incarnation, from: name };
    this.#broadcast(goodbye);
    await this.#announce([goodbye], () => true);
  }

  /** Changes this member's meta and gossips a user message. Resolves like {@link leave}. */
  async update(meta: Uint8Array, data: Uint8Array): Promise<void> {
    this.#self = { ...this.#self, meta, incarnation: this.#self.incarnation + 1 };
    const messages = [{ type: "alive", info: this.#self }, { type: "user", data }] as const;
    const delivered = this.#announce(messages, this.#options.takesUserMessages);
    this.#broadcast(messages[0]);
    this.spread(this.#self.name, data);
    await delivered;
  }

  /** Changes this member's address or meta. */
  change(fields: Partial<Pick<MemberInfo, "ip" | "meta">>): void {
    if (this.#left) return;
    this.#self = { ...this.#self, ...fields, incarnation: this.#self.incarnation + 1 };
    this.#broadcast({ type: "alive", info: this.#self });
  }

  /**
   * Resolves with whether another process may have a member's address. Such a process ignores a ping for the member's name, and
   * closes the connection at once. A member that is only blocked leaves the connection open.
   */
  async mayBeReplaced(member: MemberInfo): Promise<boolean> {
    if (await this.#prober.deliver([], member)) return false;
    const { network, clock } = this.#options;
    const late = clock.now() + LAN.probeTimeout;
    const ping = { type: "ping", sequence: 0, name: member.name, source: this.#self } as const;
    return (await network.request(ping, member, LAN.probeInterval)).type !== "ack" && clock.now() < late;
  }

  /** Gossips a user message. It replaces an earlier one about the same subject. */
  spread(subject: string, data: Uint8Array): void {
    this.#userMessages.add(subject, encode({ type: "user", data }));
    this.#startGossip();
  }

  receive(message: Message, from: PeerAddress): void {
    switch (message.type) {
      case "ping": {
        const ack = this.respond(message);
        return ack && this.#send([encode(ack)], message.source ?? from);
      }
      case "indirectPing":
        return void this.#prober.relay(message, from);
      case "ack":
      case "nack":
        return this.#prober.answered(message.type, message.sequence);
      case "alive":
        return this.#alive(message.info);
      case "suspect":
      case "dead":
        return this.#accuse(message);
    }
  }

  respond(request: Message): Message | undefined {
    if (request.type === "ping" && (request.name === this.#self.name || request.name === "")) {
      return { type: "ack", sequence: request.sequence };
    }
    if (request.type !== "pushPull") return undefined;
    this.merge(request.members);
    return this.#state(request.join);
  }

  /** Sends messages to some members. Resolves after three acks, so that one dead member delays nothing. */
  #announce(messages: readonly Message[], wanted: (member: MemberInfo) => boolean): Promise<unknown> {
    const enough = Promise.withResolvers<void>();
    let acks = 0;
    const all = this.members.pick(DIRECT, (it) => isLive(it) && wanted(it.info)).map(async ({ info }) => {
      // Where UDP is blocked, the change would otherwise wait for the next push/pull.
      if (!await this.#prober.deliver(messages, info)) await this.#tellOverTcp(info);
      else if (++acks === LAN.fanOut) enough.resolve();
    });
    return Promise.race([enough.promise, Promise.all(all)]);
  }

  async #tellOverTcp(member: MemberInfo): Promise<void> {
    await this.#options.network.request(this.#state(false), member, LAN.probeTimeout);
  }

  #state(join: boolean): Message {
    const self = { info: this.#self, state: this.#left ? "left" : "alive" } as const;
    return { type: "pushPull", join, members: [self, ...this.members.ring] };
  }

  #alive(info: MemberInfo, quiet = false): void {
    const { name, incarnation } = info;
    const self = this.#self;
    if (name === self.name) return incarnation > self.incarnation ? this.#refute(incarnation) : undefined;
    const known = this.members.get(name);
    if (known !== undefined) {
      const step = incarnation - known.info.incarnation;
      if (step <= 0 && !isLive(known)) return void this.#challenge(known, info);
      if (step <= 0 || step > MAX_STEP) return;
      // Of two live members with one name, the first stays. muon's names are unique, so such a member has moved.
      if (isLive(known) && !sameAddress(known.info, info) && !this.#options.takesUserMessages(info)) return;
    }
    const member = known ?? { info, state: "dead", ended: 0, challenged: -Infinity };
    if (!this.members.add(member)) return this.#options.full?.(info);
    const joined = !isLive(member);
    if (joined) this.#size++;
    this.#endSuspicion(member);
    member.info = info;
    member.state = "alive";
    if (!quiet) this.#broadcast({ type: "alive", info });
    this.#options.changed(joined ? "joined" : "updated", info);
    // This process has that member's port now, so the others would get no refusal there.
    if (sameAddress(info, self)) this.#accuse({ type: "dead", name, incarnation, from: self.name });
    // Gossip carries about 150 changes a second. One push/pull carries all.
    if (joined && this.#broadcasts.size > this.#tuning.backlog) this.#pushPull();
  }

  #accuse(accusation: Accusation): void {
    const { type, name, incarnation, from } = accusation;
    const { clock, changed } = this.#options;
    if (name === this.#self.name) return this.#refute(incarnation);
    const member = this.members.get(name);
    if (member === undefined || !isLive(member)) return;
    if (incarnation < member.info.incarnation || incarnation - member.info.incarnation > MAX_STEP) return;
    if (type === "suspect" && this.#suspicions.get(member)?.confirm(from) === false) return;
    member.info = { ...member.info, incarnation };
    this.#broadcast(accusation);
    if (type === "dead") {
      this.#endSuspicion(member);
      member.state = name === from ? "left" : "dead";
      member.ended = clock.now();
      this.#size--;
      if (member.state === "dead") this.counts.death++;
      changed(member.state, member.info);
    } else if (member.state === "alive") {
      member.state = "suspect";
      this.counts.suspicion++;
      const expired = () => this.#accuse(this.#accusation("dead", member));
      this.#suspicions.set(
        member,
        new Suspicion({ clock, size: this.#size, from, late: this.#tuning.lateTimer, expired }),
      );
    }
  }

  #accusation(type: Accusation["type"], { info: { name, incarnation } }: Member): Accusation {
    return { type, name, incarnation, from: this.#self.name };
  }

  #endSuspicion(member: Member): void {
    this.#suspicions.get(member)?.cancel();
    this.#suspicions.delete(member);
  }

  #refute(accused: number): void {
    const step = accused - this.#self.incarnation;
    if (this.#left || step > MAX_STEP) return;
    if (step >= 0) {
      this.#self = { ...this.#self, incarnation: accused + 1 };
      this.counts.refutation++;
      this.#prober.slowDown(1);
    }
    // An old accusation shows that its sender has missed the refutation.
    this.#broadcast({ type: "alive", info: this.#self });
  }

  /**
   * Asks a member that has ended to refute that. A running process does so with its ack. A replayed packet cannot.
   *
   * @returns Whether it has responded.
   */
  async #challenge(member: Member, address: MemberInfo): Promise<boolean> {
    const now = this.#options.clock.now();
    if (now < member.challenged + LAN.probeInterval) return false;
    member.challenged = now;
    return await this.#prober.deliver([this.#accusation("suspect", member)], address);
  }

  /** memberlist forgets dead members, so the two sides of a long partition never meet again. */
  async #reconnect(): Promise<void> {
    const { clock, random } = this.#options;
    const since = clock.now() - this.#tuning.reconnectFor;
    const dead = [...this.members.removed, ...this.members.ring]
      .filter(({ state, ended }) => state === "dead" && ended > since).slice(-RECONNECT.latest);
    const member = dead[below(random, dead.length)];
    if (member !== undefined && await this.#challenge(member, member.info)) await this.join(member.info);
  }

  /** Starts a push/pull with a random member, as soon as the last one is long enough ago. */
  #pushPull(): void {
    const { clock } = this.#options;
    const now = clock.now();
    if (this.#lastPushPull >= now) return;
    this.#lastPushPull = Math.max(now, this.#lastPushPull + EXTRA_PUSH_PULL);
    clock.after(this.#lastPushPull - now, () => {
      for (const { info } of this.members.pick(1, ({ state }) => state === "alive")) void this.join(info);
    });
  }

  #broadcast(message: Accusation | Message & { type: "alive" }): void {
    this.#broadcasts.add(message.type === "alive" ? message.info.name : message.name, encode(message));
    this.#startGossip();
  }

  /** An idle member has no timer for gossip. Its first round starts at once. */
  #startGossip(): void {
    if (this.#gossiping) return;
    this.#gossiping = true;
    this.#options.clock.after(0, () => this.#gossip());
  }

  #gossip(): void {
    const { clock, takesUserMessages } = this.#options;
    const forAll = this.#broadcasts.size > 0;
    const peers = forAll || this.#userMessages.size > 0
      ? this.members.pick(
        LAN.fanOut,
        (it) => forAll ? it.state !== "left" : isLive(it) && takesUserMessages(it.info),
      )
      : [];
    for (const peer of peers) this.#send([], peer.info, isLive(peer) && takesUserMessages(peer.info));
    this.#gossiping = peers.length > 0;
    if (this.#gossiping) clock.after(LAN.gossipInterval, () => this.#gossip());
  }

  /** Sends a datagram, and fills the rest of it with broadcasts. */
  #send(messages: Uint8Array[], to: PeerAddress, withUserMessages = false): void {
    const { network } = this.#options;
    const limit = Math.max(this.#tuning.minRetransmits, LAN.retransmits * String(this.#size).length);
    for (const queue of withUserMessages ? [this.#broadcasts, this.#userMessages] : [this.#broadcasts]) {
      if (queue.size === 0) continue;
      messages.push(
        ...queue.take(messages.reduce((free, { length }) => free - length - 2, network.capacity), limit),
      );
    }
    if (messages.length > 0) network.send(messages, to);
  }

  /** Repeats work. The first wait is random, so that members that start together do not work together. */
  #every(interval: () => number, work: () => void): void {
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
