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
import { deleteMany, duplicateField, kv, table, transaction } from "../../mod.ts";

const OTHER_FORM = { status: "invalid_argument", message: /must be the value as it is stored/ };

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

test("beside a transform, queries see the values that were passed, and a unique value as it is stored", async () => {
  await using mesh = await connect(optionsOf());
  const digits = z.string().transform((text) => text.replace(/\D/g, ""));
  const [rounded, cents] = [z.number().transform(Math.round), z.number().transform((euros) => euros * 100)];
  const schema = z.object({ phone: digits, fax: digits, rank: rounded, kg: rounded, name: email, cents });
  const users = mesh.use(table("users", schema, { unique: ["phone", "rank", "cents"] }));
  const ann = { phone: "+49 1", fax: "+49 2", rank: 1.6, kg: 1.6, name: "Ann", cents: 2 };
  await users.set("1", ann);
  await users.set("2", { phone: "3", fax: "4", rank: 5, kg: 6, name: "Bob", cents: 200 });
  for (
    const [field, value] of [...Object.entries({ ...ann, phone: "491", rank: 2 }), ["name", {
      from: "A",
      to: "B",
    }]]
  ) {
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
  test(`where misses no unique text as it was typed, in both stored forms, with ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    const users = mesh.use(usersOf(schema as z.ZodType));
    const user = { kind: "user", roles: "staff,admin" };
    await users.set("new", { ...user, email: "Ada@Shop.example" });
    await mesh.use(raw).set("old", { ...user, email: "Bob@Shop.example" });
    assert.equal((await mesh.use(raw).get("new")).email, "ada@shop.example");
    const keysOf = (email: string) => Array.fromAsync(users.find({ where: { email } }), ({ key }) => key);
    if (name in WRAPPED) assert.deepEqual(await keysOf("Ada@Shop.example"), ["new"]);
    else await assert.rejects(keysOf("Ada@Shop.example"), OTHER_FORM);
    assert.deepEqual(await keysOf("ada@shop.example"), ["new"]);
    assert.deepEqual(await keysOf("Bob@Shop.example"), ["old"]);
    const ada = name in WRAPPED ? "ADA@shop.example" : "ada@shop.example";
    const typed = [ada, "Bob@Shop.example", "Eve@Shop.example"];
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

const digits = z.string().transform((text) => text.replace(/\D/g, ""));
const Login = z.object({ email: z.string() });
const withEmail = (change) => Login.transform((row) => ({ email: change(row.email) }));
const SEARCHES = {
  find: (users, email) => Array.fromAsync(users.find({ where: { email } })).then(({ length }) => length),
  count: (users, email) => users.count({ where: { email } }),
  "a list": (users, email) => users.count({ where: { email: { in: ["0", email] } } }),
  deleteMany: (users, email) => deleteMany(users, { where: { email } }),
};

/** Each has a schema, a stored value, and a value that the schema may turn into it. */
const DOUBTS = {
  "a fallback": [z.object({ email: z.string().regex(/^[A-Z0]+$/).catch("EUR") }), "EUR", "dollar"],
  "removed characters": [z.object({ email: digits }), "127", "12-7"],
  "a field inside a transformed row": [z.object({ email: digits }).transform(same), "127", "12-7"],
  "options of a union that disagree": [z.union([z.object({ email }), Login]), "abc", "ABC"],
  "a function of the row that lowers": [withEmail((text) => text.toLowerCase()), "abc", "Abc"],
  "a function of the row that trims and raises": [
    withEmail((text) => text.trim().toUpperCase()),
    "ABC",
    " abc ",
  ],
  "a function of the row that trims": [withEmail((text) => text.trim()), "Abc", " Abc"],
};
for (const [name, [schema, stored, typed]] of Object.entries(DOUBTS)) {
  test(`each search refuses a unique value that may be stored in another form: ${name}`, async () => {
    await using mesh = await connect(optionsOf());
    const users = mesh.use(usersOf(schema));
    await mesh.use(raw).set("1", { email: stored });
    for (const search of Object.values(SEARCHES)) await assert.rejects(search(users, typed), OTHER_FORM);
    for (const search of [SEARCHES.find, SEARCHES.count]) assert.equal(await search(users, stored), 1);
    assert.equal(await users.set("2", { email: typed }).catch(duplicateField), "email");
  });
}

test("a query runs the schema of a row only on the stored rows that it returns", async () => {
  await using mesh = await connect(optionsOf());
  const seen = [];
  const users = mesh.use(usersOf(Login.transform((row) => (seen.push(row.email), row))));
  for (const email of ["aB", "ab"]) await users.set(email, { email });
  seen.length = 0;
  assert.deepEqual([await SEARCHES.find(users, "aB"), await SEARCHES.find(users, "eve"), seen], [1, 0, [
    "aB",
  ]]);
});

test("where finds a unique value by the one option of a union that takes it, and a number by its text", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(
    usersOf(z.union([z.object({ email: z.coerce.number() }), z.object({ email: z.email().toLowerCase() })])),
  );
  for (const email of ["Ann@example.com", "5"]) {
    await users.set(email, { email });
    assert.equal(await SEARCHES.find(users, email), 1);
  }
  assert.equal(await SEARCHES.find(users, null), 0);
});

test("a write is refused if a function of the row changes a unique value in more than case or spacing", async () => {
  await using mesh = await connect(optionsOf());
  const onlyDigits = (row) => ({ ...row, email: row.email.replace(/\D/g, "") });
  for (
    const schema of [
      Login.transform(onlyDigits),
      z.preprocess(onlyDigits, z.any()),
      asUnknownLibrary(Login.transform(onlyDigits)),
    ]
  ) {
    const users = usersOf(schema);
    for (
      const write of [
        () => mesh.use(users).set("1", { email: "+49 1" }),
        () => transaction(mesh, (tx) => tx.use(users).set("1", { email: "+49 1" })),
      ]
    ) {
      await assert.rejects(write(), {
        status: "internal",
        message: /whole row changes the unique field email/,
      });
    }
    await mesh.use(users).set("1", { email: "491" });
    assert.equal(await SEARCHES.find(mesh.use(users), "491"), 1);
  }
});

test("a search is refused if a function of the row may have stored the value without its separators", async () => {
  const strip = (row) => ({ ...row, email: row.email.replaceAll(/[ -]/g, "") });
  const users = usersOf(z.object({ email: z.string() }).transform(strip));
  await using mesh = await connect(optionsOf());
  await mesh.use(raw).set("old", { email: "9783161" });
  const count = (email: string) => mesh.use(users).count({ where: { email } });
  await assert.rejects(count("978-3 161"), OTHER_FORM);
  assert.deepEqual([await count("9783161"), await count("978-4")], [1, 0]);
  assert.equal(await mesh.use(users).count({ where: { email: { from: "978-3 161", to: "978-3 161" } } }), 0);
});

test("a function of the row may fill a missing unique value, remove one, or change its case", async () => {
  await using mesh = await connect(optionsOf());
  const changes = { missing: [undefined, "guest"], removed: ["-", null], lowered: ["Ann", "ann"] };
  const users = mesh.use(usersOf(
    z.object({ key: z.string(), email: z.string().nullish() })
      .transform(({ key }) => ({ key, email: changes[key][1] })),
  ));
  for (const [key, [given, stored]] of Object.entries(changes)) {
    await users.set(key, { key, email: given });
    assert.equal((await mesh.use(raw).get(key)).email, stored);
  }
});

test("a unique value that is derived from another field is written, and found as it is stored", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(
    usersOf(z.object({ name: z.string() }).transform(({ name }) => ({ name, email: `${name}@x` }))),
  );
  await users.set("1", { name: "ann", email: "stale@x" });
  assert.deepEqual([await SEARCHES.find(users, "ann@x"), await SEARCHES.find(users, "stale@x")], [1, 0]);
  assert.equal(await users.set("2", { name: "ann" }).catch(duplicateField), "email");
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

test("where finds a unique number, and a missing value, behind a function of the row", async () => {
  await using mesh = await connect(optionsOf());
  const users = mesh.use(usersOf(z.object({ email: z.number().optional() }).transform(same)));
  for (const [key, email] of [5, undefined].entries()) await users.set(`${key}`, { email });
  assert.deepEqual(await Promise.all([5, 6, null].map((email) => SEARCHES.find(users, email))), [1, 0, 1]);
});
