/**
 * Stands for `node:test` in a process that several files share on Deno. It holds back the tests and hooks that a file
 * declares while it loads, so that together.ts can put them into the file's suite.
 *
 * @module
 */

import { registerHooks } from "node:module";
import * as real from "node:test";
import { promisify } from "node:util";
import { noteUncaught } from "./uncaught.ts";

let held: (() => unknown)[] = [];
let isLoading = false;

/** Loads a test file, and holds back what it declares. */
export async function holdTestsOf(url: string): Promise<void> {
  held = [];
  isLoading = true;
  const hooks = registerHooks({
    resolve: (specifier, context, next) =>
      next(specifier === "node:test" ? import.meta.url : specifier, context),
  });
  try {
    await import(url);
  } finally {
    // With a hook, Deno reports a missing package differently than it does to users.
    hooks.deregister();
    isLoading = false;
  }
}

/** Declares the tests and hooks of the file that was loaded last. */
export function declareHeldTests(): void {
  for (const declare of held) declare();
}

function holding<Declare extends (...args: never[]) => unknown>(declare: Declare): Declare {
  return new Proxy(declare, {
    apply: (target, _, args: never[]) => isLoading ? void held.push(() => target(...args)) : target(...args),
    // For `test.skip` and the like.
    get: (target, name) => {
      const member = Reflect.get(target, name);
      return typeof member === "function" ? holding(member as Declare) : member;
    },
  });
}

type Body = (t: real.TestContext, done?: (error?: unknown) => void) => unknown;

/** Returns the body of a test with its clean-up. Deno runs `t.after` only outside of suites, and never restores mocks. */
function withCleanUp(body: Body): Body {
  const run = body.length < 2 ? body : promisify(body);
  return async (t) => {
    const steps: Body[] = [run];
    Object.assign(t, { after: (hook: Body) => void steps.push(hook) });
    const errors: unknown[] = [];
    for (const step of steps) await Promise.try(step, t).catch((error) => errors.push(error));
    real.mock.restoreAll();
    if (errors.length > 0) throw errors[0];
  };
}

/** As in `node:test`. */
export const test: typeof real.test = holding(
  new Proxy(real.test, {
    apply: (target, _, args) =>
      target(...args.map((arg) => typeof arg === "function" ? withCleanUp(arg) : arg)),
  }),
);
/** As in `node:test`. */
export const describe: typeof real.describe = holding(real.describe);
/** As in `node:test`. */
export const before: typeof real.before = holding(real.before);
/** As in `node:test`. */
export const after: typeof real.after = holding(real.after);
/** As in `node:test`. */
export const beforeEach: typeof real.beforeEach = holding(real.beforeEach);
/** As in `node:test`. Deno would ignore the hook's error. */
export const afterEach: typeof real.afterEach = holding((hook) =>
  real.afterEach((t) => Promise.try(hook as Body, t as real.TestContext).catch(noteUncaught))
);
export { describe as suite, test as default, test as it };
export { mock } from "node:test";
