/**
 * Keeps the nodes that this process has registered, and responds to registry queries for them.
 *
 * @module
 */

import type { Msg, Subscription } from "@nats-io/transport-node";
import { sameRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { Nats } from "../client/nats.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { byNode, keyOf } from "../../../runtime/registry/driver.ts";
import { decodeRegistryMessage, encodeRegistryMessage, type RegistrySubjects } from "./messages.ts";

interface RegisteredNode {
  readonly record: ServiceRecord;
  readonly expiry: Timer;
}

/** Announces this process's nodes and responds to queries for them, as long as the nodes are renewed. */
export class Responder {
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #subjects: RegistrySubjects;
  readonly #registeredNodes = new Map<string, RegisteredNode>();
  #querySubscription: Subscription | undefined;

  constructor(nats: Nats, clock: Clock, subjects: RegistrySubjects) {
    this.#subjects = subjects;
    this.#nats = nats;
    this.#clock = clock;
  }

  /** Adds or replaces the record's nodes for `ttl` ms. Only new or changed nodes are announced. */
  put(record: ServiceRecord, ttl: number): void {
    this.#querySubscription ??= this.#nats.connection.subscribe(this.#subjects.query, {
      callback: (error, message) => {
        if (error === null) this.#respondToQuery(message);
      },
    });
    for (const nodeRecord of byNode(record)) {
      const previousRecord = this.#registeredNodes.get(keyOf(nodeRecord))?.record;
      this.#storeWithExpiry(nodeRecord, ttl);
      if (previousRecord === undefined || !sameRecord(previousRecord, nodeRecord)) {
        this.#nats.connection.publish(
          this.#subjects.changes,
          encodeRegistryMessage(previousRecord === undefined ? "create" : "update", nodeRecord),
        );
      }
    }
  }

  /** Announces all nodes again, because other processes may have dropped the nodes when they lost their connection. */
  announce(): void {
    for (const { record } of this.#registeredNodes.values()) {
      this.#nats.connection.publish(this.#subjects.changes, encodeRegistryMessage("create", record));
    }
  }

  /**
   * Keeps the record's nodes for another `ttl` ms. Returns `false` if a node has expired or differs from the registered
   * node.
   */
  renew(record: ServiceRecord, ttl: number): boolean {
    const nodes = byNode(record);
    for (const nodeRecord of nodes) {
      const previousRecord = this.#registeredNodes.get(keyOf(nodeRecord))?.record;
      if (previousRecord === undefined || !sameRecord(previousRecord, nodeRecord)) return false;
    }
    for (const nodeRecord of nodes) this.#storeWithExpiry(nodeRecord, ttl);
    return true;
  }

  /** Removes the record's nodes. */
  remove(record: ServiceRecord): void {
    for (const nodeRecord of byNode(record)) {
      const registeredNode = this.#registeredNodes.get(keyOf(nodeRecord));
      if (registeredNode === undefined) continue;
      registeredNode.expiry.cancel();
      this.#registeredNodes.delete(keyOf(nodeRecord));
      this.#nats.connection.publish(
        this.#subjects.changes,
        encodeRegistryMessage("delete", registeredNode.record),
      );
    }
  }

  /** Stops responding to queries. */
  stop(): void {
    for (const { expiry } of this.#registeredNodes.values()) expiry.cancel();
    this.#registeredNodes.clear();
    this.#querySubscription?.unsubscribe();
  }

  #storeWithExpiry(record: ServiceRecord, ttl: number): void {
    this.#registeredNodes.get(keyOf(record))?.expiry.cancel();
    this.#registeredNodes.set(keyOf(record), {
      record,
      expiry: this.#clock.after(ttl, () => this.remove(record)),
    });
  }

  #respondToQuery(query: Msg): void {
    let requestedName: string | undefined;
    try {
      const { action, service } = decodeRegistryMessage(query.data);
      if (action !== "list" && action !== "get") return;
      if (action === "get") requestedName = service?.name ?? "";
    } catch {
      return; // Ignore an invalid query, because any client can publish anything here.
    }
    const registeredRecords = Array.from(this.#registeredNodes.values(), ({ record }) => record);
    const records = requestedName === undefined
      ? registeredRecords
      : registeredRecords.filter(({ name }) => name === requestedName);
    // Respond with a separate record for each node. In a merged record, a node would keep the endpoints of another node
    // after that node has left.
    for (const record of records) query.respond(utf8(JSON.stringify(record)));
  }
}
