/**
 * The failure detector. It pings one member at a time: directly, then through other members and over TCP.
 *
 * @module
 */

import type { Clock, Timer } from "../../../base/system/clock.ts";
import { isLoopback } from "../../../base/system/host_port.ts";
import type { PeerAddress } from "../../../base/system/peers.ts";
import { below, type Random } from "../../../base/system/random.ts";
import { afterWithReadGrace } from "../timers.ts";
import type { Accusation, GossipMessage, IndirectPing, MemberInfo, Ping } from "../wire/messages.ts";
import type { GossipNetwork } from "../wire/port.ts";
import type { MemberList, RingMember } from "./members.ts";
import { LAN_CONFIG, type Tuning } from "./tuning.ts";

/** Options of {@link Prober}. */
export interface ProberOptions {
  /** Returns this member. */
  readonly self: () => PeerAddress & { readonly name: string };
  /** The other members of the ring. */
  readonly members: MemberList;
  /** Times the probes. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
  /** Sends pings over TCP. */
  readonly network: Pick<GossipNetwork, "request">;
  /** The settings in which muon differs from memberlist. */
  readonly tuning: Tuning;
  /** Sends a datagram. */
  readonly send: (messages: readonly GossipMessage[], to: PeerAddress) => void;
  /** Called when a probe has failed. */
  readonly accuse: (accusation: Accusation) => void;
  /** Called when a member responds only over TCP. */
  readonly withoutUdp?: ((member: MemberInfo) => void) | undefined;
}

interface PendingPing {
  readonly ping: Ping;
  nacks: number;
  finish(acked: boolean): void;
}

/** Maximum number of pings that wait for an ack. At this limit, other members' requests for indirect pings are ignored. */
const MAX_PENDING_PINGS = 1_024;
/** Extra time for reading the packets that arrived while the event loop was blocked, in ms. */
const PACKET_READ_GRACE = 50;
/** Number of pings that must all be lost before UDP counts as blocked. */
const UDP_CHECK_PINGS = 16;
/** The first version of memberlist's protocol that has nacks. */
const NACK_VERSION = 4;

/** Sends pings and waits for their acks. */
export class Prober {
  readonly #options: ProberOptions;
  readonly #pendingPingsBySequence = new Map<number, PendingPing>();
  /** The members that responded to their last probe only over TCP. */
  readonly #tcpOnlyMembers = new WeakSet<RingMember>();
  #lastSequenceNumber: number;
  #isProbing = false;
  /** Lifeguard's local health multiplier. A member that misses packets itself waits longer for the acks of others. */
  #localHealthMultiplier = 1;

  constructor(options: ProberOptions) {
    this.#options = options;
    // Start with a random sequence number. An ack does not name its sender, so recorded acks of other members could
    // otherwise match.
    this.#lastSequenceNumber = below(options.random, 2 ** 31);
  }

  /**
   * Adjusts the multiplier for the probe timeout: a positive `change` makes probes wait longer, and a negative `change`
   * shortens the wait.
   */
  slowDown(change: number): void {
    this.#localHealthMultiplier = Math.min(
      LAN_CONFIG.maxSlowdown,
      Math.max(1, this.#localHealthMultiplier + change),
    );
  }

  /** Probes the next member, unless a probe is in progress. */
  probe(): void {
    const { members, self, network, tuning, send, accuse } = this.#options;
    const member = this.#isProbing ? undefined : members.nextToProbe();
    if (member === undefined) return;
    this.#isProbing = true;
    const { info } = member;
    const suspectAccusation: Accusation = {
      type: "suspect",
      name: info.name,
      incarnation: info.incarnation,
      from: self().name,
    };
    const timeout = LAN_CONFIG.probeInterval * this.#localHealthMultiplier;
    let expectedNacks = 0;
    let wasRefused = false;
    let isOverTcp = false;
    const pendingPing = this.#createPendingPing(info.name, timeout, (acked) => {
      this.#isProbing = false;
      fallbackTimer.cancel();
      if (this.#tcpOnlyMembers.delete(member) && isOverTcp) void this.#checkUdp(info);
      if (isOverTcp) this.#tcpOnlyMembers.add(member);
      if (acked) return this.slowDown(-1);
      if (wasRefused) return accuse({ ...suspectAccusation, type: "dead" });
      this.slowDown(expectedNacks === 0 ? 1 : Math.max(0, expectedNacks - pendingPing.nacks));
      accuse(suspectAccusation);
    });
    const { ping } = pendingPing;
    const fallbackTimer = this.#startTimer(LAN_CONFIG.probeTimeout, async () => {
      for (
        const helper of members.pick(
          LAN_CONFIG.indirectChecks,
          (other) => other !== member && other.state === "alive",
        )
      ) {
        const supportsNack = (helper.info.versions[1] ?? 0) >= NACK_VERSION;
        if (supportsNack) expectedNacks++;
        send([{ ...ping, type: "indirectPing", target: info, nack: supportsNack }], helper.info);
      }
      const reply = await network.request(ping, info, timeout - LAN_CONFIG.probeTimeout);
      isOverTcp = reply.type === "ack" && reply.sequence === ping.sequence;
      if (isOverTcp) pendingPing.finish(true);
      wasRefused = reply.type === "refused" && tuning.trustRefusals;
      // Fail the probe immediately only on loopback. On a network, the refusal may come from a firewall, so wait to see
      // whether another member gets through.
      if (wasRefused && isLoopback(info.ip)) pendingPing.finish(false);
    });
    // Send the suspicion along with the ping, so that a suspected member can refute it with its ack.
    send(member.state === "suspect" ? [suspectAccusation, ping] : [ping], info);
  }

  /** Sends messages and a ping in one datagram. Resolves with `true` if the ack arrives in time. */
  deliver(
    messages: readonly GossipMessage[],
    to: Pick<MemberInfo, "name" | "ip" | "port">,
  ): Promise<boolean> {
    return new Promise((resolve) => {
      this.#options.send([
        ...messages,
        this.#createPendingPing(to.name, LAN_CONFIG.probeTimeout, resolve).ping,
      ], to);
    });
  }

  /** Pings a member over UDP and TCP at once. The datagram has the accusation, which the member refutes with its ack. */
  reaches(member: MemberInfo, accusation: Accusation): Promise<boolean> {
    const { network, send } = this.#options;
    return new Promise((resolve) => {
      const { ping, finish } = this.#createPendingPing(member.name, LAN_CONFIG.probeTimeout, resolve);
      send([accusation, ping], member);
      void network.request(ping, member, LAN_CONFIG.probeTimeout).then(({ type }) => {
        if (type === "ack" || type === "refused" && isLoopback(member.ip)) finish(type === "ack");
      });
    });
  }

  /** Handles a request for an indirect ping: pings the target on behalf of another member, and reports the result. */
  async relay({ sequence, name, target, nack, source }: IndirectPing, from: PeerAddress): Promise<void> {
    if (this.#pendingPingsBySequence.size >= MAX_PENDING_PINGS) return;
    const isAcked = await this.deliver([], { ...target, name });
    if (isAcked || nack) this.#options.send([{ type: isAcked ? "ack" : "nack", sequence }], source ?? from);
  }

  /** Handles an ack or a nack. */
  handleAckOrNack(type: "ack" | "nack", sequence: number): void {
    const pendingPing = this.#pendingPingsBySequence.get(sequence);
    if (type === "ack") pendingPing?.finish(true);
    else if (pendingPing !== undefined) pendingPing.nacks++;
  }

  /** Tells a closed port from lost packets, which also make some probes succeed only over TCP. */
  async #checkUdp(member: MemberInfo): Promise<void> {
    const acks = await Promise.all(Array.from({ length: UDP_CHECK_PINGS }, () => this.deliver([], member)));
    if (!acks.includes(true)) this.#options.withoutUdp?.(member);
  }

  #createPendingPing(name: string, timeout: number, done: (acked: boolean) => void): PendingPing {
    const sequence = this.#lastSequenceNumber = (this.#lastSequenceNumber + 1) >>> 0;
    const timer = this.#startTimer(timeout, () => pendingPing.finish(false));
    const pendingPing: PendingPing = {
      ping: { type: "ping", sequence, name, source: this.#options.self() },
      nacks: 0,
      finish: (acked) => {
        timer.cancel();
        if (this.#pendingPingsBySequence.delete(sequence)) done(acked);
      },
    };
    this.#pendingPingsBySequence.set(sequence, pendingPing);
    return pendingPing;
  }

  #startTimer(ms: number, callback: () => void): Timer {
    const { clock, tuning } = this.#options;
    return afterWithReadGrace(clock, { ms, late: tuning.lateTimer, grace: PACKET_READ_GRACE }, callback);
  }
}
