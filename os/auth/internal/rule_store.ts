/**
 * Reads and changes the rules in the store.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { type AuthorOptions, ChangeRecorder } from "../../shared/changes.ts";
import { JsonDocuments } from "../../kv/documents.ts";
import { stores } from "../../kv/stores.ts";
import { AUTH_BUCKET, authChanged, RULES_PREFIX } from "../layout.ts";
import { parseRule, type Rule } from "../rules.ts";

/**
 * Reads a rule from the store.
 *
 * @throws {MuonError} `invalid_argument`, with the field that is wrong.
 */
export function parseStoredRule(value: unknown): Rule {
  return parseRule(fromStoredFormat(Object(value)));
}

/** Up to 0.3.0, a granting rule was stored with its resource inside the service name, as in `muon.kv#orders`. */
function fromStoredFormat(stored: Rule): Rule {
  const [, service, resource] = /^(muon\.[^#]*)#(.+)$/.exec(String(stored.service).replaceAll("%2A", "*")) ??
    [];
  return service === undefined ? stored : { ...stored, service, resource: resource! };
}

/** Reads and changes the access rules in the store. Each change is recorded. */
export class RuleStore {
  readonly #rules: JsonDocuments<Rule>;
  readonly #changeRecorder: ChangeRecorder;

  constructor(context: ResourceContext) {
    const store = context.use(stores).of(AUTH_BUCKET);
    this.#rules = new JsonDocuments(store, RULES_PREFIX);
    this.#changeRecorder = new ChangeRecorder(context, { store, topic: authChanged });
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
    edit: (oldRule: Rule | undefined) => T | Promise<T>,
    { author }: AuthorOptions = {},
  ): Promise<T> {
    for (;;) {
      // Treat an entry with invalid JSON as an empty rule, so that it can be replaced, too.
      const entry = await this.#rules.get(id).catch((error) =>
        error instanceof SyntaxError
          ? { value: {} as Rule, revision: undefined as undefined }
          : Promise.reject(error)
      );
      const oldRule = entry && fromStoredFormat(Object(entry.value));
      const newRule = await edit(oldRule);
      if (JSON.stringify(newRule) === JSON.stringify(oldRule)) return newRule;
      const revision = entry === undefined ? 0 : entry.revision;
      const step = this.#rules.step(id, newRule ?? null, revision === undefined ? {} : { revision });
      const action = oldRule === undefined
        ? "rule.created"
        : newRule === undefined
        ? "rule.deleted"
        : "rule.updated";
      if (await this.#changeRecorder.commit(step, { action, id, author, before: oldRule, after: newRule })) {
        return newRule;
      }
    }
  }
}

/** @throws {MuonError} `not_found` if there is no rule. */
export function requireRule(id: string, rule: Rule | undefined): Rule {
  if (rule === undefined) throw new MuonError("not_found", `There is no rule "${id}"`, { id: "muon.auth" });
  return rule;
}
