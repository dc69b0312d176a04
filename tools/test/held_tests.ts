/**
 * Stands for `node:test` in a process that several files share on Deno. It holds back the tests and hooks that a file
 * declares while it loads, so that together.ts can put them into the file's suite.
 *
 * @module
 */

import { registerHooks } from "node:module";
import * as real from "node:test";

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

/** Returns the body of a test with its clean-up. Deno runs `t.after` only outside of suites, and never restores mocks. */
function withCleanUp(body: (t: real.TestContext) => unknown): (t: real.TestContext) => Promise<void> {
  return async (t) => {
    const hooks: (() => unknown)[] = [];
    try {
      await body(Object.assign(t, { after: (hook: () => unknown) => void hooks.push(hook) }));
    } finally {
      for (const hook of hooks) await hook();
      real.mock.restoreAll();
    }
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
/** As in `node:test`. */
export const afterEach: typeof real.afterEach = holding(real.afterEach);
