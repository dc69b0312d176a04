/**
 * Reads and changes the rules in the store.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import { type AuthorOptions, ChangeRecorder } from "../changes.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import { AUTH_BUCKET, authChanged, RULES_PREFIX } from "./layout.ts";
import { parseRule, type Rule } from "./rules.ts";

/**
 * Returns a rule in its stored format. A granting rule stores its resource inside the service name, as in
 * `muon.kv#orders`. Releases that do not know `resource` would ignore that field and grant the whole service, whereas
 * this name matches nothing there.
 */
export function storedRule(rule: Rule): Rule {
  const { resource, ...rest } = rule;
  if (resource === undefined || rule.access === "denied") return rule;
  return { ...rest, service: `${rule.service}#${resource}`.replaceAll("*", "%2A") };
}

/**
 * Reverses {@link storedRule}.
 *
 * @throws {MuonError} `invalid_argument`, with the field that is wrong.
 */
export function parseStoredRule(value: unknown): Rule {
  return parseRule(fromStoredFormat(Object(value)));
}

function fromStoredFormat(stored: Rule): Rule {
  const [, service, resource] = /^(muon\.[^#]*)#(.+)$/.exec(String(stored.service).replaceAll("%2A", "*")) ??
    [];
  return service === undefined ? stored : { ...stored, service, resource: resource! };
}

/** Reads and changes the access rules in the store. Each change is recorded. */
export class RuleStore {
  readonly #rules: JsonDocuments<Rule>;
  readonly #changes: ChangeRecorder;

  constructor(context: ResourceContext) {
    const store = context.use(stores).of(AUTH_BUCKET);
    this.#rules = new JsonDocuments(store, RULES_PREFIX);
    this.#changes = new ChangeRecorder(context, { store, topic: authChanged });
  }

  /** @throws {MuonError} `not_found` if there is no such rule. */
  async read(id: string): Promise<Rule> {
    return requireRule(id, await this.#rules.get(id).then((entry) => entry && fromStoredFormat(entry.value)));
  }

  /** Returns the rules in the order of their ids. */
  async list(page?: { readonly after?: string; readonly limit?: number }): Promise<Rule[]> {
    return (await this.#rules.list(page)).map((stored) => fromStoredFormat(Object(stored)));
  }

  /**
   * Creates, replaces or deletes a rule, and retries if another writer has changed it meanwhile. Writes nothing if the
   * rule stays the same.
   *
   * @param edit Gets the current rule and returns the new one. In both cases, `undefined` means that there is no rule.
   */
  async change<T extends Rule | undefined>(
    id: string,
    edit: (before: Rule | undefined) => T | Promise<T>,
    { author }: AuthorOptions = {},
  ): Promise<T> {
    for (;;) {
      // Treat an entry with invalid JSON as an empty rule, so that it can be replaced, too.
      const entry = await this.#rules.get(id).catch((error) =>
        error instanceof SyntaxError ? { value: {} as Rule, revision: undefined } : Promise.reject(error)
      );
      const before = entry && fromStoredFormat(Object(entry.value));
      const after = await edit(before);
      const stored = after && storedRule(after);
      if (JSON.stringify(stored) === JSON.stringify(entry?.value)) return after;
      const revision = entry === undefined ? 0 : entry.revision;
      const step = this.#rules.step(id, stored ?? null, revision === undefined ? {} : { revision });
      const action = before === undefined
        ? "rule.created"
        : after === undefined
        ? "rule.deleted"
        : "rule.updated";
      if (await this.#changes.commit(step, { action, id, author, before, after })) return after;
    }
  }
}

/** @throws {MuonError} `not_found` if there is no rule. */
export function requireRule(id: string, rule: Rule | undefined): Rule {
  if (rule === undefined) throw new MuonError("not_found", `There is no rule "${id}"`, { id: "muon.auth" });
  return rule;
}
