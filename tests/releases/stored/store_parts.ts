/**
 * What muon and its programs keep in a key-value store.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Context, Interceptor, MeshOptions } from "../../../mod.ts";
import type { Store } from "../../../os/kv/stores.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import { type Kept, LONG, Order, order, type Part } from "./part.ts";
import { DAY, type Release } from "./release.ts";

const RULE = {
  id: "staff",
  scope: "staff",
  service: "shop",
  endpoint: "*",
  access: "denied",
  priority: 1,
} as const;
const ROUTE = { service: "shop", id: "beta", version: "^2", when: { tenant: "beta" } };

/** A bucket with an event in its outbox, settings, routes, tokens, an account, a rule and the last run of a job. */
export const ENTRIES: Part = {
  since: "d510b07",
  async write(muon, options) {
    await runJob(muon, options, 100);
    await using mesh = await muon.connect(options);
    mesh.use(muon.stores).of("").leaveEvents();
    const notes = mesh.use(muon.kv("notes", z.string()));
    await notes.set("a/ü", "stays", { publish: muon.event(muon.topic("placed", Order), order(1)) });
    await notes.set("b", "expires", { ttl: LONG });
    await notes.set("c", "deleted");
    await notes.delete("c");
    for (const rate of [1, 2]) await mesh.use(muon.configStore).update("shop", { rate }, { author: "test" });
    await mesh.use(muon.router).create(ROUTE);
    const auth = mesh.use(muon.auth);
    await auth.setRule(RULE);
    const token = await auth.issue({ id: "valid" }, { ttl: LONG });
    const revoked = await auth.issue({ id: "revoked" }, { ttl: LONG });
    await auth.revoke(revoked);
    const { secret = "" } = await (await mesh.use(muon.accounts)).create("billing", ["staff"]);
    return { token, revoked, secret };
  },
  async check(muon, options, { token = "", revoked = "", secret = "" }) {
    const placed: unknown[] = [];
    await using mesh = muon.createService({ ...options, name: "mailer" })
      .subscribe("placed", (event) => void placed.push(event), { everyNode: true });
    await mesh.start();
    const notes = mesh.use(muon.kv("notes", z.string()));
    const entries = await Array.fromAsync(notes.list(), ({ key, value }) => [key, value]);
    assert.deepEqual(entries, [["a/ü", "stays"], ["b", "expires"]]);
    assert.equal(await notes.update("b", (old) => `${old} later`, { keepTtl: false }), "expires later");
    await until(() => placed.length > 0, { what: "the event in the outbox" });
    assert.deepEqual(placed[0], order(1));
    assert.deepEqual(await mesh.use(muon.config("shop", z.object({ rate: z.number() }))).get(), { rate: 2 });
    const first = await mesh.use(muon.configStore).rollback("shop", 1, { author: "test" });
    assert.deepEqual(first.values, { rate: 1 });
    assert.deepEqual(await mesh.use(muon.router).search(), [ROUTE]);
    const auth = mesh.use(muon.auth);
    assert.equal((await auth.verify(token)).id, "valid");
    await assert.rejects(auth.verify(revoked), /it was revoked/);
    const login = { grant_type: "client_credentials", client_id: "billing", client_secret: secret };
    const account = await auth.verify((await (await mesh.use(muon.accounts)).token(login)).access_token);
    assert.deepEqual(await auth.decide(account, { service: "shop", endpoint: "Shop.Buy" }), RULE);
    // It is due at once only if its last run is known.
    await runJob(muon, options, DAY);
  },
};

async function runJob(
  { Service, Every, createService }: Release,
  options: MeshOptions,
  every: number,
): Promise<void> {
  let ran = false;
  @Service("jobs")
  class Jobs {
    @Every(every, { catchUp: true })
    sweep(): void {
      ran = true;
    }
  }
  await using service = createService(options).handle(Jobs);
  await service.start();
  await until(() => ran, { what: "a run of the job" });
}

/** Connects without publishing the events that other parts have left in the store's outbox. */
export async function connectAsTool(muon: Release, options: MeshOptions): ReturnType<Release["connect"]> {
  const mesh = await muon.connect(options);
  mesh.use(muon.stores).of("").leaveEvents();
  return mesh;
}

/** Extends the life of a bucket's entries. muon lets them expire within a year, and a fixture must outlive that. */
export async function keepLong(muon: Release, options: MeshOptions, bucket: string): Promise<void> {
  await using mesh = await connectAsTool(muon, options);
  await mesh.use(muon.stores).of(bucket).use(async (kv) => {
    for (const { key } of await Array.fromAsync(kv.list(`${bucket}/`))) await kv.commit([{ key, ttl: LONG }]);
  });
}

/** A lock that is held. */
export const LOCK: Part = {
  since: "d510b07",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const { signal } = new AbortController();
    await mesh.use(muon.lockStore).take({ lock: "held", node: "holder", ttl: LONG }, signal);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    assert.equal((await mesh.use(muon.lock("held")).holder())?.node, "holder");
  },
};

/** Checks that of the entries with a prefix, only `PREFIX/brief` expires, and when. `expires` is in ms since 1970. */
export async function checkExpiry(
  store: Store,
  { prefix, ttl, expires }: { readonly prefix: string; readonly ttl: number; readonly expires: number },
): Promise<void> {
  const entries = await store.use((kv) => Array.fromAsync(kv.dump!()));
  const expiring = entries.filter((entry) => entry.key.startsWith(`${prefix}/`) && entry.ttl !== undefined);
  assert.deepEqual(expiring.map(({ key }) => key), [`${prefix}/brief`]);
  // A store counts by the server's clock, or by that of the process, which shows two days after the write.
  const least = Math.min(expires - Date.now(), ttl - 2 * DAY) - DAY / 24;
  const left = expiring[0]!.ttl!;
  assert.ok(left > least && left < ttl + DAY / 24, `an entry that had ${ttl} ms has ${left} ms left`);
}

/** An entry that expires, and one that is written on the condition of its revision. */
export const EXPIRY: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const sessions = mesh.use(muon.kv("sessions", z.number()));
    await sessions.set("brief", 1, { ttl: LONG });
    await sessions.set("lasting", 2);
    return { sessionExpires: String(Date.now() + LONG) };
  },
  async check(muon, options, { sessionExpires }) {
    await using mesh = await muon.connect(options);
    const sessions = mesh.use(muon.kv("sessions", z.number()));
    const { revision } = (await sessions.entry("lasting"))!;
    assert.ok((await sessions.set("lasting", 3, { revision })).revision > revision);
    const store = mesh.use(muon.stores).of("sessions");
    await checkExpiry(store, { prefix: "sessions", ttl: LONG, expires: Number(sessionExpires) });
  },
};

const GRANT = {
  ...RULE,
  id: "reader",
  scope: "reader",
  service: "muon.kv",
  resource: "orders*",
  access: "granted",
} as const;

/** A rule that grants one resource, and the settings of one environment. */
export const SCOPED: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    await mesh.use(muon.auth).setRule(GRANT);
    await mesh.use(muon.configStore).update("prices@staging", { rate: 3 }, { author: "test" });
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    const auth = mesh.use(muon.auth);
    const account = await auth.verify(await auth.issue({ id: "ada", scopes: ["reader"] }));
    const called = { service: "muon.kv", endpoint: "Kv.Get" };
    assert.deepEqual(await auth.decide(account, { ...called, resource: "orders/1" }), GRANT);
    assert.equal(await auth.decide(account, { ...called, resource: "users/1" }), undefined);
    assert.deepEqual((await mesh.use(muon.configStore).read("prices@staging")).values, { rate: 3 });
  },
};

/** Two sessions of one account, of which one was extended, and a session of that account that has ended. */
export const SESSIONS: Part = {
  since: "793fbd99",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const sessions = mesh.use(muon.sessions);
    const start = (): Promise<string> => sessions.start({ id: "ada/ü", scopes: ["staff"] }, { ttl: LONG });
    const [laptop, phone, ended] = [await start(), await sessions.extend(await start()), await start()];
    await sessions.end(await sessions.extend(ended));
    return { laptop, phone, ended };
  },
  async check(muon, options, { laptop = "", phone = "", ended = "" }) {
    await using mesh = await muon.connect(options);
    const [auth, sessions] = [mesh.use(muon.auth), mesh.use(muon.sessions)];
    await assert.rejects(auth.verify(ended), { status: "unauthenticated" });
    // A signature is enough for `verify`. Only `extend` and `endAll` need the records of the sessions.
    const extended = await sessions.extend(phone);
    for (const token of [phone, extended]) assert.deepEqual((await auth.verify(token)).scopes, ["staff"]);
    await sessions.endAll("ada/ü", { except: laptop });
    for (const token of [phone, extended]) {
      await assert.rejects(auth.verify(token), { status: "unauthenticated" });
    }
    assert.equal((await auth.verify(await sessions.extend(laptop))).id, "ada/ü");
  },
};

/** What a repeat gets if the first call has stored no result of `compare`. */
const UNKNOWN_CALLER = { status: "aborted", detail: /cannot tell whether it came from this caller/ };
/** Also allows the refusal for an entry of 7c65f33, whose digest covers the metadata, and so matches no input. */
const REFUSED_REPEAT = {
  id: "muon.once",
  detail: /may have taken effect, and (the service cannot tell|this call differs)/,
};

/** Returns `once()`, or what the changelog makes of it. */
function onceWithoutBy(muon: Release, compare: (context: Context) => string): Interceptor {
  return muon.takesOldForms ? muon.once() : muon.once({ compare });
}

function keptOfOnce(muon: Release): Kept {
  return muon.takesOldForms ? {} : { compared: "true" };
}

/** Idempotency keys of `once`: with a response, with an error, and of a call that failed unexpectedly. */
export const IDEMPOTENCY_KEYS: Part = {
  since: "7c65f33",
  async write(muon, options) {
    // With a broker that works, the service would publish what other parts have left in the outbox.
    await using payments = await startPayments(muon, { ...options, broker: failingBroker(muon, options) });
    await payments.pay("paid", 1);
    await assert.rejects(payments.pay("declined", 0), { status: "failed_precondition" });
    await assert.rejects(payments.pay("crashed", -1), { status: "internal" });
    await keepLong(muon, options, "muon.once");
    return keptOfOnce(muon);
  },
  async check(muon, options, { compared }) {
    await using payments = await startPayments(muon, options);
    if (compared) {
      assert.deepEqual(await payments.pay("paid", 1), { output: order(1), receipt: "1" });
      await assert.rejects(payments.pay("declined", 0), {
        status: "failed_precondition",
        detail: "no money",
      });
    } else {
      await assert.rejects(payments.pay("paid", 1), REFUSED_REPEAT);
      await assert.rejects(payments.pay("declined", 0), REFUSED_REPEAT);
    }
    await assert.rejects(payments.pay("paid", 2), { status: "invalid_argument" });
    await assert.rejects(payments.pay("crashed", -1), compared ? { status: "aborted" } : REFUSED_REPEAT);
    assert.deepEqual(payments.runs, [], "a call has run again");
  },
};

interface Payments extends AsyncDisposable {
  /** The inputs for which the handler has run. */
  readonly runs: readonly number[];
  pay(idempotencyKey: string, cents: number): Promise<unknown>;
}

async function startPayments(muon: Release, options: MeshOptions): Promise<Payments> {
  const { Service, Method } = muon;
  const runs: number[] = [];
  @Service("payments")
  class Till {
    @Method({ input: z.number(), output: Order, interceptors: [onceWithoutBy(muon, () => "everyone")] })
    pay(cents: number, context: Context): Order {
      runs.push(cents);
      if (cents < 0) throw new Error("a mistake in the program");
      if (cents === 0) throw new muon.MuonError("failed_precondition", "no money");
      context.setHeader({ receipt: String(cents) });
      return order(cents);
    }
  }
  const service = muon.createService(options).handle(Till);
  await service.start();
  return {
    runs,
    async pay(idempotencyKey, cents) {
      const call = service.client<Till>("payments").pay(cents, { idempotencyKey, retries: 0 });
      return { output: await call, receipt: (await call.header).get("receipt") };
    },
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

/** An idempotency key with a digest of its caller, which is a value from an interceptor. */
export const CALLER_OF_KEY: Part = {
  since: "eefecb9",
  async write(muon, options) {
    await refund(muon, { ...options, broker: failingBroker(muon, options) }, {
      tenant: "beta",
      output: "first",
    });
    await keepLong(muon, options, "muon.once");
    return keptOfOnce(muon);
  },
  async check(muon, options, { compared }) {
    const repeat = (tenant: string): Promise<unknown> => refund(muon, options, { tenant, output: "second" });
    if (compared) assert.equal(await repeat("beta"), "first for beta");
    else await assert.rejects(repeat("beta"), UNKNOWN_CALLER);
    await assert.rejects(repeat("gamma"), compared ? { status: "invalid_argument" } : UNKNOWN_CALLER);
  },
};

async function refund(
  muon: Release,
  options: MeshOptions,
  { tenant, output }: { readonly tenant: string; readonly output: string },
): Promise<unknown> {
  const { Service, Method } = muon;
  const tenantKey = muon.valueKey("tenant", "");
  const setTenant: Interceptor = (next) => (call) => {
    call.values.set(tenantKey, tenant);
    return next(call);
  };
  @Service("refunds")
  class Refunds {
    @Method({
      output: z.string(),
      interceptors: [setTenant, onceWithoutBy(muon, ({ values }) => values.get(tenantKey))],
    })
    refund(_: void, context: Context): string {
      return `${output} for ${context.values.get(tenantKey)}`;
    }
  }
  await using service = muon.createService(options).handle(Refunds);
  await service.start();
  return await service.client<Refunds>("refunds").refund(undefined, { idempotencyKey: "refund" });
}

/** Keys that memcached takes as they are, keys that muon hashes, and enough of them to reach each server. */
const PAGES = [
  "a/ü",
  "with a space",
  "long".repeat(100),
  ...Array.from({ length: 20 }, (_, n) => `page${n}`),
];

/** The entries of a cache, which cannot list them. It expires them by its own clock, so no fixture can have them. */
export const CACHE: Part = {
  since: "7c65f33",
  async write(muon, options) {
    await using mesh = await muon.connect(options);
    const pages = mesh.use(muon.kv("pages", z.string()));
    for (const key of PAGES) await pages.set(key, `text of ${key}`, { ttl: 10 * DAY });
    await pages.set("brief", "expires", { ttl: 2_000 });
    return { revision: String((await pages.set("edited", "first")).revision) };
  },
  async check(muon, options, { revision }) {
    await using mesh = await muon.connect(options);
    const pages = mesh.use(muon.kv("pages", z.string()));
    for (const key of PAGES) assert.equal(await pages.get(key), `text of ${key}`);
    await pages.set("edited", "second", { revision: Number(revision) });
    await until(async () => await pages.get("brief") === undefined, { what: "the entry to expire" });
  },
};
