/**
 * The conformance suite for configuration stores.
 *
 * @module
 */

import { createTestDefiner } from "../../../testing/conformance/store_user.ts";
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe } from "node:test";
import { type Config, config } from "../../../os/config/config.ts";
import type { ConfigStore } from "../../../os/config/store.ts";
import type { Caller } from "../../../runtime/base/model/context.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";

/** Two processes that share a store. */
export interface ConfigHarness extends AsyncDisposable {
  /** The store through which the tests change settings: the result of `mesh.use(configStore)`. */
  readonly store: ConfigStore;
  /** Another mesh, which reads the settings. */
  readonly reader: Pick<Caller, "use">;
}

/** Options of {@link testConfig}. */
export interface ConfigSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness. The store need not be empty. */
  readonly create: () => Promise<ConfigHarness>;
  /** A string skips the suite, and gives the reason. With `false`, the suite runs. @default {false} */
  readonly skip?: string | false;
}

const SCHEMA: StandardSchemaV1 = {
  "~standard": {
    version: 1,
    vendor: "muon",
    validate(input) {
      const value = { rate: 0, ...Object(input) };
      return typeof value.rate === "number"
        ? { value }
        : { issues: [{ path: ["rate"], message: "must be a number" }] };
    },
  },
};
const BY_ADA = { author: "ada" };

/**
 * Defines the conformance tests for a configuration store.
 *
 * @example
 * ```ts
 * testConfig({ name: "acme", create: () => harness });
 * ```
 */
export function testConfig({ name: title, create, skip = false }: ConfigSuite): void {
  const run = (
    title: string,
    body: (store: ConfigStore, name: string, settings: Config<unknown>) => Promise<void>,
  ) =>
    createTestDefiner(create)(title, ({ store, reader }) => {
      const name = randomUUID();
      return body(store, name, reader.use(config(name, SCHEMA)));
    });

  describe(`settings in ${title}`, { skip }, () => {
    run("a watcher gets each valid change, and no invalid or equal one", async (store, name, settings) => {
      const values = settings.watch()[Symbol.asyncIterator]();
      assert.deepEqual((await values.next()).value, { rate: 0 });
      const nextResult = values.next();
      await store.update(`${name}2`, { rate: 9 }, BY_ADA);
      for (const rate of [0, "high", 1]) await store.update(name, { rate }, BY_ADA);
      assert.deepEqual((await nextResult).value, { rate: 1 });
      await store.delete(name, BY_ADA);
      assert.deepEqual((await values.next()).value, { rate: 0 });
    });

    run(
      "objects are merged, arrays are replaced, and each setting has its author",
      async (store, name, settings) => {
        await store.create(name, { mail: { host: "a", port: 25, user: "u" }, zones: [1, 2] }, BY_ADA);
        await store.update(name, { mail: { host: "a", port: 587, user: null }, zones: [3] }, {
          author: "bob",
        });
        assert.deepEqual(await settings.get(), { rate: 0, mail: { host: "a", port: 587 }, zones: [3] });
        const sourceLabelFor = (author: string) => `kv muon.config/${name}, by ${author}`;
        assert.deepEqual(await settings.sources(), {
          rate: "default",
          "mail.host": sourceLabelFor("ada"),
          "mail.port": sourceLabelFor("bob"),
          zones: sourceLabelFor("bob"),
        });
      },
    );

    run("the audit log has each change, and a rollback restores one", async (store, name) => {
      await store.update(name, { rate: 1 }, { ...BY_ADA, comment: "sale" });
      await store.update(name, { rate: 1 }, { author: "eve" });
      await store.delete(name, { author: "bob" });
      assert.deepEqual((await store.rollback(name, 1, BY_ADA)).values, { rate: 1 });
      const log = await store.auditLog(name);
      assert.deepEqual(
        log.map(({ version, author, comment, paths, values }) => [version, author, comment, paths, values]),
        [
          [3, "ada", "rollback to version 1", ["rate"], { rate: 1 }],
          [2, "bob", "", ["rate"], {}],
          [1, "ada", "sale", ["rate"], { rate: 1 }],
        ],
      );
      assert.deepEqual(await store.auditLog(name, { before: 3, limit: 1 }), [log[1]]);
      await assert.rejects(store.rollback(name, 9, BY_ADA), { status: "not_found" });
    });

    run(
      "concurrent changes are all kept, and conflicting or invalid ones are refused",
      async (store, name) => {
        await Promise.all(["a", "b", "c"].map((key) => store.update(name, { [key]: 1 }, BY_ADA)));
        await assert.rejects(store.update(name, { a: 2 }, { ...BY_ADA, version: 2 }), { status: "aborted" });
        await assert.rejects(store.create(name, { a: 2 }, BY_ADA), { status: "already_exists" });
        for (const invalidValue of [NaN, new Date(), "x".repeat(200_000)]) {
          await assert.rejects(store.update(name, { a: invalidValue }, BY_ADA), {
            status: "invalid_argument",
          });
        }
        const { version, values } = await store.read(name);
        assert.deepEqual([version, values], [3, { a: 1, b: 1, c: 1 }]);
      },
    );

    run("search lists configs in pages, and watch follows one", async (store, name) => {
      const stopWatching = new AbortController();
      const changes = store.watch(name, { signal: stopWatching.signal })[Symbol.asyncIterator]();
      assert.equal((await changes.next()).value.version, 0);
      for (const suffix of ["a", "b", "c", ""]) await store.create(name + suffix, { suffix }, BY_ADA);
      assert.deepEqual((await changes.next()).value.values, { suffix: "" });
      stopWatching.abort();
      assert.equal((await changes.next()).done, true);
      await store.delete(`${name}a`, BY_ADA);
      const page = await store.search({ prefix: name, after: name, limit: 1 });
      assert.deepEqual(page.map(({ values }) => values), [{ suffix: "b" }]);
    });
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type {
  AuditEntry,
  ChangeOptions,
  ConfigChange,
  ConfigStore,
  StoredConfig,
} from "../../../os/config/store.ts";
export type { Tree } from "../../../os/config/tree.ts";
