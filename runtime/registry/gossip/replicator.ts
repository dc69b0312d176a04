/**
 * Replicates each member's service records to all other members.
 *
 * A member numbers the changes of its records, and gossips each change. Other members apply a change only on top of the
 * preceding revision, so they always hold a state that the owner really had. If they have missed a revision, or if a
 * change is too large for a datagram, they fetch a snapshot from the sender. The latest revision is also in the
 * member's meta, which members written in Go forward too. Comparing it with the stored revision shows what is missing
 * after a join, lost packets or a partition.
 *
 * @module
 */

import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { PeerAddress } from "../../base/system/peers.ts";
import type { Random } from "../../base/system/random.ts";
import { keyOf } from "../internal/registration.ts";
import { type Catalogue, RECORD_LIMITS } from "./catalogue.ts";
import {
  decodeRecordMessage,
  encodeMemberMeta,
  encodeRecordMessage,
  lendsPort,
  type RecordChange,
  type RecordSnapshot,
  revisionOf,
} from "./record_messages.ts";
import { isLive, type RingMember } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";
import type { GossipPort } from "./wire/port.ts";

/** Options of {@link Replicator}. */
export interface ReplicatorOptions {
  /** This member's instance of the membership protocol. */
  readonly swim: Swim;
  /** Stores the records of all members. */
  readonly catalogue: Catalogue;
  /** Sends requests, and counts invalid responses. */
  readonly port: Pick<GossipPort, "capacity" | "request" | "reject">;
  /** Times the fetches of missing records. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
}

/** Average time to wait for a change to arrive by gossip before it is fetched, in ms. */
const FETCH_DELAY = 1_000;
/** Timeout of a fetch, in ms. */
const FETCH_TIMEOUT = 3_000;
/** Limits of one fetch: how many members' records it requests, and after how many bytes of records the response ends. */
const FETCH_PAGE_LIMITS = { owners: 1_000, bytes: RECORD_LIMITS.member };
/** Maximum size of the JSON in a datagram and on a TCP stream, in bytes. */
const MAX_JSON_BYTES = { datagram: 65_536, stream: 3 * RECORD_LIMITS.member };
/** Maximum number of concurrent fetches that are triggered by a missed revision or a notice. */
const MAX_FETCHES = 16;
/** Bytes of a datagram that are left free for the owner's `alive` message and a ping. */
const RESERVED_DATAGRAM_BYTES = 300;

/** Keeps a catalogue up to date. */
export class Replicator {
  readonly #options: ReplicatorOptions;
  readonly #fetches = new Map<string, { revision: number; from: PeerAddress; done?: Promise<void> }>();
  #isRepairScheduled = false;

  constructor(options: ReplicatorOptions) {
    this.#options = options;
  }

  /** The fetches of changes that other members have announced. */
  get fetches(): readonly unknown[] {
    return [...this.#fetches.values()].map(({ done }) => done);
  }

  /**
   * Sets or deletes a record of this member. Resolves when a few members have received the change, or have failed to
   * respond.
   *
   * @throws {RangeError} Synchronously, if the records are too large.
   */
  publish(key: string, record: ServiceRecord | undefined): Promise<void> {
    const { swim, catalogue, port } = this.#options;
    const nextRevision = { owner: swim.self.name, revision: catalogue.get(swim.self.name).revision + 1 };
    const change: RecordChange = record === undefined
      ? { type: "delete", ...nextRevision, key }
      : { type: "put", ...nextRevision, record };
    this.#applyChange(change);
    // Estimate the size conservatively: a character takes up to 3 bytes in UTF-8.
    const data = 3 * JSON.stringify(change).length > MAX_JSON_BYTES.datagram
      ? undefined
      : encodeRecordMessage(change);
    const fitsInDatagram = data !== undefined && data.length <= port.capacity - RESERVED_DATAGRAM_BYTES;
    return swim.update(
      encodeMemberMeta(nextRevision.revision, lendsPort(swim.self)),
      fitsInDatagram ? data : encodeRecordMessage({ type: "notice", ...nextRevision }),
    );
  }

  /** Handles a user message from a datagram. Throws if the message is invalid. */
  receive(data: Uint8Array, from: PeerAddress): void {
    const { swim, catalogue, port } = this.#options;
    const change = decodeRecordMessage(data, MAX_JSON_BYTES.datagram);
    if (change === undefined || !("owner" in change) || !this.#isNew(change)) return;
    const { owner, revision } = change;
    if (change.type === "notice" || revision > catalogue.get(owner).revision + 1) {
      return this.#fetchAndAnnounce(change, from);
    }
    this.#applyChange(change);
    swim.spread(
      owner,
      data.length <= port.capacity - RESERVED_DATAGRAM_BYTES
        ? data
        : encodeRecordMessage({ type: "notice", owner, revision }),
    );
  }

  /** Responds to a user message on a TCP stream. Throws if the message is invalid. */
  respond(data: Uint8Array): Uint8Array | undefined {
    const request = decodeRecordMessage(data, MAX_JSON_BYTES.stream);
    if (request?.type !== "fetch") return undefined;
    const snapshots: RecordSnapshot[] = [];
    let bytes = 0;
    for (const { owner, revision } of request.known.slice(0, FETCH_PAGE_LIMITS.owners)) {
      const { size, ...snapshot } = this.#options.catalogue.get(owner);
      if (snapshot.revision <= revision) continue;
      snapshots.push(snapshot);
      if ((bytes += size) >= FETCH_PAGE_LIMITS.bytes) break;
    }
    return encodeRecordMessage({ type: "snapshots", snapshots });
  }

  /**
   * Schedules a fetch of the records that are still missing a moment from now. Call this method when a member has
   * joined or changed.
   */
  check(): void {
    const { swim, clock, random } = this.#options;
    if (this.#isRepairScheduled) return;
    this.#isRepairScheduled = true;
    clock.after(FETCH_DELAY * (0.5 + random.next()), async () => {
      await this.repair();
      this.#isRepairScheduled = false;
      if (swim.members.ring.some((member) => this.#hasNewerRevision(member))) this.check();
    });
  }

  /**
   * Fetches missing records, page by page, until none is missing or a round returns nothing new.
   *
   * @param source The member to fetch from first. It should have just responded. @default {a random one}
   */
  async repair(source?: PeerAddress): Promise<void> {
    const { members } = this.#options.swim;
    while (true) {
      const outdatedOwners = members.pick(
        FETCH_PAGE_LIMITS.owners,
        (member) => this.#hasNewerRevision(member),
      ).map(({ info }) => info);
      if (outdatedOwners.length === 0) return;
      const owners = outdatedOwners.map(({ name }) => name);
      // Try another member first and the owner only as a fallback, so that not all members query the owner at once.
      const firstSource = source ??
        members.pick(1, (member) => isLive(member) && revisionOf(member.info) !== undefined)[0]!.info;
      if (
        !await this.#fetchSnapshots(owners, firstSource) &&
        !await this.#fetchSnapshots(owners, outdatedOwners[0]!)
      ) return;
    }
  }

  #hasNewerRevision(member: RingMember): boolean {
    return isLive(member) &&
      (revisionOf(member.info) ?? 0) > this.#options.catalogue.get(member.info.name).revision;
  }

  #isNew({ owner, revision }: RecordChange | RecordSnapshot): boolean {
    const member = this.#options.swim.members.get(owner);
    return member !== undefined && isLive(member) && revision > this.#options.catalogue.get(owner).revision;
  }

  #applyChange(change: RecordChange & { type: "put" | "delete" }): void {
    const { catalogue } = this.#options;
    const key = change.type === "put" ? keyOf(change.record) : change.key;
    const records = catalogue.get(change.owner).records.filter((record) => keyOf(record) !== key);
    catalogue.set({ ...change, records: change.type === "put" ? [...records, change.record] : records });
  }

  /**
   * Fetches a change from its sender, and only then announces the change to others. This way, a member serves fetches
   * only for the members that it gossips to.
   */
  #fetchAndAnnounce({ owner, revision }: RecordChange, from: PeerAddress): void {
    const { swim, catalogue } = this.#options;
    const runningFetch = this.#fetches.get(owner);
    if (runningFetch !== undefined && revision > runningFetch.revision) {
      Object.assign(runningFetch, { revision, from });
    }
    if (runningFetch !== undefined || this.#fetches.size >= MAX_FETCHES) return;
    const pendingFetch = this.#fetches.set(owner, { revision, from }).get(owner)!;
    pendingFetch.done = (async () => {
      while (
        catalogue.get(owner).revision < pendingFetch.revision &&
        await this.#fetchSnapshots([owner], pendingFetch.from)
      ) {
        swim.spread(
          owner,
          encodeRecordMessage({ type: "notice", owner, revision: catalogue.get(owner).revision }),
        );
      }
      this.#fetches.delete(owner);
    })();
  }

  /** Fetches the snapshots of some owners from one member. Returns whether the response contained a newer revision. */
  async #fetchSnapshots(owners: readonly string[], from: PeerAddress): Promise<boolean> {
    const { catalogue, port } = this.#options;
    const knownRevisions = owners.map((owner) => ({ owner, revision: catalogue.get(owner).revision }));
    const reply = await port.request(
      { type: "user", data: encodeRecordMessage({ type: "fetch", known: knownRevisions }) },
      from,
      FETCH_TIMEOUT,
    );
    try {
      const response = reply.type === "user"
        ? decodeRecordMessage(reply.data, MAX_JSON_BYTES.stream)
        : undefined;
      for (const snapshot of response?.type === "snapshots" ? response.snapshots : []) {
        if (this.#isNew(snapshot)) catalogue.set(snapshot);
      }
    } catch (error) {
      port.reject(error, from);
    }
    return knownRevisions.some(({ owner, revision }) => catalogue.get(owner).revision > revision);
  }
}
