/**
 * The conformance suite for settings. Run it against your own store.
 *
 * @module
 */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, test } from "node:test";
import { type Config, config } from "../../os/config/config.ts";
import type { ConfigStore } from "../../os/config/store.ts";
import type { Caller } from "../../runtime/model/context.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";

/** Two processes that share a store. */
export interface ConfigHarness extends AsyncDisposable {
  /** Changes settings: `mesh.use(configStore)`. */
  readonly store: ConfigStore;
  /** Another mesh, which reads them. */
  readonly reader: Pick<Caller, "use">;
}

/** Options of {@link testConfig}. */
export interface ConfigSuite {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness. The store need not be empty. */
  readonly create: () => Promise<ConfigHarness>;
  /** `false`: the suite is not skipped; a text says why it is. @default {false} */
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
const ADA = { author: "ada" };

/**
 * Runs the suite.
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
    test(title, async () => {
      await using harness = await create();
      const name = randomUUID();
      // A watch alone does not keep the process alive.
      const alive = setInterval(() => {}, 1_000);
      await body(harness.store, name, harness.reader.use(config(name, SCHEMA))).finally(() =>
        clearInterval(alive)
      );
    });

  describe(`settings in ${title}`, { skip }, () => {
    run("a watcher gets each valid change, and no invalid or equal one", async (store, name, settings) => {
      const values = settings.watch()[Symbol.asyncIterator]();
      assert.deepEqual((await values.next()).value, { rate: 0 });
      const next = values.next();
      await store.update(`${name}2`, { rate: 9 }, ADA);
      for (const rate of [0, "high", 1]) await store.update(name, { rate }, ADA);
      assert.deepEqual((await next).value, { rate: 1 });
      await store.delete(name, ADA);
      assert.deepEqual((await values.next()).value, { rate: 0 });
    });

    run(
      "objects are merged, arrays are replaced, and each setting has its author",
      async (store, name, settings) => {
        await store.create(name, { mail: { host: "a", port: 25, user: "u" }, zones: [1, 2] }, ADA);
        await store.update(name, { mail: { host: "a", port: 587, user: null }, zones: [3] }, {
          author: "bob",
        });
        assert.deepEqual(await settings.get(), { rate: 0, mail: { host: "a", port: 587 }, zones: [3] });
        const by = (author: string) => `kv muon.config/${name}, by ${author}`;
        assert.deepEqual(await settings.sources(), {
          rate: "default",
          "mail.host": by("ada"),
          "mail.port": by("bob"),
          zones: by("bob"),
        });
      },
    );

    run("the audit log has each change, and a rollback restores one", async (store, name) => {
      await store.update(name, { rate: 1 }, { ...ADA, comment: "sale" });
      await store.update(name, { rate: 1 }, { author: "eve" });
      await store.delete(name, { author: "bob" });
      assert.deepEqual((await store.rollback(name, 1, ADA)).values, { rate: 1 });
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
      await assert.rejects(store.rollback(name, 9, ADA), { status: "not_found" });
    });

    run(
      "concurrent changes are all kept, and conflicting or invalid ones are refused",
      async (store, name) => {
        await Promise.all(["a", "b", "c"].map((key) => store.update(name, { [key]: 1 }, ADA)));
        await assert.rejects(store.update(name, { a: 2 }, { ...ADA, version: 2 }), { status: "aborted" });
        await assert.rejects(store.create(name, { a: 2 }, ADA), { status: "already_exists" });
        for (const a of [NaN, new Date(), "x".repeat(200_000)]) {
          await assert.rejects(store.update(name, { a }, ADA), { status: "invalid_argument" });
        }
        const { version, values } = await store.read(name);
        assert.deepEqual([version, values], [3, { a: 1, b: 1, c: 1 }]);
      },
    );

    run("search lists configs in pages, and watch follows one", async (store, name) => {
      const ending = new AbortController();
      const changes = store.watch(name, { signal: ending.signal })[Symbol.asyncIterator]();
      assert.equal((await changes.next()).value.version, 0);
      for (const suffix of ["a", "b", "c", ""]) await store.create(name + suffix, { suffix }, ADA);
      assert.deepEqual((await changes.next()).value.values, { suffix: "" });
      ending.abort();
      assert.equal((await changes.next()).done, true);
      await store.delete(`${name}a`, ADA);
      const page = await store.search({ prefix: name, after: name, limit: 1 });
      assert.deepEqual(page.map(({ values }) => values), [{ suffix: "b" }]);
    });
  });
}

// Declaration files need these names for inferred types.
export type {
  AuditEntry,
  ChangeOptions,
  ConfigChange,
  ConfigStore,
  StoredConfig,
} from "../../os/config/store.ts";
export type { Tree } from "../../os/config/tree.ts";
