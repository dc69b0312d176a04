/**
 * The restricted `Debug` endpoints, which show or change recorded calls and log lines, resources, dead letters and
 * delayed events.
 *
 * @module
 */

import { importApart } from "../../base/system/async_context.ts";
import type { DeadLetters } from "../../broker/broker.ts";
import { allBrokersOf, deadLettersOfBrokers } from "../../broker/routes.ts";
import { uuid } from "../../base/system/entropy.ts";
import type { Context } from "../../base/model/context.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { LaterList, LetterList, LetterQuery, NodeBacklog, Redriven } from "../../base/model/event.ts";
import type { AnyResource, ResourceReport } from "../../base/model/resource.ts";
import type { Decision } from "../../base/model/selection.ts";
import type { ExplainRequest, Recent, RecentRequest } from "../../base/model/span.ts";
import type { DebugRecords } from "../../server/debug.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import {
  delayedEventNameOf,
  type DelayedEventSource,
  deliverNow,
  listDeadLetters,
  listDelayedEvents,
  redriveDeadLetters,
  removeDeadLetters,
  scheduledQueryOf,
} from "../../events/operator.ts";
import type { MeshCore } from "../../mesh/mesh_core.ts";
import { outboxes } from "../../events/outboxes.ts";
import type { Recorder } from "../../tracing/recorder.ts";

/** Options of {@link RestrictedDebugEndpoints}. */
export interface RestrictedDebugOptions {
  /** The clock and access to files. */
  readonly system: System;
  /** The logger, which gets a warning if the key file cannot be used. */
  readonly log: Logger;
  /** The recorder whose calls, spans and log lines `Debug.Recent` returns. */
  readonly recorder: Recorder;
  /** The mesh of the process. Its selector responds to `Debug.Explain`. */
  readonly mesh: MeshCore;
  /** Returns the address in the node's record. */
  readonly address: () => string;
  /** Responds to `Debug.Backlog`. */
  readonly backlog: () => Promise<NodeBacklog>;
  /** Resources that the options of the process list, for all of its services. */
  readonly uses: readonly AnyResource[];
  /** How long the check of a resource may take, in ms. @default {1000} */
  readonly checkTimeout?: number | undefined;
}

/** Implements the restricted `Debug` endpoints for a service's process. */
export class RestrictedDebugEndpoints implements DebugRecords {
  readonly #options: RestrictedDebugOptions;
  #cachedDeadLetterStoreId: string | undefined;

  constructor(options: RestrictedDebugOptions) {
    this.#options = options;
  }

  /**
   * Admits callers with a verified client certificate, and callers that can read the key file of the user who runs this
   * node. The caller's address is not used, because behind a proxy every caller has the proxy's address.
   */
  async allow({ peer, metadata }: Pick<Context, "peer" | "metadata">, node: string): Promise<void> {
    if (peer.identity !== undefined) return;
    // Import this module on demand, because most services never get such a call.
    const { system, system: { clock }, log, address } = this.#options;
    const { PROOF, subjectOf, UserKey } = await importApart(
      () => import("../../base/system/user_key.ts"),
      clock,
    );
    const proof = metadata.get(PROOF);
    const problem = proof === undefined
      ? "the call proves neither"
      : await new UserKey(system).problemOf(proof, subjectOf(node, address())).catch((error) => {
        // Log the error instead of returning it: it contains a path, which unauthenticated callers must not see.
        log.warn("callers cannot prove who they are", { error: MuonError.from(error).detail });
        return "this node cannot read its key file, and its log says why";
      });
    if (problem === undefined) return;
    throw new MuonError(
      "permission_denied",
      `Only the user who runs this node, and callers with a client certificate, may see its log lines, calls and resources: ${problem}. ` +
        "Run muon as that user on the same machine, copy the user's file muon/key, or set --tls_cert_file and --tls_key_file",
      { id: "muon.server" },
    );
  }

  recent(request: RecentRequest, signal: AbortSignal): AsyncIterable<Recent> {
    const { recorder } = this.#options;
    const recentRecords = recorder.recent(request, signal);
    return request.payloads && recorder.payloads ? recorder.payloads.addedTo(recentRecords) : recentRecords;
  }

  explain(request: ExplainRequest): Promise<Decision> {
    return this.#options.mesh.explain(request);
  }

  letters(query?: LetterQuery, most?: number): Promise<LetterList> {
    return listDeadLetters(this.#localDeadLetters(), most, {
      ...query,
      holderId: this.#deadLetterStoreId,
    });
  }

  redrive(query: LetterQuery): Promise<Redriven> {
    return redriveDeadLetters(this.#localDeadLetters(), { ...query, holderId: this.#deadLetterStoreId });
  }

  discard(query: LetterQuery): Promise<number> {
    return removeDeadLetters(this.#localDeadLetters(), { ...query, holderId: this.#deadLetterStoreId });
  }

  backlog(): Promise<NodeBacklog> {
    return this.#options.backlog();
  }

  reassign(from: string, to: string): Promise<number> {
    return this.#options.mesh.use(outboxes).reassign(from, to);
  }

  later(input: unknown): Promise<LaterList> {
    return listDelayedEvents(this.#delayedEventStores(), scheduledQueryOf(input));
  }

  deliverNow(input: unknown): Promise<boolean> {
    return deliverNow(this.#delayedEventStores(), input);
  }

  async cancelEvent(input: unknown): Promise<boolean> {
    const { topic, id } = delayedEventNameOf(input);
    return await this.#options.mesh.cancelEvent(topic, id);
  }

  /**
   * Returns the stores of delayed events: the outboxes, and the broker unless it is durable. Tools query a durable
   * broker directly.
   */
  #delayedEventStores(): readonly DelayedEventSource[] {
    const { mesh } = this.#options;
    const { schedule, durable } = mesh.broker.can;
    return [
      ...schedule && !durable ? [{ name: "broker", messages: mesh.broker }] : [],
      ...mesh.use(outboxes).keepers,
    ];
  }

  get #deadLetterStoreId(): string {
    return this.#cachedDeadLetterStoreId ??= uuid(this.#options.system.entropy);
  }

  /**
   * Returns the dead letters in this process's memory. Throws if all brokers are durable, because then every node would
   * report the same dead letters.
   */
  #localDeadLetters(): DeadLetters | undefined {
    const { broker } = this.#options.mesh;
    const inMemoryBrokers = allBrokersOf(broker).filter(({ can }) => !can.durable);
    if (inMemoryBrokers.length > 0) return deadLettersOfBrokers(broker, inMemoryBrokers);
    throw new MuonError(
      "failed_precondition",
      `Its broker keeps the dead letters: read them with --broker ${broker.name}`,
      { id: "muon.server" },
    );
  }

  async resources(service: ServiceDefinition, only?: readonly string[]): Promise<readonly ResourceReport[]> {
    const { mesh, uses, checkTimeout: timeout, system: { clock } } = this.#options;
    const { reportResources } = await importApart(() => import("./resource_reports.ts"), clock);
    return await reportResources(mesh.resources, {
      listed: [...service.uses ?? [], ...uses],
      only,
      clock,
      timeout,
    });
  }
}
