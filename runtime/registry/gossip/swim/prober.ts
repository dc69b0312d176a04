/**
 * The failure detector. It pings one member at a time: directly, then through other members and over TCP.
 *
 * @module
 */

import type { Clock, Timer } from "../../../system/clock.ts";
import { isLoopback } from "../../../system/host_port.ts";
import type { PeerAddress } from "../../../system/peers.ts";
import { below, type Random } from "../../../system/random.ts";
import { afterReading } from "../timers.ts";
import type { Accusation, IndirectPing, MemberInfo, Message, Ping } from "../wire/messages.ts";
import type { GossipNetwork } from "../wire/port.ts";
import type { Member, Members } from "./members.ts";
import { LAN, type Tuning } from "./tuning.ts";

/** Options of {@link Prober}. */
export interface ProberOptions {
  /** Returns this member. */
  readonly self: () => PeerAddress & { readonly name: string };
  /** The others. */
  readonly members: Members;
  /** Clock. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
  /** For pings over TCP. */
  readonly network: Pick<GossipNetwork, "request">;
  /** Differences from memberlist. */
  readonly tuning: Tuning;
  /** Sends a datagram. */
  readonly send: (messages: readonly Message[], to: PeerAddress) => void;
  /** Called when a probe has failed. */
  readonly accuse: (accusation: Accusation) => void;
  /** Called when a member has answered two probes in a row only over TCP. */
  readonly withoutUdp?: ((member: MemberInfo) => void) | undefined;
}

interface Pending {
  readonly ping: Ping;
  nacks: number;
  finish(acked: boolean): void;
}

/** With this many pings waiting for an ack, requests to ping for others are ignored. */
const MAX_PENDING = 1_024;
/** Time to read waiting packets after the event loop was blocked, in ms. */
const READING = 50;
/** The first version of memberlist's protocol that has nacks. */
const NACK_VERSION = 4;

/** Sends pings and waits for their acks. */
export class Prober {
  readonly #options: ProberOptions;
  readonly #pending = new Map<number, Pending>();
  /** The members that have answered their last probe only over TCP. */
  readonly #overTcp = new WeakSet<Member>();
  #sequence: number;
  #probing = false;
  /** Lifeguard's local health multiplier: a member that misses packets itself gives others more time. */
  #slowdown = 1;

  constructor(options: ProberOptions) {
    this.#options = options;
    // Acks name no sender. With a random start, recorded acks of other members do not match.
    this.#sequence = below(options.random, 2 ** 31);
  }

  /** Makes probes wait longer (above 0) or less long (below 0). */
  slowDown(change: number): void {
    this.#slowdown = Math.min(LAN.maxSlowdown, Math.max(1, this.#slowdown + change));
  }

  /** Probes the next member, unless a probe is in progress. */
  probe(): void {
    const { members, self, network, tuning, send, accuse, withoutUdp } = this.#options;
    const member = this.#probing ? undefined : members.nextToProbe();
    if (member === undefined) return;
    this.#probing = true;
    const { info } = member;
    const suspect: Accusation = {
      type: "suspect",
      name: info.name,
      incarnation: info.incarnation,
      from: self().name,
    };
    const timeout = LAN.probeInterval * this.#slowdown;
    let expectedNacks = 0;
    let refused = false;
    let isOverTcp = false;
    const pending = this.#expect(info.name, timeout, (acked) => {
      this.#probing = false;
      fallback.cancel();
      if (this.#overTcp.delete(member) && isOverTcp) withoutUdp?.(info);
      if (isOverTcp) this.#overTcp.add(member);
      if (acked) return this.slowDown(-1);
      if (refused) return accuse({ ...suspect, type: "dead" });
      this.slowDown(expectedNacks === 0 ? 1 : Math.max(0, expectedNacks - pending.nacks));
      accuse(suspect);
    });
    const { ping } = pending;
    const fallback = this.#after(LAN.probeTimeout, async () => {
      for (const helper of members.pick(LAN.indirectChecks, (it) => it !== member && it.state === "alive")) {
        const nack = (helper.info.versions[1] ?? 0) >= NACK_VERSION;
        if (nack) expectedNacks++;
        send([{ ...ping, type: "indirectPing", target: info, nack }], helper.info);
      }
      const reply = await network.request(ping, info, timeout - LAN.probeTimeout);
      isOverTcp = reply.type === "ack" && reply.sequence === ping.sequence;
      if (isOverTcp) pending.finish(true);
      refused = reply.type === "refused" && tuning.trustRefusals;
      // On a network, a firewall may refuse: wait whether another member gets through.
      if (refused && isLoopback(info.ip)) pending.finish(false);
    });
    // A suspected member learns of it with the ping, and refutes with the ack.
    send(member.state === "suspect" ? [suspect, ping] : [ping], info);
  }

  /** Sends messages and a ping in one datagram. Resolves with whether the ack has arrived. */
  deliver(messages: readonly Message[], to: Pick<MemberInfo, "name" | "ip" | "port">): Promise<boolean> {
    return new Promise((resolve) => {
      this.#options.send([...messages, this.#expect(to.name, LAN.probeTimeout, resolve).ping], to);
    });
  }

  /** Pings a member for another one. */
  async relay({ sequence, name, target, nack, source }: IndirectPing, from: PeerAddress): Promise<void> {
    if (this.#pending.size >= MAX_PENDING) return;
    const acked = await this.deliver([], { ...target, name });
    if (acked || nack) this.#options.send([{ type: acked ? "ack" : "nack", sequence }], source ?? from);
  }

  /** Handles an ack or a nack. */
  answered(type: "ack" | "nack", sequence: number): void {
    const pending = this.#pending.get(sequence);
    if (type === "ack") pending?.finish(true);
    else if (pending !== undefined) pending.nacks++;
  }

  #expect(name: string, timeout: number, done: (acked: boolean) => void): Pending {
    const sequence = this.#sequence = (this.#sequence + 1) >>> 0;
    const timer = this.#after(timeout, () => pending.finish(false));
    const pending: Pending = {
      ping: { type: "ping", sequence, name, source: this.#options.self() },
      nacks: 0,
      finish: (acked) => {
        timer.cancel();
        if (this.#pending.delete(sequence)) done(acked);
      },
    };
    this.#pending.set(sequence, pending);
    return pending;
  }

  #after(ms: number, callback: () => void): Timer {
    const { clock, tuning } = this.#options;
    return afterReading(clock, { ms, late: tuning.lateTimer, grace: READING }, callback);
  }
}
