/**
 * The timings of the membership protocol, in ms.
 *
 * @module
 */

/** memberlist's `DefaultLANConfig`. */
export const LAN = {
  /** Time between two probes. */
  probeInterval: 1_000,
  /** Wait for an ack, before other members and TCP are tried. */
  probeTimeout: 500,
  /** Members that are asked to ping a member that does not respond. */
  indirectChecks: 3,
  /** A member that seems unhealthy itself waits up to this many intervals for an ack. */
  maxSlowdown: 8,
  /** Shortest suspicion. It grows with log10 of the ring's size. */
  suspicion: 4_000,
  /** A suspicion that no member confirms is this many times longer. */
  unconfirmedFactor: 6,
  /** Confirmations that make a suspicion as short as possible. */
  confirmations: 2,
  /** How often a message is sent, for each decimal digit of the ring's size. */
  retransmits: 4,
  /** Time between two rounds of gossip. */
  gossipInterval: 200,
  /** Members that get each round. */
  fanOut: 3,
  /** How long dead members still get gossip, so that they can refute. */
  gossipToTheDead: 30_000,
  /** Time between two exchanges of the whole member list. It grows above 32 members. */
  pushPullInterval: 30_000,
} as const;

/** Where muon differs from memberlist. None of it changes the wire format. */
export interface Tuning {
  /** Whether a member is dead at once if nobody reaches it and its TCP port refuses connections. */
  readonly trustRefusals: boolean;
  /** Fewest times that a message is sent. If each member sends it 4 times, about 2 % miss it; with 8, 0.03 %. */
  readonly minRetransmits: number;
  /** A timer that is later than this lets waiting packets be read before it accuses a member. */
  readonly lateTimer: number;
  /** How long dead members are pinged, so that a partition can heal. */
  readonly reconnectFor: number;
  /** With more broadcasts than this waiting, new members are learned by push/pull. */
  readonly backlog: number;
}

/** The defaults. `swim_test.ts` shows what happens without each. */
export const TUNING: Tuning = {
  trustRefusals: true,
  minRetransmits: 8,
  lateTimer: 100,
  reconnectFor: 24 * 3_600_000,
  backlog: 100,
};
