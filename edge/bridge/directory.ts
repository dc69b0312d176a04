/**
 * Tracks the subscriptions that services on the edge have announced and signed.
 *
 * An idle service does not renew its record, and does not notice if the registry loses that record. So each service is
 * also saved in the store, and a service whose record is missing is asked to register again.
 *
 * @module
 */

import { announcementIn, type SubscriptionAnnouncement, verifiedAnnouncement } from "./wire.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { type EdgeKey, MAX_PROOF_AGE } from "../../runtime/base/system/edge_key.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";
import { kv } from "../../os/kv/bucket.ts";
import { fields, STRING_MAP } from "../../os/shared/fields.ts";

const DAY = 86_400_000;
/** How long a service is remembered after its record has expired, in ms. */
const RETENTION_AFTER_EXPIRY = 30 * DAY;
/** How long a service remains a consumer of its queues after its record has left the registry, in ms. */
export const QUEUE_GRACE_PERIOD = 60_000;
/** The delay between two requests that a service register again, in ms. It doubles from `first` up to `longest`. */
const REREGISTER_BACKOFF = { first: 1_000, longest: 60_000 };

type SignedAnnouncement = Readonly<Record<string, string>>;

const savedAnnouncements = kv(
  "muon.event.edge",
  fields<{ readonly metadata: SignedAnnouncement }>({ metadata: STRING_MAP }),
);

/** A service on the edge, at one address. */
export interface EdgeEntry {
  /** The service's latest announcement of its subscriptions. */
  readonly announcement: SubscriptionAnnouncement;
  /** When the service's record was last seen in the registry, on the monotonic clock. */
  readonly lastListedAt: number;
}

interface DirectoryEntry extends EdgeEntry {
  announcement: SubscriptionAnnouncement;
  signed: SignedAnnouncement;
  lastListedAt: number;
  /** The announcement that is saved in the store. */
  stored?: SubscriptionAnnouncement;
  wake?: { readonly at: number; readonly count: number } | undefined;
}

/** Collects announcements from records and from the store. */
export class EdgeDirectory {
  readonly #context: ResourceContext;
  readonly #key: EdgeKey;
  readonly #entries = new Map<string, DirectoryEntry>();
  /**
   * The announcements in the registry, by service. Each promise resolves to the verified announcement, or to
   * `undefined` if it is not valid.
   */
  readonly #registryAnnouncements = new Map<
    string,
    readonly Promise<{ announcement: SubscriptionAnnouncement; signed: SignedAnnouncement } | undefined>[]
  >();
  #isStoreLoaded = false;
  #isStoreFailing = false;

  constructor(context: ResourceContext, key: EdgeKey) {
    this.#context = context;
    this.#key = key;
  }

  /**
   * Updates the directory with the current records of a service. Returns whether the new or the previous records
   * contain any announcement.
   */
  changed(service: string, records: readonly ServiceRecord[]): boolean {
    const verifications = announcementsOf(records).map(async (signed) => {
      const announcement = await this.#verifyAnnouncement(signed);
      if (announcement?.service === service) return { announcement, signed };
      this.#context.log.error(
        "a record on the edge gets no events: it is not signed with this MUON_EDGE_SECRET",
        { service },
      );
      return undefined;
    });
    return verifications.length === 0
      ? this.#registryAnnouncements.delete(service)
      : Boolean(this.#registryAnnouncements.set(service, verifications));
  }

  /**
   * Returns the known services, the latest announcement first. `missing` lists the services that should now be asked to
   * register again.
   */
  async poll(): Promise<
    { readonly entries: readonly EdgeEntry[]; readonly missing: readonly SubscriptionAnnouncement[] }
  > {
    const { clock } = this.#context.system;
    const results = await Promise.all([...this.#registryAnnouncements.values()].flat());
    const now = clock.now();
    for (const result of results) {
      if (result !== undefined && clock.wall() < result.announcement.until + MAX_PROOF_AGE) {
        this.#add(result.announcement, result.signed).lastListedAt = now;
      }
    }
    const missingAnnouncements: SubscriptionAnnouncement[] = [];
    for (const [name, entry] of this.#entries) {
      const { announcement, wake = { at: now, count: 1 } } = entry;
      if (clock.wall() > announcement.until + RETENTION_AFTER_EXPIRY) this.#entries.delete(name);
      else if (entry.lastListedAt === now || announcement.subscriptions.length === 0) entry.wake = undefined;
      else if (now >= wake.at) {
        entry.wake = { at: now + backoff(REREGISTER_BACKOFF, wake.count), count: wake.count + 1 };
        missingAnnouncements.push(announcement);
      }
    }
    return {
      entries: [...this.#entries.values()].sort((a, b) => b.announcement.time - a.announcement.time),
      missing: missingAnnouncements,
    };
  }

  /**
   * Saves changed announcements in the store. The first call also loads the saved announcements. A failure is logged,
   * and the next call tries again.
   */
  async syncWithStore(): Promise<void> {
    const { use, log, system: { clock } } = this.#context;
    try {
      const bucket = use(savedAnnouncements);
      for await (const { value: { metadata } } of this.#isStoreLoaded ? [] : bucket.list()) {
        const announcement = await this.#verifyAnnouncement(metadata);
        if (announcement !== undefined) this.#add(announcement, metadata).stored = announcement;
      }
      this.#isStoreLoaded = true;
      for (const [name, entry] of this.#entries) {
        const { announcement, stored, signed } = entry;
        // Skip the write if only the signature is new and the saved one is less than a day old, because each new
        // isolate signs its announcement again.
        const isSame = stored !== undefined && announcement.time - stored.time < DAY &&
          JSON.stringify(stored.subscriptions) === JSON.stringify(announcement.subscriptions);
        if (isSame || (stored === undefined && announcement.subscriptions.length === 0)) continue;
        await bucket.set(name, { metadata: signed }, {
          ttl: Math.max(1, Math.ceil(announcement.until + RETENTION_AFTER_EXPIRY - clock.wall())),
        });
        entry.stored = announcement;
      }
      this.#isStoreFailing = false;
    } catch (error) {
      if (!this.#isStoreFailing) log.warn("the store does not keep the subscriptions of the edge", { error });
      this.#isStoreFailing = true;
    }
  }

  #add(announcement: SubscriptionAnnouncement, signed: SignedAnnouncement): DirectoryEntry {
    const name = `${announcement.service}/${announcement.address}`;
    const entry = this.#entries.get(name) ?? { announcement, signed, lastListedAt: -Infinity };
    if (announcement.time >= entry.announcement.time) Object.assign(entry, { announcement, signed });
    this.#entries.set(name, entry);
    return entry;
  }

  async #verifyAnnouncement(signed: SignedAnnouncement): Promise<SubscriptionAnnouncement | undefined> {
    const announcement = await verifiedAnnouncement(signed, this.#key);
    return announcement?.namespace === (this.#context.namespace ?? "") ? announcement : undefined;
  }
}

/** Returns the signed announcements in some records, without verifying them. */
export function announcementsOf(records: readonly ServiceRecord[]): readonly SignedAnnouncement[] {
  return records.flatMap(({ nodes }) => nodes).map(({ metadata }) => announcementIn(metadata)).filter((
    signed,
  ) => signed !== undefined);
}
