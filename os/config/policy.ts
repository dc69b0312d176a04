/**
 * Timeouts and retries of calls as settings, so that they can change while services run.
 *
 * @module
 */

import { messageOf } from "../../runtime/base/model/errors.ts";
import { type CallPolicy, callPolicyOf } from "../../runtime/base/model/policy.ts";
import type { PolicyProvider } from "../../runtime/base/model/policy_provider.ts";
import type {
  BuiltInResource,
  ChecksStart,
  Resource,
  ResourceContext,
} from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { withoutNull } from "../../runtime/base/util/without_null.ts";
import { isOsService } from "../auth/auth.ts";
import { namedStoreCheck } from "../kv/stores.ts";
import { type Config, config } from "./config.ts";
import { CONFIG_BUCKET } from "./store.ts";

/** Policies by `*`, `service` or `service/Handler.Method`. */
export type CallPolicies = Readonly<Record<string, Partial<CallPolicy>>>;

/** The delay before retrying to read settings that could not be loaded, in ms. */
const RETRY_DELAY = 1_000;

const CALL_POLICIES_SCHEMA: StandardSchemaV1<CallPolicies> = {
  "~standard": {
    version: 1,
    vendor: "muon",
    validate(value) {
      for (const [key, policy] of Object.entries(value as CallPolicies)) {
        try {
          callPolicyOf(policy);
        } catch (error) {
          return { issues: [{ path: [key], message: messageOf(error) }] };
        }
      }
      return { value: value as CallPolicies };
    },
  },
};

/** The config `muon.calls`, which {@link livePolicy} reads. */
const callPoliciesConfig: Resource<Config<CallPolicies>> = /* @__PURE__ */ config(
  "muon.calls",
  CALL_POLICIES_SCHEMA,
);

/** Holds the current call policies in memory, because a call needs its policy synchronously. */
class Policies implements Disposable {
  readonly #closeController = new AbortController();
  readonly #config: Config<CallPolicies>;
  readonly #defaults: CallPolicy;
  #byName: ReadonlyMap<string, CallPolicy> = new Map();

  constructor(context: ResourceContext, defaults: CallPolicy) {
    this.#config = context.use(callPoliciesConfig);
    this.#defaults = defaults;
    void this.#watchSettings(context);
  }

  of(service: string, endpoint: string): CallPolicy {
    const byName = this.#byName;
    return byName.get(`${service}/${endpoint}`) ?? byName.get(service) ?? byName.get("*") ?? this.#defaults;
  }

  async ready(): Promise<void> {
    this.#set(await this.#config.get());
  }

  #set(policies: CallPolicies): void {
    const policyAt = (key: string) => withoutNull(policies[key] ?? {});
    this.#byName = new Map(
      Object.keys(policies).map((
        key,
      ) => [key, { ...this.#defaults, ...policyAt("*"), ...policyAt(key.split("/")[0]!), ...policyAt(key) }]),
    );
  }

  async #watchSettings({ log, system: { clock } }: ResourceContext): Promise<void> {
    const { signal } = this.#closeController;
    for (let isFirstAttempt = true; !signal.aborted; isFirstAttempt = false) {
      try {
        for await (const policies of this.#config.watch({ signal })) this.#set(policies);
      } catch (error) {
        if (isFirstAttempt && !signal.aborted) {
          log.warn("cannot read muon.calls; calls use the default policy meanwhile", { error });
        }
      }
      await sleep(clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
    }
  }

  [Symbol.dispose](): void {
    this.#closeController.abort();
  }
}

/**
 * Takes timeouts and retries from the config `muon.calls`. Its keys are `*`, a service, or `service/Handler.Method`; the
 * most specific one wins, field by field. List the result in `uses` to read the settings before the first call.
 *
 * @param defaults The policy for fields that the settings leave out, and for all calls until the settings have been
 *   read.
 *
 * @example
 * ```ts
 * createService({ policy: livePolicy({ timeout: 2_000 }) }); // muon config set muon.calls stock.timeout=500
 * ```
 */
export function livePolicy(defaults: Partial<CallPolicy> = {}): PolicyProvider & Resource<unknown> {
  const fallbackPolicy = callPolicyOf(defaults);
  const provider: PolicyProvider & Resource<Policies> & BuiltInResource & ChecksStart = {
    name: "call policies",
    isBuiltIn: true,
    startChecks: [namedStoreCheck("call policies", CONFIG_BUCKET)],
    open: (context) => new Policies(context, fallbackPolicy),
    ready: (policies) => policies.ready(),
    // Calls to muon's own services always use the defaults. The settings may arrive through muon.kv, and a wrong
    // timeout must not block its own correction.
    call: (service, endpoint, mesh) =>
      mesh === undefined || isOsService(service) ? fallbackPolicy : mesh.use(provider).of(service, endpoint),
  };
  return provider;
}
