/**
 * The timings of the membership protocol, in ms.
 *
 * @module
 */

/** memberlist's `DefaultLANConfig`. */
export const LAN_CONFIG = {
  /** Time between two probes. */
  probeInterval: 1_000,
  /** How long to wait for an ack before trying indirect pings and TCP. */
  probeTimeout: 500,
  /** Number of members that are asked to ping a member that does not respond. */
  indirectChecks: 3,
  /** A member that seems unhealthy itself waits up to this many probe intervals for an ack. */
  maxSlowdown: 8,
  /** Minimum suspicion timeout. It grows with log10 of the ring's size. */
  suspicion: 4_000,
  /** The timeout of a suspicion that no member confirms is this many times longer than the minimum. */
  unconfirmedFactor: 6,
  /** Number of confirmations that reduce a suspicion timeout to its minimum. */
  confirmations: 2,
  /** How many times a message is sent, per decimal digit of the ring's size. */
  retransmits: 4,
  /** Time between two rounds of gossip. */
  gossipInterval: 200,
  /** Number of members that each round of gossip is sent to. */
  fanOut: 3,
  /** How long dead members still receive gossip, so that they can refute the report of their death. */
  gossipToTheDead: 30_000,
  /** Time between two exchanges of the whole member list. It grows in rings of more than 32 members. */
  pushPullInterval: 30_000,
} as const;

/** The settings in which muon differs from memberlist. None of them changes the wire format. */
export interface Tuning {
  /** Whether a member is declared dead immediately if no member reaches it and its TCP port refuses connections. */
  readonly trustRefusals: boolean;
  /**
   * Minimum number of times that each member sends a message. With 4 times, about 2 % of the members miss the message;
   * with 8 times, 0.03 %.
   */
  readonly minRetransmits: number;
  /** If a timeout fires later than this, in ms, the packets that have arrived are read before a member is accused. */
  readonly lateTimer: number;
  /** How long dead members are pinged, so that a partition can heal. */
  readonly reconnectFor: number;
  /** If more broadcasts than this are queued, new members are learned through a push/pull instead of gossip. */
  readonly backlog: number;
}

/** The default tuning. `swim_test.ts` shows what happens without each setting. */
export const DEFAULT_SWIM_TUNING: Tuning = {
  trustRefusals: true,
  minRetransmits: 8,
  lateTimer: 100,
  reconnectFor: 24 * 3_600_000,
  backlog: 100,
};
