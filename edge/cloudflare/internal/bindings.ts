/**
 * The bindings that muon uses on Cloudflare, and the lines of the wrangler configuration that create them.
 *
 * @module
 */

import type { EdgeEnvironment } from "../../core/options.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";

/** The name of the binding for this Worker's Durable Objects. */
export const OBJECTS_BINDING = "MUON";
/**
 * The name of the binding for the queue that this Worker consumes. The bindings for the queues of other Workers begin
 * with this name and `_`.
 */
export const OWN_QUEUE_BINDING = "MUON_QUEUE";
/** The prefix of the names of service bindings. */
export const SERVICE_BINDING_PREFIX = "MUON_SERVICE_";

/** A service binding, or the stub of a Durable Object. */
export interface Fetcher {
  /** Sends a request to the bound Worker or Durable Object. */
  fetch(url: string, init?: RequestInit): Promise<Response>;
}

/** The binding for the Durable Objects of one class. */
export interface ObjectNamespace {
  /** Returns the id of the object with this name. */
  idFromName(name: string): unknown;
  /** Returns a stub, through which requests reach the object with this id. */
  get(id: unknown): Fetcher;
}

/** The producer binding of a Cloudflare queue. */
export interface QueueBinding {
  /** Sends a message, and resolves when the queue has stored it. */
  send(
    body: Uint8Array,
    options: { readonly contentType: "bytes"; readonly delaySeconds?: number },
  ): Promise<unknown>;
}

/** A message, with the queue that it is to be sent to. */
export interface OutgoingMessage {
  /** The name of the queue's binding. */
  readonly binding: string;
  /** The message body: an encoded `QueuedEvent`. */
  readonly body: Uint8Array;
}

/** Returns the bindings whose names begin with a prefix and that have the given method. Plain variables are left out. */
export function bindingsOf<T>(environment: EdgeEnvironment, prefix: string, method: keyof T): Map<string, T> {
  // Test the name before reading the value, because the services restart whenever a value that they have read changes.
  const names = Object.keys(environment).filter((name) =>
    name.startsWith(prefix) && typeof Object(environment[name])[method] === "function"
  );
  return new Map(names.map((name) => [name, environment[name] as T]));
}

/**
 * Returns the queues of this Worker and of other Workers, by the name of their binding.
 *
 * @throws {MuonError} `failed_precondition`, if a variable or another kind of binding has the name of a queue binding.
 */
export function queuesOf(environment: EdgeEnvironment): Map<string, QueueBinding> {
  const queues = bindingsOf<QueueBinding>(environment, OWN_QUEUE_BINDING, "send");
  const nonQueueName = Object.keys(environment).find((name) =>
    name.startsWith(`${OWN_QUEUE_BINDING}_`) && !queues.has(name)
  );
  if (nonQueueName === undefined) return queues;
  throw missingBindingError(`${nonQueueName} is no queue`, [
    `"queues": { "producers": [{ "binding": "${nonQueueName}", "queue": "…" }] }`,
  ]);
}

/**
 * Returns a Durable Object binding, by default `MUON`.
 *
 * @param purpose The feature that needs the binding, for the error message.
 * @throws {MuonError} `failed_precondition`, if the binding is missing.
 */
export function durableObjectsOf(
  environment: EdgeEnvironment,
  purpose: string,
  binding: string = OBJECTS_BINDING,
): ObjectNamespace {
  const objectNamespace = environment[binding] as ObjectNamespace | undefined;
  if (typeof objectNamespace?.idFromName === "function") return objectNamespace;
  const entry = `"name": "${binding}", "class_name": "MuonObject"`;
  throw missingBindingError(
    `${purpose} needs the binding ${binding}`,
    binding === OBJECTS_BINDING
      ? [
        `"durable_objects": { "bindings": [{ ${entry} }] }`,
        '"migrations": [{ "tag": "muon", "new_sqlite_classes": ["MuonObject"] }]',
      ]
      : [`"durable_objects": { "bindings": [{ ${entry}, "script_name": "OTHER-WORKER" }] }`],
  );
}

/** Returns the error for a Worker that lacks the binding for its own queue. */
export function missingQueueError(purpose: string): MuonError {
  return missingBindingError(`${purpose} needs the binding ${OWN_QUEUE_BINDING}`, [
    `"queues": { "producers": [{ "binding": "${OWN_QUEUE_BINDING}", "queue": "WORKER-events" }], ` +
    '"consumers": [{ "queue": "WORKER-events", "max_batch_timeout": 0, "max_retries": 100, ' +
    '"retry_delay": 300, "dead_letter_queue": "WORKER-dead" }] }',
  ]);
}

/** Returns the name of the binding that leads to a service. */
export function serviceBindingNameOf(service: string): string {
  return SERVICE_BINDING_PREFIX + service.toUpperCase().replaceAll(/[^A-Z\d]+/g, "_");
}

/** Returns the error for a call to a service without a binding. */
export function missingServiceBindingError(service: string): MuonError {
  const bindingName = serviceBindingNameOf(service);
  return missingBindingError(`A call to "${service}" needs the binding ${bindingName}`, [
    `"services": [{ "binding": "${bindingName}", "service": "ITS-WORKER", "entrypoint": "internal" }]`,
  ]);
}

function missingBindingError(problem: string, lines: readonly string[]): MuonError {
  return new MuonError("failed_precondition", `${problem}. Add to wrangler.jsonc: ${lines.join(", ")}`, {
    id: "muon.cloudflare",
    notProcessed: true,
  });
}
