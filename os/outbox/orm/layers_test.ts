/** Versions of layers that lack a member on which the outbox relies. `tests/os/orms/` has the real layers. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { layerOfTransaction, underlyingClientOf } from "./layers.ts";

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
