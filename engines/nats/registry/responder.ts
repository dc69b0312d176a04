/**
 * The nodes that this process has registered.
 *
 * @module
 */

import type { Msg, Subscription } from "@nats-io/transport-node";
import { sameRecord, type ServiceRecord } from "../../../runtime/model/record/record.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { Nats } from "../client/nats.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { byNode, keyOf } from "../../../runtime/registry/registration.ts";
import { decodeResult, encodeResult, type Subjects } from "./messages.ts";

interface Own {
  readonly record: ServiceRecord;
  readonly expiry: Timer;
}

/** Announces this process's nodes and responds to queries, while the nodes are renewed. */
export class Responder {
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #subjects: Subjects;
  readonly #own = new Map<string, Own>();
  #queries: Subscription | undefined;

  constructor(nats: Nats, clock: Clock, subjects: Subjects) {
    this.#subjects = subjects;
    this.#nats = nats;
    this.#clock = clock;
  }

  /** Adds the record's nodes, or replaces them, for `ttl` ms. Nodes that have not changed are not announced. */
  put(record: ServiceRecord, ttl: number): void {
    this.#queries ??= this.#nats.connection.subscribe(this.#subjects.query, {
      callback: (error, message) => {
        if (error === null) this.#respond(message);
      },
    });
    for (const one of byNode(record)) {
      const known = this.#own.get(keyOf(one))?.record;
      this.#keep(one, ttl);
      if (known === undefined || !sameRecord(known, one)) {
        this.#nats.connection.publish(
          this.#subjects.changes,
          encodeResult(known === undefined ? "create" : "update", one),
        );
      }
    }
  }

  /** Announces all nodes again, as others may have lost them together with their connection. */
  announce(): void {
    for (const { record } of this.#own.values()) {
      this.#nats.connection.publish(this.#subjects.changes, encodeResult("create", record));
    }
  }

  /** Keeps the record's nodes for another `ttl` ms. Returns `false` if they have expired or are others. */
  renew(record: ServiceRecord, ttl: number): boolean {
    const nodes = byNode(record);
    for (const one of nodes) {
      const known = this.#own.get(keyOf(one))?.record;
      if (known === undefined || !sameRecord(known, one)) return false;
    }
    for (const one of nodes) this.#keep(one, ttl);
    return true;
  }

  /** Removes the record's nodes. */
  remove(record: ServiceRecord): void {
    for (const one of byNode(record)) {
      const own = this.#own.get(keyOf(one));
      if (own === undefined) continue;
      own.expiry.cancel();
      this.#own.delete(keyOf(one));
      this.#nats.connection.publish(this.#subjects.changes, encodeResult("delete", own.record));
    }
  }

  /** Responds to no more queries. */
  stop(): void {
    for (const { expiry } of this.#own.values()) expiry.cancel();
    this.#own.clear();
    this.#queries?.unsubscribe();
  }

  #keep(record: ServiceRecord, ttl: number): void {
    this.#own.get(keyOf(record))?.expiry.cancel();
    this.#own.set(keyOf(record), { record, expiry: this.#clock.after(ttl, () => this.remove(record)) });
  }

  #respond(query: Msg): void {
    let asked: string | undefined;
    try {
      const { action, service } = decodeResult(query.data);
      if (action !== "list" && action !== "get") return;
      if (action === "get") asked = service?.name ?? "";
    } catch {
      return; // Anybody can publish anything here.
    }
    const own = Array.from(this.#own.values(), ({ record }) => record);
    const records = asked === undefined ? own : own.filter(({ name }) => name === asked);
    // In a merged record, a node would keep the endpoints of another one after that has left.
    for (const record of records) query.respond(utf8(JSON.stringify(record)));
  }
}
