/**
 * Providers of call policies, which can change timeouts and retries at runtime.
 *
 * @module
 */

import type { Caller } from "./context.ts";
import { MuonError } from "./errors.ts";
import { type CallPolicy, callPolicyOf } from "./policy.ts";

/** Provides the policy of each call. muon queries the provider for every call, so that the policy can change at runtime. */
export interface PolicyProvider {
  /**
   * Returns the policy of an endpoint. Fields that are `undefined` have the default of `CALL_POLICY`.
   *
   * @param mesh The resources of the mesh or service that makes the call.
   */
  call(service: string, endpoint: string, mesh?: Pick<Caller, "use">): CallPolicy;
  /**
   * Whether the timeout is muon's default, because neither an option nor a flag has set it. A call that a method makes
   * then gets the time that the method's caller has left.
   *
   * @default {false}
   */
  readonly hasDefaultTimeout?: boolean;
}

/** Whether the option `policy` is a provider rather than a policy. */
export function isProvider(policy: unknown): policy is PolicyProvider {
  return typeof (policy as Partial<PolicyProvider> | null | undefined)?.call === "function" &&
    typeof policy === "object";
}

/**
 * Returns a provider with the same policy for every call.
 *
 * @throws {RangeError} If a field is out of range; the message has the field and its value.
 *
 * @example
 * ```ts
 * fixedPolicy({ timeout: 200 }).call("greeter", "Greeter.Hello").timeout; // 200
 * ```
 */
export function fixedPolicy(overrides: Partial<CallPolicy> = {}): PolicyProvider {
  const policy = callPolicyOf(overrides);
  return { call: () => policy, hasDefaultTimeout: (overrides?.timeout ?? undefined) === undefined };
}

/**
 * Wraps a provider: checks the policies that it returns, and adds the defaults.
 *
 * @param provider A custom provider.
 * @returns A provider whose `call` throws `failed_precondition` if a value is out of range.
 */
export function checkedPolicy(provider: PolicyProvider, mesh?: Pick<Caller, "use">): PolicyProvider {
  if (provider.hasDefaultTimeout) return provider;
  return {
    call(service, endpoint) {
      const policy = provider.call(service, endpoint, mesh);
      if (isCompletePolicy(policy)) return policy;
      try {
        return callPolicyOf(policy);
      } catch (cause) {
        throw new MuonError(
          "failed_precondition",
          `The option "policy" gave no usable policy for ${service} ${endpoint}: ${(cause as Error).message}`,
          { id: "muon.client", notProcessed: true, cause },
        );
      }
    },
  };
}

function isCompletePolicy(policy: CallPolicy | null | undefined): policy is CallPolicy {
  return policy !== undefined && policy !== null && policy.timeout > 0 && Number.isInteger(policy.retries) &&
    policy.retries >= 0 && policy.backoff >= 0 && policy.backoff < Infinity && policy.maxBackoff >= 0 &&
    policy.maxBackoff < Infinity;
}
