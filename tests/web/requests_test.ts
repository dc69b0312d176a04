/** One table of requests for the public port and `muon api`: every part arrives, or a 4xx names it. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { z } from "zod";
import { type Context, createService, definitionOf, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { proto } from "../../interop/protobuf/mod.ts";
import { Mirror } from "../fixtures/proto/fields_pb.ts";
import { startMuon } from "../support/command.ts";
import { rawRequest } from "../support/raw_http.ts";
import { defineWeb } from "../../web/site/mod.ts";

const Bytes = z.instanceof(Uint8Array);
const File = z.object({ data: Bytes, name: z.string(), type: z.string() });
const Search = z.object({
  id: z.int(),
  q: z.string(),
  ids: z.array(z.int()),
  tags: z.array(z.string()),
  states: z.array(z.enum(["paid", "sent"])).nullable(),
  state: z.enum(["paid", "sent"]),
  news: z.boolean(),
  age: z.int(),
  until: z.int().nullable(),
  box: z.tuple([z.number(), z.boolean()]),
  filter: z.object({ owner: z.string(), price: z.object({ max: z.number() }) }).partial(),
  counts: z.record(z.string(), z.int()),
  items: z.array(z.object({ sku: z.string(), n: z.int().optional() })),
  "a.b": z.int(),
}).partial();
const Upload = z.object({ title: z.string(), n: z.int(), data: Bytes, photo: File, more: z.array(File) })
  .partial();

const Payment = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("card"), v: z.string(), at: z.date().optional(), data: Bytes.optional() }),
  z.object({
    kind: z.enum(["cash", "coin"]),
    v: z.number(),
    at: z.string().optional(),
    data: z.any().optional(),
  }),
]);
const kinds = ({ v, at, data }) => [v, typeof at, typeof data];
const Commas = z.union([z.array(z.string()), z.string().transform((text) => text.split(","))]);

/** Shows that bytes arrived as bytes. */
const shown = (input: unknown) =>
  JSON.parse(JSON.stringify(input, function (key, value) {
    return this[key] instanceof Uint8Array ? `bytes ${Buffer.from(this[key]).toString("hex")}` : value;
  }));
const echo = (http: string, input, more = {}) => Method({ http, input, output: z.any(), ...more });

@Service("shop")
class Shop {
  @echo("GET /orders", Search)
  list(input) {
    return input;
  }
  @echo("POST /orders", Search)
  place(input) {
    return input;
  }
  @echo("PATCH /orders/:id", Search)
  patch(input) {
    return input;
  }
  @echo("DELETE /orders/:id", Search)
  remove(input) {
    return input;
  }
  @echo("GET /names/:q", Search)
  named(input) {
    return input;
  }
  @echo("GET /loose", z.looseObject({ n: z.int().optional() }))
  loose(input) {
    return input;
  }
  @echo("POST /files", Upload)
  upload(input) {
    return shown(input);
  }
  @echo("POST /types", z.object({ at: z.date(), big: z.bigint() }).partial())
  types({ at, big }) {
    return [at?.getTime() ?? null, typeof big];
  }
  @echo("POST /pay", Payment)
  pay(input) {
    return kinds(input);
  }
  @echo("POST /pay/:kind", Payment)
  payBy(input) {
    return kinds(input);
  }
  @echo("POST /payments", z.object({ all: z.array(Payment), one: Payment.optional() }))
  payAll({ all, one }) {
    return [...all, ...one ? [one] : []].map(kinds);
  }
  @echo(
    "POST /numbers",
    z.object({ n: z.number(), i: z.int(), any: z.unknown(), big: z.number().or(z.bigint()) }).partial(),
  )
  numbers(input) {
    return Object.values(input).map((value) => `${typeof value} ${value}`);
  }
  @echo("POST /list", z.array(z.int()).optional())
  all(input) {
    return input ?? null;
  }
  @echo("GET /commas", z.object({ ids: Commas }))
  commas({ ids }) {
    return ids;
  }
  @echo("POST /logout", z.void())
  logout(input) {
    return typeof input;
  }
  @echo("POST /sizes", Upload)
  sizes({ more }) {
    return more.map(({ name, data }) => [name, data.length]);
  }
  @echo("POST /hooks/:id", z.object({ id: z.int(), payload: Bytes }), { body: "payload" })
  hook(input) {
    return shown(input);
  }
  @echo("PUT /files/:id", z.object({ id: z.int(), file: File }), { body: "file" })
  store(input) {
    return shown(input);
  }
  @echo("POST /notes", z.object({ text: z.string() }), { body: "text" })
  note(input) {
    return input;
  }
  @echo("PUT /ids/:id", Search, { body: "ids" })
  setIds(input) {
    return input;
  }
  @Method({ http: "GET /files/:name", input: z.object({ name: z.string() }), output: File, download: true })
  file({ name }) {
    if (name === "gone") throw new MuonError("not_found", "no Basic subscription at ftp://ada:hunter2@files");
    if (name === "cut") name = "a😀".slice(0, 2);
    return { name, type: "image/png", data: name === "empty.png" ? new Uint8Array() : Uint8Array.of(0, 255) };
  }
  @Method({ http: "GET /report", input: z.object({ fail: z.boolean() }), output: z.string(), download: true })
  async *report({ fail }, ctx: Context) {
    ctx.setHeader({ "cache-control": "private" });
    yield "a,ü\n";
    yield "b,2\n";
    if (fail) throw new MuonError("aborted", "the database is gone");
  }
  @Method({ http: "POST /login", input: z.object({ fail: z.boolean().optional() }) })
  login({ fail }, ctx: Context) {
    ctx.setHeader({ "Set-Cookie": "access=1; Expires=Wed, 21 Oct 2099 07:28:00 GMT" });
    ctx.setHeader([["set-cookie", "refresh=2"], ["set-cookie", "name=Zoë"]]);
    ctx.setTrailer({ "x-cost": "3" });
    if (fail) throw new MuonError("permission_denied", "no");
  }
  @Method({ http: "GET /count", input: z.object({ to: z.int() }), output: z.int() })
  async *count({ to }, ctx: Context) {
    ctx.setHeader([["set-cookie", "a=1"], ["set-cookie", "b=2"]]);
    for (let n = 1; n <= to; n++) yield n;
  }
  @Method({ http: "GET /language", output: z.any() })
  language(_: void, ctx: Context) {
    return ctx.metadata.get("accept-language");
  }
}

const mirror = proto(Mirror, { name: "mirror", methods: { reflect: { http: "POST /mirror/:oneString" } } });

const type = (name: string) => ({ "content-type": name });
const json = (body: unknown, name = "application/json") => ({
  headers: type(name),
  body: JSON.stringify(body),
});
const form = (body: string, charset = "") => ({
  headers: type(`application/x-www-form-urlencoded${charset}`),
  body,
});
/** Parts as `[disposition and further headers, content with one character for each byte]`. */
const multipart = (...parts: [string, string][]) => ({
  headers: type("multipart/form-data; boundary=X"),
  body: Buffer.concat([
    ...parts.flatMap(([head, content]) => [
      Buffer.from(`--X\r\nContent-Disposition: form-data; ${head}\r\n\r\n`),
      Buffer.from(`${content}\r\n`, "latin1"),
    ]),
    Buffer.from("--X--\r\n"),
  ]),
});
const chunked = (text: string) =>
  `${text === "" ? "" : `${text.length.toString(16)}\r\n${text}\r\n`}0\r\n\r\n`;
const CHUNKED = { "transfer-encoding": "chunked" };
const H2C = { connection: "Upgrade, HTTP2-Settings", upgrade: "h2c", "http2-settings": "AAMAAABk" };
const COOKIES = ["access=1; Expires=Wed, 21 Oct 2099 07:28:00 GMT", "refresh=2", "name=Zo%C3%AB"];

/** What the method gets. */
const gets = (input: unknown) => ({ status, bytes }) =>
  assert.deepEqual([status, JSON.parse(bytes.toString())], [200, input]);
const refused = (expected: number, detail: RegExp) => ({ status, bytes }) => {
  assert.equal(status, expected, bytes.toString());
  assert.match(JSON.parse(bytes.toString()).detail, detail);
};
const responds = (expected) => ({ status, bytes, headers, complete }) => {
  const all = {
    status,
    complete,
    text: bytes.toString(),
    hex: bytes.toString("hex"),
    cookies: headers.getSetCookie(),
  };
  const asked = Object.keys(expected).map((name) => [name, all[name] ?? headers.get(name)]);
  assert.deepEqual(Object.fromEntries(asked), expected);
};

const TABLE = [
  // Lists
  ["GET /orders?ids=1&ids=2", gets({ ids: [1, 2] })],
  ["GET /orders?ids[]=1&ids%5B%5D=2", gets({ ids: [1, 2] })],
  ["GET /orders?ids[999999999]=2&ids[0]=1", gets({ ids: [1, 2] })],
  [
    "GET /orders?ids=1,2&tags=a,b&states=paid,sent",
    gets({ ids: [1, 2], tags: ["a,b"], states: ["paid", "sent"] }),
  ],
  ['GET /orders?ids=[1,2]&tags=["a"]', gets({ ids: [1, 2], tags: ["a"] })],
  ["GET /orders?tags=[bug]&states=paid", gets({ tags: ["[bug]"], states: ["paid"] })],
  ["GET /orders?tags=[1]&states=null&ids=", gets({ tags: ["[1]"], states: null, ids: [] })],
  ["GET /orders?box=1.5&box=true", gets({ box: [1.5, true] })],
  ["GET /orders?ids[]=x", refused(400, /ids\[0\]/)],
  ["GET /orders?age=1&age=2", refused(400, /age/)],
  ["GET /orders?age[]=1", refused(400, /^age\[\] does not fit, as age is no list/)],
  // Objects
  ["GET /orders?filter[owner]=7&filter[price][max]=7", gets({ filter: { owner: "7", price: { max: 7 } } })],
  ["GET /orders?filter.owner=7&filter.price.max=7", gets({ filter: { owner: "7", price: { max: 7 } } })],
  ['GET /orders?filter={"owner":"a"}', gets({ filter: { owner: "a" } })],
  ["GET /orders?counts[a.b]=1&counts.c=2&a.b=3", gets({ counts: { "a.b": 1, c: 2 }, "a.b": 3 })],
  [
    "GET /orders?items[0][sku]=a&items[1].sku=b&items.0.n=2",
    gets({ items: [{ sku: "a", n: 2 }, { sku: "b" }] }),
  ],
  [
    "GET /orders?items[][sku]=a&items[][n]=2&items[][sku]=b",
    gets({ items: [{ sku: "a", n: 2 }, { sku: "b" }] }),
  ],
  ["GET /orders?items.sku=a", refused(400, /^items\.sku does not fit, as items is a list/)],
  ["GET /orders?age[gte]=5", refused(400, /^age\[gte\] does not fit/)],
  ["GET /orders?filter=x&filter[owner]=a", refused(400, /^filter is sent both/)],
  ["GET /orders?filter[owner=a", refused(400, /^filter\[owner cannot be read/)],
  [`GET /orders?filter${"[a]".repeat(70)}=1`, refused(400, /limit maxDepth/)],
  // Names that match no field
  ["GET /orders?utm_source=%E4&x[y]=1&q=a", gets({ q: "a" })],
  ["GET /loose?n=1&x[y]=1&z=1&z=2", gets({ n: 1, "x[y]": "1", z: ["1", "2"] })],
  ["POST /list?utm_source=x", json([1, 2]), gets([1, 2])],
  ["POST /list?utm_source=x", gets(null)],
  ["POST /orders?age=1", json([1]), refused(400, /must be a JSON object, because age/)],
  // Texts
  ["GET /orders?q=100%+of+Zo%C3%AB", gets({ q: "100% of Zoë" })],
  ["GET /orders?q=%E4", refused(400, /^q is not valid text/)],
  ["GET /names/Zo%C3%AB%2F1", gets({ q: "Zoë/1" })],
  ["GET /orders?age=1e999", refused(400, /age/)],
  // Forms
  ["POST /orders", form("news=on&age=&state=&until=&q="), gets({ news: true, until: null, q: "" })],
  [
    "POST /orders",
    form("news=False&ids[]=1&filter[owner]=Zoë"),
    gets({ news: false, ids: [1], filter: { owner: "Zoë" } }),
  ],
  ["POST /orders", form("q=%E4", "; charset=ISO-8859-1"), gets({ q: "ä" })],
  ["POST /orders", form("q=a", "; charset=klingon"), refused(415, /charset "klingon"/)],
  ["POST /orders", form('{"age":3}'), gets({ age: 3 })],
  ["POST /orders", form("x&".repeat(1_000_000)), refused(413, /more than 100000 fields \(limit maxFields\)/)],
  // Bodies
  ["POST /orders", gets({})],
  ["POST /orders?age=1", { headers: type("text/plain"), body: "" }, gets({ age: 1 })],
  [
    "POST /orders?age=2",
    { headers: { ...type("text/plain"), ...CHUNKED }, body: chunked("") },
    gets({ age: 2 }),
  ],
  ["POST /orders", { headers: CHUNKED, body: chunked('{"age":3}') }, gets({ age: 3 })],
  ["DELETE /orders/1", gets({ id: 1 })],
  ["DELETE /orders/2", json({ q: "why" }), gets({ id: 2, q: "why" })],
  ["PATCH /orders/1", json({ until: null }, "application/merge-patch+json"), gets({ id: 1, until: null })],
  ["PATCH /orders/1?id=2", json({}), refused(400, /^id has two values/)],
  ["PATCH /orders/1", json({ id: 3 }), refused(400, /^id has two values/)],
  [
    "PATCH /orders/1?id=1&filter.owner=a",
    json({ id: 1, filter: { price: { max: 1 } } }),
    gets({ id: 1, filter: { owner: "a", price: { max: 1 } } }),
  ],
  [
    "POST /orders",
    { headers: { "content-encoding": "gzip" }, body: gzipSync('{"age":3}') },
    gets({ age: 3 }),
  ],
  [
    "POST /orders",
    { headers: { "content-encoding": "gzip" }, body: gzipSync(Buffer.alloc(5e6)) },
    refused(413, /maxMessage/),
  ],
  ["POST /orders", { headers: { "content-encoding": "br" }, body: "x" }, refused(415, /"br"/)],
  ["POST /orders", json({}, "text/xml"), refused(415, /"text\/xml"/)],
  ["POST /orders", { headers: type("application/json"), body: "{" }, refused(400, /JSON/)],
  ["POST /orders", { headers: { "content-length": "41943040" } }, refused(413, /maxMessage/)],
  ["GET /orders", json({ age: 3 }), refused(400, /body of a GET/)],
  ["GET /orders?age=3", json({}), gets({ age: 3 })],
  ["POST /orders?q=java", { headers: H2C, body: '{"age":3}' }, gets({ q: "java", age: 3 })],
  ["POST /logout", gets("undefined")],
  // What JSON lacks
  ["POST /types", json({ at: "1970-01-01T01:00:01+01:00", big: 1 }), gets([1_000, "bigint"])],
  ["POST /types?at=1970-01-02&big=-7", gets([86_400_000, "bigint"])],
  ["POST /types?at=2026-02-30", refused(400, /at: /)],
  ["POST /types", json({ big: 1.5 }), refused(400, /big: /)],
  ["POST /numbers", json({ n: 1e20 }), gets(["number 100000000000000000000"])],
  ["POST /numbers?n=-100000000000000000000", gets(["number -100000000000000000000"])],
  ["POST /numbers", json({ any: 1e20, big: 1e20 }), gets(Array(2).fill("bigint 100000000000000000000"))],
  ["POST /numbers?n=1234567890123456789", refused(400, /n: /)],
  ["POST /numbers", json({ i: 1e20 }), refused(400, /i: /)],
  // Unions
  ["POST /pay?v=7&kind=card", gets(["7", "undefined", "undefined"])],
  ["POST /pay?v=7&kind=coin", gets([7, "undefined", "undefined"])],
  ["POST /pay?v=7&kind=gold", refused(400, /kind: /)],
  ["POST /pay/card?v=7&kind=cash", refused(400, /^kind has two values/)],
  ["POST /pay/card", form("v=7&kind=cash&at=2026-01-01"), refused(400, /^kind has two values/)],
  ["POST /pay/card?v=7", gets(["7", "undefined", "undefined"])],
  ["POST /pay/card", form("v=7&at=2026-01-01"), gets(["7", "object", "undefined"])],
  ["POST /pay?v=7", json({ kind: "card" }), gets(["7", "undefined", "undefined"])],
  [
    "POST /pay",
    json({ kind: "card", v: "1", at: "2026-01-01T00:00:00Z", data: "AP8=" }),
    gets(["1", "object", "object"]),
  ],
  [
    "POST /pay",
    json({ kind: "cash", v: 1, at: "2026-01-01T00:00:00Z", data: "AP8=" }),
    gets([1, "string", "string"]),
  ],
  [
    "POST /payments?all[][v]=1&all[][kind]=card&all[][v]=2&all[][kind]=cash&one.v=3",
    json({ one: { kind: "card", at: "2026-01-01" } }),
    gets([["1", "undefined", "undefined"], [2, "undefined", "undefined"], ["3", "object", "undefined"]]),
  ],
  ["GET /commas?ids=a,b", gets(["a", "b"])],
  ["GET /commas?ids=a&ids=b", gets(["a", "b"])],
  // Bytes and uploads
  ["POST /files", json({ data: "AP8=" }), gets({ data: "bytes 00ff" })],
  ["POST /files?data=AP_-", gets({ data: "bytes 00fffe" })],
  [
    "POST /files",
    json({ more: [{ data: "?", name: "", type: "" }] }),
    refused(400, /^more\[0\]\.data .* not base64/),
  ],
  [
    "POST /files",
    multipart(
      ['name="title"', "Zo\xc3\xab"],
      ["name=n", "7"],
      ['name="data"; filename="a.bin"', "\0\xff\r\n--Y"],
      ['name="photo"; filename="ü %22x%22.png"\r\nContent-Type: image/png', "\x89"],
      ['name="more"; filename="empty.txt"', ""],
    ),
    gets({
      title: "Zoë",
      n: 7,
      data: "bytes 00ff0d0a2d2d59",
      photo: { data: "bytes 89", name: 'ü "x".png', type: "image/png" },
      more: [{ data: "bytes ", name: "empty.txt", type: "application/octet-stream" }],
    }),
  ],
  ["POST /files", multipart(['name="photo"; filename=""', ""], ['name="n"', ""]), gets({})],
  [
    "POST /files",
    multipart(['name="title"; filename="a.png"', "\x89"]),
    refused(400, /^title is not valid text/),
  ],
  [
    "POST /files",
    { ...multipart(), body: '--X\r\nContent-Disposition: form-data; name="n"\r\n\r\n7' },
    refused(400, /ends before/),
  ],
  // The body as it was sent
  [
    "POST /hooks/1?payload=AA",
    { headers: type("application/json"), body: "{ }" },
    refused(400, /^payload has two values/),
  ],
  [
    "POST /hooks/1",
    { headers: type("application/json"), body: "{ }" },
    gets({ id: 1, payload: "bytes 7b207d" }),
  ],
  ["POST /hooks/2", gets({ id: 2, payload: "bytes " })],
  [
    "PUT /files/1?file.name=a.png",
    { headers: type("image/png"), body: Uint8Array.of(0x89) },
    gets({ id: 1, file: { data: "bytes 89", name: "a.png", type: "image/png" } }),
  ],
  ["POST /notes", form("a=%20"), gets({ text: "a=%20" })],
  ["POST /notes", { body: Uint8Array.of(0xff) }, refused(400, /^the body is not valid text/)],
  ["PUT /ids/1", json([1, 2]), gets({ id: 1, ids: [1, 2] })],
  // Downloads
  [
    "GET /files/a.png",
    responds({
      hex: "00ff",
      "content-type": "image/png",
      "content-disposition": 'attachment; filename="a.png"',
    }),
  ],
  [
    "GET /files/%C3%BC%0D%22",
    responds({ "content-disposition": `attachment; filename="___"; filename*=UTF-8''%C3%BC%0D%22` }),
  ],
  [
    "GET /files/cut",
    responds({ "content-disposition": `attachment; filename="a_"; filename*=UTF-8''a%EF%BF%BD` }),
  ],
  [
    "GET /files/empty.png",
    responds({
      hex: "",
      "content-type": "image/png",
      "content-disposition": 'attachment; filename="empty.png"',
    }),
  ],
  ["HEAD /files/a.png", responds({ status: 200, hex: "", "content-type": "image/png" })],
  ["GET /files/gone", refused(404, /no Basic subscription at ftp:\/\/ada:\[redacted\]@files/)],
  [
    "GET /report?fail=false",
    responds({
      text: "a,ü\nb,2\n",
      complete: true,
      "content-type": "text/plain; charset=utf-8",
      "cache-control": "private",
    }),
  ],
  ["GET /report?fail=true", responds({ complete: false })],
  // Headers
  ["POST /login", json({}), responds({ status: 204, cookies: COOKIES, "trailer-x-cost": "3" })],
  ["POST /login?fail=true", responds({ status: 403, cookies: COOKIES, "trailer-x-cost": "3" })],
  ["GET /count?to=2", responds({ text: "1\n2\n", cookies: ["a=1", "b=2"] })],
  ["GET /count?to=x", refused(400, /to: /)],
  ["GET /language", { headers: { "accept-language": "de, en;q=0.5" } }, gets("de, en;q=0.5")],
  // Protobuf
  [
    "POST /mirror/a?one_bool=on&many_int64=9007199254740993&one_fields.one_int32=1&oneFields[manyLevel][]=1&byString.k.oneBool=1",
    gets({
      oneString: "a",
      oneBool: true,
      manyInt64: ["9007199254740993"],
      oneFields: { oneInt32: 1, manyLevel: ["LEVEL_HIGH"] },
      byString: { k: { oneBool: true } },
    }),
  ],
  ["POST /mirror/a", json({ oneString: "b" }), refused(400, /^oneString has two values/)],
  ["POST /mirror/a", json({ one_string: "c" }), refused(400, /has two values/)],
  ["POST /mirror/a", json({ one_string: "a" }), gets({ oneString: "a" })],
  ["POST /mirror/a?oneLevel=HIHG", refused(400, /^oneLevel must be one of LEVEL_UNSPECIFIED, /)],
  [
    "POST /mirror/a",
    json({ one_fields: { many_level: ["x"] } }),
    refused(400, /^oneFields\.many_level\[0\] must be/),
  ],
  ["POST /mirror/a?oneInt32=x", refused(400, /one_int32/)],
  ["POST /mirror/a", form("oneInt64=&oneLevel=&utm_source=x"), gets({ oneString: "a" })],
  [
    "POST /mirror/a",
    multipart(['name="one_bytes"; filename="a"', "\0\xff"]),
    gets({ oneString: "a", oneBytes: "AP8=" }),
  ],
];

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const service = createService({ ...memory, web: defineWeb(), publicAddress: "127.0.0.1:0" })
  .handle(Shop).handle(mirror, { reflect: (input) => input });
const doors = { "the public port": "", "muon api": "" };
let gateway;
before(async () => {
  await service.start();
  gateway = startMuon("api --api_address 127.0.0.1:0", { code: memory });
  doors["the public port"] = service.publicAddress!;
  doors["muon api"] = await gateway.printed(/http:\/\/(\S+)/);
});
after(async () => {
  await gateway[Symbol.asyncDispose]();
  await service.stop();
});

for (const door of Object.keys(doors)) {
  describe(door, () => {
    for (const [at, [line, ...rest]] of TABLE.entries()) {
      test(`${at + 1}: ${line.slice(0, 80)}`, async () => {
        rest.at(-1)(await rawRequest(doors[door], line, rest.length > 1 ? rest[0] : {}));
      });
    }

    test("a FormData of fetch arrives, with a file of almost the size of a message", async () => {
      const body = new FormData();
      body.append("more", new Blob(["a"], { type: "text/csv" }), "a.csv");
      body.append("more", new Blob([new Uint8Array(4_000_000)]), "b");
      const response = await fetch(`http://${doors[door]}/sizes`, { method: "POST", body });
      assert.deepEqual(await response.json(), [["a.csv", 1], ["b", 4_000_000]]);
    });
  });
}

test("other protocols read bytes from JSON, and send several cookies, too", async () => {
  const { bytes } = await rawRequest(service.address!, "POST /shop.Shop/Upload", json({ data: "AP8=" }));
  assert.equal(bytes.toString(), '{"data":"bytes 00ff"}');
  const { headers } = await rawRequest(service.address!, "POST /shop.Shop/Login", json({}));
  assert.deepEqual(headers.getSetCookie(), COOKIES);
  for (const transport of ["ws", "http"]) {
    const header = await service.call("shop", "Shop.Login", {}, { transport }).header;
    assert.deepEqual(header.get("set-cookie")!.split("\t"), COOKIES, transport);
  }
});

test("body and download that do not fit their method fail the start", () => {
  for (
    const [options, message] of [
      [{ http: "POST /a", input: Search, body: "nothing" }, /body must be a field .* "nothing"/],
      [{ http: "GET /a", input: Search, body: "q" }, /a GET has no body/],
      [{ http: "POST /a/:q", input: Search, body: "q" }, /both the body and in the path/],
      [{ http: "GET /a", output: Search, download: true }, /download needs an output/],
    ]
  ) {
    @Service("wrong")
    class Wrong {
      @Method(options)
      method() {}
    }
    assert.throws(() => definitionOf(Wrong), message);
  }
});
