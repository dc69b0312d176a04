/**
 * Detects when the `env` of a request differs from the `env` that the services were started with. This can happen
 * because Cloudflare keeps an isolate running through a deployment that changes only secrets or bindings.
 *
 * @module
 */

import type { EdgeEnvironment } from "./options.ts";
import { isBinding, isMuonVariableName, STORED_SECRETS, type StoredSecrets } from "./stored_secrets.ts";

/**
 * Records the environment values that the started services depend on: muon's own variables and bindings, and every
 * other value that is read through {@link WatchedEnvironment.view}. Other values are not compared, so a router may set
 * a different value for each request without causing a restart.
 */
export class WatchedEnvironment {
  /**
   * A view of the environment that records which values are read. Anything that outlives a request must read the
   * environment through this view.
   */
  readonly view: EdgeEnvironment;
  /** The environment of the latest invocation whose values matched the recorded values. */
  latest: EdgeEnvironment;
  readonly #variableNames: ReadonlySet<string>;
  readonly #secrets: StoredSecrets;
  readonly #recordedValues = new Map<string, unknown>();

  constructor(environment: EdgeEnvironment, secrets: StoredSecrets) {
    this.latest = environment;
    this.#variableNames = new Set(Object.keys(environment));
    this.#secrets = secrets;
    this.view = Object.create(Object.getPrototypeOf(environment), { [STORED_SECRETS]: { value: secrets } });
    for (const name of this.#variableNames) {
      Object.defineProperty(this.view, name, {
        enumerable: true,
        get: () => this.#readAndRecord(name),
        set: (value) => Reflect.set(this.latest, name, value),
      });
      // Record muon's own values at once, because some of them, such as the operator's token, are first read by a later
      // request.
      if (isMuonVariableName(name)) this.#readAndRecord(name);
    }
  }

  /**
   * Returns the name of a value that was added, was removed, or has changed since it was read. Returns `undefined` if
   * there is no difference.
   */
  differenceTo(environment: EdgeEnvironment, secrets: StoredSecrets): string | undefined {
    const variableNames = Object.keys(environment);
    for (const name of variableNames) if (!this.#variableNames.has(name)) return name;
    if (variableNames.length < this.#variableNames.size) {
      return [...this.#variableNames].find((name) => !variableNames.includes(name));
    }
    for (const [name, recorded] of this.#recordedValues) {
      if (!isUnchanged(recorded, environment, name) || secrets.get(name) !== this.#secrets.get(name)) {
        return name;
      }
    }
    return undefined;
  }

  #readAndRecord(name: string): unknown {
    const value = this.latest[name];
    if (!this.#recordedValues.has(name)) this.#recordedValues.set(name, value);
    return value;
  }
}

function isUnchanged(recorded: unknown, environment: EdgeEnvironment, name: string): boolean {
  const value = environment[name];
  if (Object.is(value, recorded)) return true;
  // Treat a binding as unchanged if each read returns a new object: tracing libraries wrap a binding again on every
  // read, so comparing identities proves nothing.
  if (isBinding(value)) return isBinding(recorded) && value !== environment[name];
  return !isBinding(recorded) && JSON.stringify(value) === JSON.stringify(recorded);
}
