/** Unique fields, queries and keys of tables whose schemas change values. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import * as mini from "zod/mini";
import { connect, type Context, createService, Method, Service } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { VirtualClock } from "../../../testing.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { asUnknownLibrary } from "../../../tests/support/unknown_library.ts";
import { stores } from "../../kv/stores.ts";
import { duplicateField, kv, table } from "../../mod.ts";

type Row = Record<string, string | number>;

const email = z.string().toLowerCase();
const mailto = email.transform((address) => `mailto:${address}`);
const url = z.string().transform((text) => new URL(text));
/** Reads and writes the rows of `users` as they are stored. */
const raw = kv("users", z.any());

function optionsOf(lines: string[] = [], clock = new VirtualClock()) {
  const options = withStore({ kv: "memory:" }, createVirtualSystem({ clock }));
  return { ...options, log: lineLogger((line) => lines.push(line)) };
}

function usersOf(schema: z.ZodType) {
  return table("users", schema as z.ZodType<Row>, { unique: ["email"] });
}

class Hidden {
  readonly #text: string;
  constructor(text: string) {
    this.#text = text;
  }
  toString(): string {
    return this.#text;
  }
}

let reads = 0;
const SCHEMAS: Record<string, z.ZodType> = {
  "a bigint": z.object({ email, other: z.string().transform((text) => BigInt(text.length)) }),
  "a URL": z.object({ email, other: url }),
  "a class with private state": z.object({ email, other: z.string().transform((text) => new Hidden(text)) }),
  "a transform that changes its own result": z.object({
    email,
    other: z.string().transform((text) => `${text}!`),
  }),
  "a field that differs at each read": z.object({ email, other: z.string().transform(() => reads++) }),
  "a strict schema": z.strictObject({ email, other: url }),
  "a transform of the unique field": z.object({ email: mailto, other: url }),
  "a transform of the whole row": z.object({ email, other: url }).transform((row) => ({
    ...row,
    email: `<${row.email}>`,
  })),
};

for (const [name, schema] of Object.entries(SCHEMAS)) {
  test(`${name} lets no duplicate into a unique field, and no other write is refused`, async () => {
    const lines: string[] = [];
    await using mesh = await connect(optionsOf(lines));
    const users = mesh.use(usersOf(schema));
    const other = "https://example.com/";
    await users.set("1", { email: "Ann@example.com", other });
    await assert.rejects(
      users.set("2", { email: "aNN@example.com", other }),
      (error) => duplicateField(error) === "email",
    );
    await users.set("1", { email: "ANN@example.com", other });
    await users.set("2", { email: "Bob@example.com", other });
    const expected = schema.parse({ email: "ANN@example.com", other }) as object;
    const found = await users.get("1");
    assert.deepEqual([found.email, Object.keys(found)], [expected["email"], Object.keys(expected)]);
    assert.equal((await mesh.use(raw).get("1")).other, other);
    await users.delete("1");
    await users.set("3", { email: "ann@example.com", other });
    assert.doesNotMatch(lines.join(), /compared as it was given/);
  });
}

test("a field is stored as it was given if another field would read otherwise", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(usersOf(
    z.object({ email: z.string() }).transform(({ email }) => ({
      email: email.toLowerCase(),
      typed: new Hidden(email),
    })),
  ));
  await users.set("1", { email: "Ann" });
  assert.equal(String((await users.get("1")).typed), "Ann");
  assert.equal(await users.set("2", { email: "ANN" }).catch(duplicateField), "email");
});

test("beside a transform, queries see the values that were passed, and find a unique value as it was passed", async () => {
  await using mesh = await connect(optionsOf());
  const digits = z.string().transform((text) => text.replace(/\D/g, ""));
  const [rounded, cents] = [z.number().transform(Math.round), z.number().transform((euros) => euros * 100)];
  const schema = z.object({ phone: digits, fax: digits, rank: rounded, kg: rounded, name: email, cents });
  const users = mesh.use(table("users", schema, { unique: ["phone", "rank", "cents"] }));
  const ann = { phone: "+49 1", fax: "+49 2", rank: 1.6, kg: 1.6, name: "Ann", cents: 2 };
  await users.set("1", ann);
  await users.set("2", { phone: "3", fax: "4", rank: 5, kg: 6, name: "Bob", cents: 200 });
  for (const [field, value] of [...Object.entries(ann), ["name", { from: "A", to: "B" }]]) {
    const found = await Array.fromAsync(users.find({ where: { [field]: value } }));
    assert.deepEqual([field, found.map(({ key }) => key)], [field, ["1"]]);
  }
});

test("a row that an earlier release has stored as it was given is found, and keeps its value", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(usersOf(z.object({ email, other: url })));
  const ann = { email: "Ann@example.com", other: "https://example.com/" };
  await mesh.use(raw).set("1", ann);
  assert.equal(await users.count({ where: { email: ann.email } }), 1);
  assert.equal(await users.set("2", ann).catch(duplicateField), "email");
  await users.set("1", ann);
  assert.equal(await users.count({ where: { email: "ann@example.com" } }), 1);
});

test("a generated default stays fixed beside an instance, and a missing unique value is none", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(usersOf(z.object({
    email: z.string().optional().transform((text) => text || undefined),
    id: z.number().default(() => reads++),
    other: url,
  })));
  for (const key of ["1", "2"]) await users.set(key, { email: "", other: "https://example.com/" });
  assert.equal((await users.get("1")).id, (await users.get("1")).id);
});

for (const object of [z.strictObject, z.looseObject]) {
  test(`the log says once that ${object.name} has no room for the digest of a unique field`, async () => {
    const lines: string[] = [];
    await using mesh = await connect(optionsOf(lines));
    const users = mesh.use(usersOf(object({ email: mailto })));
    for (const email of ["Ann", "Bob"]) await users.set(email, { email });
    assert.deepEqual(await users.get("Ann"), { email: "mailto:ann" });
    assert.equal(
      lines.filter((line) => /compared as it was given.*users transforms email/.test(line)).length,
      1,
    );
  });
}

for (
  const [how, adding] of Object.entries({
    fails: () => Promise.reject(new Error("only the owner can")),
    "is slow": () => new Promise(() => {}),
  })
) {
  test(`writes go on if the index of the digests ${how}`, async () => {
    const [lines, clock] = [[] as string[], new VirtualClock()];
    await using mesh = await connect(optionsOf(lines, clock));
    const users = mesh.use(usersOf(z.object({ email: mailto })));
    await users.ready();
    Object.assign(await mesh.use(stores).of("").open(), { addUnique: adding });
    await Promise.all([users.set("1", { email: "Ann" }), clock.advance(2_500)]);
    await users.set("2", { email: "Bob" });
    await clock.advance(10_000);
    assert.match(lines.join(), /compared as it was given/);
  });
}

for (
  const [library, schema] of Object.entries({
    zod: z.object({ email: email.trim(), role: z.enum(["admin", "guest"]).catch("admin") }),
    valibot: v.object({
      email: v.pipe(v.string(), v.toLowerCase(), v.trim()),
      role: v.fallback(v.picklist(["admin", "guest"]), "admin"),
    }),
  })
) {
  test(`where finds a text as it was typed, but not by a fallback, with ${library}`, async () => {
    await using mesh = await connect(optionsOf());
    const users = mesh.use(table("users", schema as z.ZodType<Row>));
    await users.set("1", { email: "Ann@example.com", role: "admin" });
    const found = await Array.fromAsync(users.find({ where: { email: " ANN@example.com" } }));
    assert.deepEqual(found.map(({ key }) => key), ["1"]);
    const many = Array.from({ length: 999 }, (_, n) => `User${n}`);
    assert.equal(await users.count({ where: { email: { in: [...many, "aNN@example.com"] } } }), 1);
    assert.equal(await users.count({ where: { role: "nobody" } }), 0);
  });
}

const list = z.string().transform((text) => text.split(","));
const [User, Plain] = [z.object({ email, roles: list }), z.object({ email: z.string(), roles: z.string() })];
const Guest = z.object({ guest: z.boolean() });
const Nested: z.ZodType = z.lazy(() =>
  z.union([User, z.string().transform((text) => JSON.parse(text)).pipe(Nested)])
);
const valibotEmail = v.pipe(v.string(), v.toLowerCase());
const valibotList = v.pipe(v.string(), v.transform((text) => text.split(",")));
const ValibotUser = v.object({ email: valibotEmail, roles: valibotList });
const ValibotPlain = v.object({ email: v.string(), roles: v.string() });
const same = <T>(row: T): T => row;
const tidy = (user: { email: string; roles: string }) => ({
  email: user.email.trim().toLowerCase(),
  roles: user.roles.split(","),
});

/** Schemas in which the schema of the field `email` changes its case. */
const WRAPPED = {
  "zod's transform": User.transform(same),
  "zod's readonly": User.readonly(),
  "zod's union": z.union([Guest, User]),
  "zod's discriminatedUnion": z.discriminatedUnion("kind", [
    Guest.extend({ kind: z.literal("guest") }),
    User.extend({ kind: z.literal("user") }),
  ]),
  "zod's intersection": z.intersection(z.object({ roles: list }), z.object({ email })),
  "zod's preprocess": z.preprocess(same, User),
  "zod's pipe": Plain.pipe(User),
  "zod's lazy, which contains itself": Nested,
  "several wrappers of zod": User.brand("user").optional().nullable().nonoptional().readonly(),
  "zod/mini": mini.readonly(User),
  "valibot's pipe": v.pipe(ValibotPlain, ValibotUser, v.transform(same), v.readonly(), v.brand("user")),
  "valibot's union": v.union([v.object({ guest: v.boolean() }), ValibotUser]),
  "valibot's variant": v.variant("kind", [v.object({ ...ValibotUser.entries, kind: v.literal("user") })]),
  "valibot's intersect": v.intersect([v.object({ roles: valibotList }), v.object({ email: valibotEmail })]),
  "valibot's lazy and optional": v.lazy(() => v.optional(ValibotUser)),
};

/** Schemas in which muon cannot find what changes the case of the field `email`. */
const OPAQUE = {
  "zod's transform of the row": Plain.transform(tidy),
  "zod's preprocess of the row": z.preprocess(tidy, z.any()),
  "zod's overwrite of the row": z.object({ email: z.string(), roles: list })
    .overwrite((user) => ({ ...user, email: user.email.toLowerCase() })),
  "zod's codec": z.codec(Plain, z.any(), { decode: tidy, encode: same }),
  "valibot's transform of the row": v.pipe(ValibotPlain, v.transform(tidy)),
  "valibot's lazy, which reads the row": v.lazy((row) =>
    Object(row).roles.length > 0 ? ValibotUser : v.never()
  ),
  "zod's catchall": z.object({ roles: list }).catchall(email),
  "another library": asUnknownLibrary(z.object({ email: z.string(), roles: z.string() }).transform(tidy)),
};

for (const [name, schema] of Object.entries({ ...WRAPPED, ...OPAQUE })) {
  test(`where finds a unique text as it was typed, in both stored forms, with ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    const users = mesh.use(usersOf(schema as z.ZodType));
    const user = { kind: "user", roles: "staff,admin" };
    await users.set("new", { ...user, email: "Ada@Shop.example" });
    await mesh.use(raw).set("old", { ...user, email: "Bob@Shop.example" });
    assert.equal((await mesh.use(raw).get("new")).email, "ada@shop.example");
    const keysOf = (email: string) => Array.fromAsync(users.find({ where: { email } }), ({ key }) => key);
    assert.deepEqual(await keysOf("Ada@Shop.example"), ["new"]);
    assert.deepEqual(await keysOf("ada@shop.example"), ["new"]);
    assert.deepEqual(await keysOf("Bob@Shop.example"), ["old"]);
    const typed = ["ADA@shop.example", "Ada@Shop.example", "Bob@Shop.example", "Eve@Shop.example"];
    assert.equal(await users.count({ where: { email: { in: typed } } }), 2);
  });
}

for (const [name, schema] of Object.entries(WRAPPED)) {
  test(`where follows the case of a field that is not unique, with ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    await mesh.use(raw).set("1", { email: "ada@shop.example" });
    await mesh.use(raw).set("2", { email: "Ada@Shop.example" });
    const users = mesh.use(table("users", schema as z.ZodType<Row>));
    assert.equal(await users.count({ where: { email: "Ada@Shop.example" } }), 2);
  });
}

test("where finds no row whose own schema would keep the value apart", async () => {
  await using mesh = await connect(optionsOf());
  const digits = z.string().transform((text) => text.replace(/\D/g, ""));
  const logins = z.discriminatedUnion("kind", [
    z.object({ kind: z.literal("address"), email, roles: list }),
    z.object({ kind: z.literal("phone"), email: digits, roles: list }),
    z.object({ kind: z.literal("token"), email: z.string(), roles: list }),
  ]);
  const users = mesh.use(usersOf(logins));
  for (const [kind, email] of Object.entries({ address: "Ada@x", phone: "+49 1", token: "abc" })) {
    await users.set(kind, { kind, email, roles: "staff" });
  }
  const keysOf = (email: string) => Array.fromAsync(users.find({ where: { email } }), ({ key }) => key);
  const found = await Promise.all(["Ada@x", "+49 1", "abc", "ABC"].map(keysOf));
  assert.deepEqual(found, [["address"], ["phone"], ["token"], []]);
  for (const other of [usersOf(Plain.transform(same)), table("users", logins)]) {
    assert.equal(await mesh.use(other).count({ where: { email: "ABC" } }), 0);
  }
});

test("a row that the schema refuses confirms no form", async () => {
  await using mesh = await connect(optionsOf());
  await mesh.use(raw).set("1", { email: "abc" });
  assert.equal(await mesh.use(usersOf(Plain.transform(same))).count({ where: { email: "ABC" } }), 0);
  assert.equal(await mesh.use(usersOf(User.readonly())).count({ where: { email: "ABC" } }), 0);
});

test("where folds no case if an option of a union keeps the field without declaring it", async () => {
  await using mesh = await connect(optionsOf());
  await mesh.use(raw).set("1", { guest: true, email: "aB" });
  await mesh.use(raw).set("2", { guest: true, email: "ab" });
  const counts = [
    [z.union([User, Guest.loose()]), 1],
    [z.union([User, z.record(z.string(), z.any())]), 1],
    [v.union([ValibotUser, v.looseObject({})]), 1],
    [v.union([ValibotUser, v.objectWithRest({}, v.any())]), 1],
    [z.union([User, Guest.strict()]), 2],
  ];
  for (const [schema, count] of counts as [z.ZodType<Row>, number][]) {
    assert.equal(await mesh.use(table("users", schema)).count({ where: { email: "aB" } }), count);
  }
});

test("where finds a unique text that a function of the row trims, or turns into upper case", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(
    usersOf(Plain.transform((user) => ({ ...tidy(user), email: user.email.trim().toUpperCase() }))),
  );
  const typed = Array.from({ length: 300 }, (_, n) => ` user${n} `);
  for (const email of typed) await users.set(email, { email, roles: "staff" });
  assert.equal(await users.count({ where: { email: { in: typed } } }), 300);
});

test("where finds a unique value that a function of the row changes in any other way", async () => {
  await using mesh = await connect(optionsOf());
  const digits = (user: { email: string; roles: string }) => ({
    ...tidy(user),
    email: user.email.replace(/\D/g, ""),
  });
  const users = mesh.use(usersOf(Plain.transform(digits)));
  const keysOf = (...emails: string[]) =>
    Array.fromAsync(users.find({ where: { email: { in: emails } } }), ({ key }) => key);
  assert.deepEqual(await keysOf("+49 1"), []);
  await users.set("new", { email: "+49 1", roles: "staff" });
  await mesh.use(raw).set("old", { email: "+49 2", roles: "staff" });
  assert.equal((await mesh.use(raw).get("new")).email, "491");
  assert.deepEqual(await keysOf("+49 1", "+49 2", "+49 3"), ["new", "old"]);
});

type Account = { email: string; login?: string | null | undefined };
const Address = z.object({ email: z.string() });
const lettersOf = (text?: string | null): string => (text ?? "").toLowerCase().replace(/[^a-z]/g, "");
const withLogin = (user: Account): Account => ({ ...user, login: lettersOf(user.email) });
const withFallback = (user: Account): Account => ({
  ...user,
  login: lettersOf(user.login) || lettersOf(user.email),
});

/** Returns a table with the unique field `login`, and a function that returns the keys that `find` and `count` agree on. */
function loginsOf(mesh: Awaited<ReturnType<typeof connect>>, schema: unknown) {
  const users = mesh.use(table("users", schema as z.ZodType<Row>, { unique: ["login"] }));
  const keysOf = async (...logins: unknown[]): Promise<string[]> => {
    const where = { login: logins.length === 1 ? logins[0] : { in: logins } } as never;
    const keys = await Array.fromAsync(users.find({ where }), ({ key }) => key);
    assert.equal(await users.count({ where }), keys.length);
    return keys;
  };
  return { users, keysOf };
}

/** Schemas that derive `login` from another field, whatever a row has in it. */
const DERIVED = {
  "an undeclared field": Address.transform(withLogin),
  "an optional field": Address.extend({ login: z.string().nullish() }).transform(withLogin),
  "a required field": Address.extend({ login: z.string().regex(/^[a-z]+$/i) }).transform(withLogin),
  "a required field of two types": Address.extend({ login: z.string().min(1).or(z.boolean()) })
    .transform(withLogin as never),
  "zod's overwrite": Address.extend({ login: z.string() }).overwrite(withLogin as never),
  "valibot": v.pipe(v.object({ email: v.string() }), v.transform(withLogin)),
  "another library": asUnknownLibrary(z.object({ email: z.string() }).transform(withLogin)),
};

for (const [name, schema] of Object.entries(DERIVED)) {
  test(`where finds only the row that has a derived unique value, with ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    const { users, keysOf } = loginsOf(mesh, schema);
    for (const [key, login] of Object.entries({ 1: "admin", 2: "bob" })) {
      await users.set(key, { email: `${login}!`, login: "ignored" });
      assert.deepEqual(await keysOf(login), [key]);
      for (const other of ["nobody", login.toUpperCase(), "", null, 7, true]) {
        assert.deepEqual([other, await keysOf(other)], [other, []]);
      }
    }
    assert.deepEqual(await keysOf("nobody", "bob", "ADMIN"), ["2"]);
  });
}

for (
  const [name, [login, none]] of Object.entries<[z.ZodType, unknown]>({
    missing: [z.string().min(1).optional(), undefined],
    null: [z.string().min(1).nullable(), null],
    empty: [z.string(), ""],
  })
) {
  test(`where finds no row by the fallback for a unique field that is ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    const { users, keysOf } = loginsOf(mesh, Address.extend({ login }).transform(withFallback as never));
    for (const [key, email] of Object.entries({ 1: "Admin", 2: "Bob" })) {
      await users.set(key, { email, login: none } as Row);
      assert.deepEqual(await keysOf(` ${email}`), [key]);
      assert.deepEqual(await keysOf("nobody", "", null, "?", "`"), []);
    }
    assert.deepEqual(await keysOf("B.o.b."), ["2"]);
  });
}

test("where finds no row by a value that makes its schema fall back to other fields", async () => {
  const sources = {
    text: (name) => `${name}@shop`,
    nested: (name) => ({ names: [name] }),
    number: (name) => name.length,
  };
  const loginOf = (source) =>
    typeof source === "number" ? `no${source}` : source.names?.[0] ?? source.split("@")[0];
  for (const sourceOf of Object.values(sources)) {
    await using mesh = await connect(optionsOf());
    const schema = z.object({ role: z.enum(["user"]), source: z.any(), login: z.string().min(1) })
      .transform((user) => ({
        ...user,
        login: user.login.includes("@") ? loginOf(user.source) : user.login,
      }));
    const { users, keysOf } = loginsOf(mesh, schema);
    for (const name of ["admin", "bob"]) {
      await users.set(name, { role: "user", source: sourceOf(name), login: "@" });
      assert.deepEqual(await keysOf(loginOf(sourceOf(name))), [name]);
      assert.deepEqual(await keysOf("@", "eve@shop", "admin@"), []);
    }
  }
});

test("where finds a row by its typed value, also if its fallback would be the same", async () => {
  await using mesh = await connect(optionsOf());
  const { users, keysOf } = loginsOf(
    mesh,
    Address.extend({ login: z.string().optional() }).transform(withFallback),
  );
  for (const name of ["A. Admin", "B. Bob"]) {
    await users.set(name, { email: name, login: name });
    assert.deepEqual([await keysOf(name), await keysOf("...")], [[name], []]);
  }
});

test("where finds the only row by any value that a function of the row turns into its own", async () => {
  const cases: [z.ZodType, (login: never) => unknown, unknown, unknown][] = [
    [z.string(), lettersOf, "(A. Bob)", "(A. Rob)"],
    [z.string().regex(/^id:.+!$/), (text: string) => text.toLowerCase(), "id:Я!", "id:Ю!"],
    [z.number(), Math.round, 0.2, 0.7],
    [z.number(), (price: number) => Math.round(price / 10) * 10, 52, 57],
  ];
  for (const [login, change, typed, other] of cases) {
    await using mesh = await connect(optionsOf());
    const schema = z.object({ login }).transform((row) => ({ login: change(row.login as never) }));
    const { users, keysOf } = loginsOf(mesh, schema);
    await users.set("1", { login: typed } as Row);
    assert.deepEqual([typed, await keysOf(typed), await keysOf(other)], [typed, ["1"], []]);
  }
});

test("where finds each row by a code that its field normalizes, although the schema refuses all similar codes", async () => {
  const hasCheckDigit = (code) => [...code].reduce((sum, digit) => sum + Number(digit), 0) % 10 === 0;
  const cases = [
    [z.string().toUpperCase().pipe(z.enum(["EUR", "USD", "CHF"])), ["eur", "usd"], "chf"],
    [
      z.string().transform((code) => code.replaceAll("-", "")).refine(hasCheckDigit),
      ["12-7", "13-6"],
      "14-5",
    ],
  ];
  for (const [login, codes, unused] of cases) {
    for (const schema of [z.object({ login }).transform(same), z.preprocess(same, z.object({ login }))]) {
      await using mesh = await connect(optionsOf());
      const { users, keysOf } = loginsOf(mesh, schema);
      for (const code of codes) await users.set(code, { login: code });
      for (const code of codes) assert.deepEqual(await keysOf(code), [code]);
      assert.deepEqual(await keysOf(unused, "refused"), []);
    }
  }
});

test("where finds only the row that has a derived number", async () => {
  await using mesh = await connect(optionsOf());
  const Seat = z.object({ row: z.number(), login: z.number() });
  const { users, keysOf } = loginsOf(mesh, Seat.transform(({ row }) => ({ row, login: 100 * row })));
  for (const row of [1, 2]) await users.set(`${row}`, { row, login: 0 });
  assert.deepEqual([await keysOf(200), await keysOf(300)], [["2"], []]);
});

test("where folds no case for a row whose value is derived, beside rows whose value is not", async () => {
  await using mesh = await connect(optionsOf());
  const schema = Address.extend({ login: z.string() }).transform((user) =>
    user.email === "" ? user : withLogin(user)
  );
  const { users, keysOf } = loginsOf(mesh, schema);
  await users.set("1", { email: "", login: "guest" });
  await users.set("2", { email: "Bob", login: "" });
  assert.deepEqual([await keysOf("bob"), await keysOf("BOB")], [["2"], []]);
});

test("a query leaves the objects of an identity map with the values of their rows", async () => {
  await using mesh = await connect(optionsOf());
  const objects: Record<string, Row> = { ada: {}, bob: {} };
  const schema = z.object({ id: z.string(), login: z.string() }).transform(({ id, login }) =>
    Object.assign(objects[id]!, { id, login: login.trim() })
  );
  const { users, keysOf } = loginsOf(mesh, schema);
  for (const id of ["ada", "bob"]) await users.set(id, { id, login: id });
  for (
    const [login, keys] of Object.entries({ " bob": ["bob"], BOB: [], " ada": ["ada"], ADA: [], eve: [] })
  ) {
    assert.deepEqual([login, await keysOf(login)], [login, keys]);
    assert.deepEqual([objects.ada!.login, objects.bob!.login], ["ada", "bob"]);
  }
});

test("a query reads the store once, unless the schema of the row has to confirm a form", async () => {
  await using mesh = await connect(optionsOf());
  const cases = [[User, "Ada", 0], [User.readonly(), "ada", 0], [User.readonly(), "Ada", 1], [
    z.any(),
    "Ada",
    0,
  ]];
  for (const [schema, email, expected] of cases as [z.ZodType, string, number][]) {
    const users = mesh.use(usersOf(schema));
    await users.count();
    let finds = 0;
    Object.assign(await mesh.use(stores).of("").open(), {
      find: () => (finds++, Promise.resolve([])),
      count: () => Promise.resolve(0),
    });
    await users.count({ where: { email } });
    assert.equal(finds, expected);
  }
});

test("a text that cannot be a key is a TypeError for the program, and an invalid argument for its caller", async () => {
  @Service("shop")
  class Shop {
    @Method()
    async read({ key }: { key?: string }, ctx: Context) {
      await ctx.use(raw).get(key!);
    }
  }
  const lines: string[] = [];
  await using service = createService(optionsOf(lines)).handle(Shop);
  await service.start();
  const shop = service.client<Shop>("shop");
  for (const key of ["", "a\nb", "a\0b", "x".repeat(3_000)]) {
    await assert.rejects(service.use(raw).get(key), TypeError);
    await assert.rejects(shop.read({ key }), {
      status: "invalid_argument",
      detail: /^A key must be .* characters$/,
    });
  }
  assert.doesNotMatch(lines.join(), /error/i);
  await assert.rejects(shop.read({}), { status: "internal" });
});
