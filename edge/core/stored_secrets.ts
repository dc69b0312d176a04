/**
 * Reads the muon variables that are bindings to Cloudflare's Secrets Store. Such a binding has an asynchronous `get`,
 * and its value can change without a deployment.
 *
 * @module
 */

import { messageOf } from "../../runtime/base/model/errors.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { EdgeEnvironment } from "./options.ts";

/** The secrets by binding name. Each value is the text of the secret, or the error if the secret cannot be read. */
export type StoredSecrets = ReadonlyMap<string, string | Error>;

/** The key under which an environment has its {@link StoredSecrets}. Any name might be that of a variable. */
export const STORED_SECRETS: unique symbol = Symbol.for("muon.edge.storedSecrets");

/** How long a secret is used before it is read again, in ms. */
const SECRET_TTL = 2_000;
/**
 * The prefix of the names of service bindings. A service binding appears to have every method, including `get`, so only
 * its name distinguishes it from a secret.
 */
const SERVICE_BINDING_PREFIX = "MUON_SERVICE_";
const NO_SECRETS: StoredSecrets = new Map();

interface SecretBinding {
  get(): Promise<unknown>;
}

/** Whether muon reads a variable or binding of this name. */
export function isMuonVariableName(name: string): boolean {
  return name.startsWith("MUON_") || name.startsWith("MICRO_");
}

/**
 * Whether a value in an environment is a binding. Anything that is not JSON counts as a binding, because wrangler's
 * `vars` can only be JSON.
 */
export function isBinding(value: unknown, depth = 0): boolean {
  if (typeof value !== "object" || value === null) {
    return typeof value === "function" || typeof value === "bigint";
  }
  const isPlain = Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
  // The depth limit stops the recursion for an object that contains itself.
  return !isPlain || depth > 32 || Object.values(value).some((member) => isBinding(member, depth + 1));
}

/** Reads the secrets of an environment, and caches them for a short time. */
export class SecretReader {
  readonly #clock: Clock;
  readonly #cache = new WeakMap<
    object,
    { readonly value: string | Error | undefined; readonly until: number }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the secrets of an environment. Never rejects: a secret that cannot be read is returned as an error, which
   * fails only the code that needs this secret.
   */
  read(environment: EdgeEnvironment): StoredSecrets | Promise<StoredSecrets> {
    const names = Object.keys(environment).filter((name) =>
      isMuonVariableName(name) && !name.startsWith(SERVICE_BINDING_PREFIX) &&
      typeof Object(environment[name]).get === "function"
    );
    return names.length === 0 ? NO_SECRETS : this.#readAllSecrets(names, environment);
  }

  async #readAllSecrets(names: readonly string[], environment: EdgeEnvironment): Promise<StoredSecrets> {
    const secrets = new Map<string, string | Error>();
    await Promise.all(names.map(async (name) => {
      const binding = environment[name] as SecretBinding;
      const now = this.#clock.now();
      let cacheEntry = this.#cache.get(binding);
      if (cacheEntry === undefined || now >= cacheEntry.until) {
        cacheEntry = { value: await readSecret(name, binding), until: now + SECRET_TTL };
        this.#cache.set(binding, cacheEntry);
      }
      if (cacheEntry.value !== undefined) secrets.set(name, cacheEntry.value);
    }));
    return secrets;
  }
}

async function readSecret(name: string, binding: SecretBinding): Promise<string | Error | undefined> {
  try {
    const secretValue = await binding.get();
    return typeof secretValue === "string" ? secretValue : undefined;
  } catch (cause) {
    // A `TypeError` means that the binding is not a secret. Other bindings, such as the namespace of a Durable Object,
    // have a `get` that needs an argument.
    if (cause instanceof TypeError) return undefined;
    return new Error(`The secret ${name} cannot be read: ${messageOf(cause)}`, { cause });
  }
}
