import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "./errors.ts";
import { CALL_POLICY, type CallPolicy, LIMITS, limitsOf } from "./policy.ts";
import { checkedPolicy, fixedPolicy } from "./policy_provider.ts";

test("a fixed policy overrides the defaults with the given options", () => {
  assert.deepEqual(fixedPolicy().call("a", "b"), CALL_POLICY);
  assert.deepEqual(fixedPolicy({ timeout: 200 }).call("a", "b"), { ...CALL_POLICY, timeout: 200 });
});

test("an undefined or null number in a policy means the default, and an invalid one is rejected", () => {
  const unset = { timeout: undefined, retries: null, backoff: undefined, maxBackoff: null };
  assert.deepEqual(fixedPolicy(unset as unknown as Partial<CallPolicy>).call("a", "b"), CALL_POLICY);
  assert.equal(fixedPolicy({ timeout: Infinity }).call("a", "b").timeout, Infinity);
  assert.deepEqual(limitsOf({ maxMessage: undefined }), LIMITS);
  const wrong: readonly [Partial<CallPolicy>, RegExp][] = [
    [{ timeout: 0 }, /policy\.timeout must be a number above 0: current value is 0/],
    [{ timeout: NaN }, /policy\.timeout .* NaN/],
    [{ retries: -1 }, /policy\.retries must be a whole number from 0: current value is -1/],
    [{ retries: 1.5 }, /policy\.retries/],
    [{ backoff: NaN }, /policy\.backoff/],
    [{ maxBackoff: "5" as unknown as number }, /policy\.maxBackoff/],
  ];
  for (const [policy, message] of wrong) {
    assert.throws(
      () => fixedPolicy(policy),
      (error) => error instanceof RangeError && message.test(error.message),
    );
  }
  assert.throws(() => limitsOf({ maxMessage: -1 }), /limits\.maxMessage must be a whole number from 1/);
});

test("a provider may leave fields out, and a value that makes no sense fails the call", () => {
  const of = (given: unknown) =>
    checkedPolicy({ call: () => given as CallPolicy }).call("users", "Users.Find");
  assert.deepEqual(of(undefined), CALL_POLICY);
  assert.deepEqual(of({ timeout: 200, retries: undefined }), { ...CALL_POLICY, timeout: 200 });
  assert.equal(of(CALL_POLICY), CALL_POLICY);
  assert.throws(() => of({ timeout: NaN }), (error) => {
    assert.ok(error instanceof MuonError);
    assert.match(error.detail, /no usable policy for users Users\.Find: policy\.timeout must be .* NaN/);
    return true;
  });
});

test("the defaults are the documented ones", () => {
  assert.deepEqual(CALL_POLICY, { timeout: 5_000, retries: 2, backoff: 20, maxBackoff: 1_000 });
  assert.equal(LIMITS.maxMessage, 4 * 1024 * 1024);
  assert.equal(LIMITS.maxMetadata, 16 * 1024);
  assert.equal(LIMITS.window, 256 * 1024);
});

test("a message limit that is too large is rejected, and the error names the largest possible one", () => {
  assert.deepEqual(limitsOf({ maxMessage: 100e6 }), { ...LIMITS, maxMessage: 100_000_000 });
  assert.throws(
    () => limitsOf({ maxMessage: 1e9 }),
    /limits\.maxMessage must be a whole number from 1 to 268435456: /,
  );
});
