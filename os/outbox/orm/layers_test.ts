/** Versions of layers that lack a member on which the outbox relies. `tests/os/orms/` has the real layers. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { layerOfTransaction, underlyingClientOf, untrackedOrmOf } from "./layers.ts";

const unused = () => assert.fail("no statement may run");

test("a Drizzle whose transactions cannot be tracked is refused each time", () => {
  const transaction = { selectDistinct: unused, session: { client: { query: unused } } };
  for (const _ of [1, 2]) {
    assert.throws(() => underlyingClientOf(transaction), {
      name: "TypeError",
      message: /this version of Drizzle/,
    });
  }
});

test("a Drizzle that hides its client has no transactions", () => {
  assert.equal(
    layerOfTransaction(underlyingClientOf({ selectDistinct: unused, rollback: unused })),
    undefined,
  );
});

test("a Kysely whose transactions cannot be tracked is refused each time", () => {
  const transaction = { isTransaction: true, executeQuery: unused, selectFrom: unused };
  const withoutBuilder = { ...transaction, withoutPlugins: () => transaction };
  for (const given of [transaction, withoutBuilder, withoutBuilder]) {
    assert.throws(() => underlyingClientOf(given), { name: "TypeError", message: /this version of Kysely/ });
  }
});

test("a transaction that only resembles those of Kysely runs no statement", async () => {
  const transaction = { isTransaction: true, executeQuery: unused };
  await assert.rejects(
    async () => await layerOfTransaction(transaction).run(transaction, "SELECT 1", []),
    { name: "TypeError", message: /this version of Kysely/ },
  );
});

test("a Drizzle transaction has ended, also if a tracer has put the original method on the session", async () => {
  class Session {
    client = { query: unused };
    transaction(work) {
      return work(new Handle(new Session()));
    }
  }
  class Handle {
    constructor(readonly session) {}
    selectDistinct() {}
    transaction() {}
  }
  const [plain, traced] = [new Handle(new Session()), new Handle(new Session())];
  traced.session.transaction = Session.prototype.transaction;
  for (const database of [plain, traced]) {
    underlyingClientOf(database);
    const ended = await database.session.transaction((open) => (underlyingClientOf(open), open));
    assert.throws(() => underlyingClientOf(ended), { status: "aborted" });
  }
});

for (const client of ["its own", "the outer"]) {
  test(`a nested transaction of Drizzle with ${client} client of postgres ends at its rollback`, async () => {
    const newClient = () => Object.assign(() => {}, { unsafe: unused });
    class Session {
      constructor(readonly client) {}
      transaction(work) {
        return work(new Handle(new Session(newClient())));
      }
    }
    class Handle {
      constructor(readonly session) {}
      selectDistinct() {}
      transaction(work) {
        return work(new Handle(new Session(client === "its own" ? newClient() : this.session.client)));
      }
    }
    const database = new Handle(new Session(newClient()));
    // The outbox may have been given only the client below Drizzle.
    assert.equal(untrackedOrmOf(database), undefined);
    underlyingClientOf(database);
    await database.session.transaction(async (outer) => {
      let ended;
      const failing = outer.transaction((nested) => {
        underlyingClientOf(ended = nested);
        return Promise.reject(new Error("no money"));
      });
      await assert.rejects(failing, /no money/);
      assert.throws(() => underlyingClientOf(ended), { status: "aborted" });
      assert.equal(underlyingClientOf(outer), outer.session.client);
    });
  });
}
