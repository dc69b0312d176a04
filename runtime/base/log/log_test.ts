import assert from "node:assert/strict";
import { test } from "node:test";
import {
  guardLogger,
  jsonLogger,
  lineLogger,
  type LogFields,
  type Logger,
  loggerFor,
  type LoggerOptions,
  machineLogger,
  redact,
  SILENT,
  writes,
} from "./log.ts";
import { seeded } from "../system/random.ts";
import { redactCredentials, redactForCaller } from "./redact.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";

function line(message: string, fields?: LogFields): string {
  const lines: string[] = [];
  lineLogger((each) => lines.push(each), { time: false }).info(message, fields);
  assert.equal(lines.length, 1);
  return lines[0]!;
}

test("a line has level, message and fields", () => {
  assert.equal(
    line("started", { port: 80, name: "greeter", note: "two words" }),
    'info  started port=80 name=greeter note="two words"\n',
  );
  assert.equal(
    line("x", { empty: "", none: undefined, nothing: null, list: [1, "a"] }),
    'info  x empty="" nothing=null list=[1,"a"]\n',
  );
});

test("lines below the log level are not written", () => {
  const lines: string[] = [];
  const log = lineLogger((each) => lines.push(each), { level: "warn", time: false });
  log.debug("d");
  log.info("i");
  log.warn("w");
  log.error("e");
  assert.deepEqual(lines, ["warn  w\n", "error e\n"]);
});

test("fields of a logger go with each of its lines", () => {
  const lines: string[] = [];
  const log = lineLogger((each) => lines.push(each), { time: false }).with({ service: "greeter" }).with({
    endpoint: "Greeter.Hello",
  });
  log.info("x", { service: "other" });
  assert.deepEqual(lines, ["info  x service=other endpoint=Greeter.Hello\n"]);
});

test("secrets are not written, also not inside of values", () => {
  const written = line("login", {
    password: "p1",
    Authorization: "p2",
    apiKey: "p3",
    "x-api-key": "p4",
    deep: { list: [{ refresh_token: "p5" }] },
  });
  assert.ok(!/p\d/.test(written), written);
  assert.equal(written.match(/\[redacted\]/g)?.length, 5);
});

test("values under the name of a secret are redacted, those under similar words are not", () => {
  const secret = [
    ..."pwd pass passphrase jwt session cookie credentials connectionString dbPass DB_PASS db-pwd userPwd"
      .split(" "),
    ..."sessionId session_id SESSION x-session connection_string CONNECTION-STRING user.pass set-cookie"
      .split(" "),
    ..."awsCredentials idJwt passwordHash csrf_token auth x-auth userAuth otp userOtp pin card_pin".split(
      " ",
    ),
    ..."cardPIN accesskey bearer x-signature".split(" "),
  ];
  const innocent = [
    ..."passed passes passing compass bypass sessions sessionCount session_count passCount pass_rate".split(
      " ",
    ),
    ..."spin pins authors authority pinned option author key keyboard name obsession possession passenger connection string cookery"
      .split(" "),
  ];
  for (const key of secret) assert.equal(line("x", { [key]: "p1" }), `info  x ${key}=[redacted]\n`);
  for (const key of innocent) assert.equal(line("x", { [key]: "p1" }), `info  x ${key}=p1\n`);
});

test("texts under the name of a secret in JSON are not written", () => {
  const body = '{"user":"jo","password" : "p1\\"p2","deep":{"api_key":"p3"},"note":"\\"token\\":"}';
  const written = line("x", { body });
  assert.ok(!/p\d/.test(written), written);
  assert.equal(written.match(/\[redacted\]/g)?.length, 2);
  assert.match(written, /jo/);
});

test("no value can forge a log line or control the terminal", () => {
  const written = line("a\r\nerror b\x1b[31m\u2028", {
    x: "c\nd",
    y: "\x1b[2J",
    z: "\x9b1m",
    w: { k: "\x1b" },
  });
  // deno-lint-ignore no-control-regex
  assert.ok(!/[\x00-\x09\x0b-\x1f\x7f-\x9f\u2028]/.test(written), JSON.stringify(written));
  assert.equal(written.split("\n").length, 2);
});

test("errors are written with their stack, and values that JSON cannot carry as text", () => {
  assert.match(line("x", { error: new Error("no disk") }), /error=".*no disk/);
  assert.match(line("x", { big: 10n }), /big=10\n/);
  const map = new Map<string, unknown>([["a", 1], ["token", "p1"], ["of", new Set([2])]]);
  assert.equal(line("x", { map }), 'info  x map={"a":1,"token":"[redacted]","of":[2]}\n');
  const loop: Record<string, unknown> = {};
  loop.self = loop;
  assert.match(line("x", { loop }), /loop=\[object Object\]\n/);
});

test("the silent logger says nothing and stays silent", () => {
  assert.equal(SILENT.with({ a: 1 }), SILENT);
  assert.equal(SILENT.error("x"), undefined);
});

function objects(log: (logger: ReturnType<typeof jsonLogger>) => void, options?: LoggerOptions) {
  const lines: string[] = [];
  log(jsonLogger((each) => lines.push(each), options));
  return lines.map((each) => {
    assert.ok(each.endsWith("}\n") && each.indexOf("\n") === each.length - 1, "one object a line");
    return JSON.parse(each) as Record<string, unknown>;
  });
}

test("as JSON, a line is an object with time, level, message and fields", () => {
  const now = () => 1_700_000_000_123;
  const [one, two] = objects((log) => {
    log.with({ service: "greeter" }).info("order\ntaken", { order: 42, none: undefined });
    log.debug("not written");
    log.error("x", {
      level: "mine",
      error: new TypeError("no disk", { cause: new Error("full") }),
      big: 10n,
    });
  }, { now });
  assert.deepEqual(one, {
    time: "2023-11-14T22:13:20.123Z",
    level: "info",
    message: "order\ntaken",
    service: "greeter",
    order: 42,
  });
  assert.equal(two!.level, "error");
  assert.equal(two!.level_, "mine");
  assert.equal(two!.big, "10");
  const error = two!.error as { name: string; message: string; stack: string; cause: { message: string } };
  assert.deepEqual([error.name, error.message, error.cause.message], ["TypeError", "no disk", "full"]);
  assert.match(error.stack, /no disk/);
});

test("as JSON, secrets are redacted, and values that JSON cannot carry are written as text", () => {
  const loop: Record<string, unknown> = {};
  loop.self = loop;
  const [one] = objects((log) =>
    log.info("at nats://user:p1@host", {
      password: "p2",
      deep: [{ token: "p3" }],
      url: "redis://:p4@h/1",
      loop,
      ok: 1,
    })
  );
  assert.ok(!/p\d/.test(JSON.stringify(one)), JSON.stringify(one));
  assert.deepEqual([one!.loop, one!.ok], ["[object Object]", 1]);
});

test("secrets are redacted in JSON that is inside a string, at any depth", () => {
  const nested = (password: string, depth: number): string =>
    JSON.stringify(depth === 0 ? { user: "ada", password, n: "1" } : { body: nested(password, depth - 1) });
  for (const depth of [1, 2, 3]) {
    for (const password of ["hunter2", 'a"b', "a\\", 'a\\"\nb', ""]) {
      assert.equal(redact(nested(password, depth)), nested("[redacted]", depth));
    }
  }
  assert.equal(redact(String.raw`{\"token\": \"cut o`), String.raw`{\"token\": \"[redacted]`);
  // A search that is not linear would not end.
  for (const part of ["\\", String.raw`\"a\":\"`, String.raw`\\\\n`]) {
    const long = part.repeat(200_000);
    assert.doesNotMatch(redact(String.raw`\"token\":\"hunter2${long} \"a\":\"${long}`), /hunter2/);
  }
});

test("secrets that can be recognized in a text are redacted", () => {
  assert.equal(redact("nats://user:hunter2@10.0.0.1:4222"), "nats://user:[redacted]@10.0.0.1:4222");
  assert.equal(redact("a://u:p@h and b://u:p@h"), "a://u:[redacted]@h and b://u:[redacted]@h");
  assert.equal(redact("Bearer abcdefgh.ijk-l"), "Bearer [redacted]");
  const found: readonly [string, string][] = [
    ["https://h/x?token=abc", "https://h/x?token=[redacted]"],
    ["GET /x?a=1&access_token=p1&b=2 failed", "GET /x?a=1&access_token=[redacted]&b=2 failed"],
    ['"/x?pwd=p1#top"', '"/x?pwd=[redacted]#top"'],
    ["postgres://u:p@ss@h/db", "postgres://u:[redacted]@h/db"],
    ["Bearer abc", "Bearer [redacted]"],
    ["authorization: Basic abcd", "authorization: Basic [redacted]"],
    ['{"authorization":"Basic YTpi"}', '{"authorization":"[redacted]"}'],
    ["sent Basic YTpi to it", "sent Basic [redacted] to it"],
    [
      "key is -----BEGIN EC PRIVATE KEY-----\nMHcC\nAQEE\n-----END EC PRIVATE KEY----- there",
      "key is [redacted] there",
    ],
    ["cut -----BEGIN PRIVATE KEY-----\nMHcC", "cut [redacted]"],
  ];
  for (const [text, left] of found) {
    assert.equal(redactCredentials(text), left);
    assert.equal(redactCredentials(left), left, "once more");
  }
  for (
    const harmless of [
      "Basic auth is off",
      "Bearer of news",
      "x?passed=1&compass=n",
      "-----BEGIN CERTIFICATE-----\nA",
    ]
  ) {
    assert.equal(redactCredentials(harmless), harmless);
  }
  for (const harmless of ["127.0.0.1:8080", "http://host:80/a@b", "a bearer of news", "file:///tmp/x"]) {
    assert.equal(redact(harmless), harmless);
  }
});

test("a machine's logger has the time, and the form that fits its stderr", () => {
  const written = (options?: Parameters<typeof machineLogger>[1], isTerminal = false) => {
    const { clock, platform } = createVirtualSystem();
    const machine = Object.create(platform, { isTerminal: { value: isTerminal } }) as typeof platform;
    machineLogger({ clock, platform: machine }, options).warn("x");
    return machine.stderr;
  };
  assert.equal(JSON.parse(written()).time, "2023-11-14T22:13:20.000Z");
  assert.equal(written(undefined, true), "22:13:20.000Z warn  x\n");
  assert.equal(written({ format: "text" }), "22:13:20.000Z warn  x\n");
  assert.equal(JSON.parse(written({ format: "json" }, true)).message, "x");
  assert.equal(written({ level: "error" }), "");
});

test("in a terminal, a stack has several lines, which are indented and have no secrets or escapes", () => {
  const error = Object.assign(new Error(), {
    stack: "Error: redis://a:hunter2@db\x1b[2J\n    at f (a.ts:1:2)",
  });
  const written = (isTerminal: boolean) => {
    let text = "";
    const platform = { isTerminal, writeError: (line: string) => text += line };
    machineLogger({ clock: { wall: () => 0 }, platform } as never, { format: "text" }).error("failed", {
      error,
      n: 1,
    });
    return text.trimEnd().split("\n");
  };
  assert.deepEqual(written(true), [
    "00:00:00.000Z error failed n=1",
    "  error: Error: redis://a:[redacted]@db [2J",
    "      at f (a.ts:1:2)",
  ]);
  assert.equal(written(false).length, 1);
});

test("logging does not fail for values that cannot be converted to text", () => {
  const lines: string[] = [];
  const ring: Record<string, unknown> = Object.create(null);
  ring.self = ring;
  const odd = Object.assign(new Error("odd"), { stack: 7 });
  for (const make of [lineLogger, jsonLogger]) make((line) => lines.push(line)).warn("odd", { ring, odd });
  assert.match(lines[0]!, /ring=\[object\] odd="7"/);
  assert.match(lines[1]!, /"ring":"\[object\]"/);
});

test("a line begins with the time unless that is turned off", () => {
  const lines: string[] = [];
  const write = (line: string) => lines.push(line);
  lineLogger(write).info("x");
  lineLogger(write, { time: false }).info("x");
  assert.match(lines[0]!, /^\d\d:\d\d:\d\d\.\d{3}Z info {2}x\n$/);
  assert.equal(lines[1], "info  x\n");
  const [one] = objects((log) => log.info("x"));
  assert.ok(Math.abs(Date.parse(one!.time as string) - Date.now()) < 60_000, JSON.stringify(one));
  const [two] = objects((log) => log.info("x"), { time: false });
  assert.deepEqual(two, { level: "info", message: "x" });
});

test("the log level applies to muon's own logger and to custom ones", () => {
  const lines: string[] = [];
  const each = (log: Logger, level?: "debug" | "warn") => {
    lines.length = 0;
    const guarded = guardLogger(log, { level, failed: (error) => assert.fail(String(error)) });
    for (const to of [guarded, guarded.with({ a: 1 })]) {
      for (const name of ["debug", "info", "warn"] as const) to[name](name);
    }
    return [lines.map((line) => line.trim()).join(" "), writes(guarded, "debug"), writes(guarded, "info")];
  };
  const own = lineLogger((line) => lines.push(line.split(" ", 1)[0]!), { time: false });
  assert.deepEqual(each(own), ["info warn info warn", false, true]);
  assert.deepEqual(each(own, "debug"), ["debug info warn debug info warn", true, true]);
  assert.deepEqual(each(own, "warn"), ["warn warn", false, false]);
  const say = (line: string) => void lines.push(line);
  const other: Logger = { debug: say, info: say, warn: say, error: say, with: () => other };
  assert.deepEqual(each(other), ["debug info warn debug info warn", true, true]);
  assert.deepEqual(each(other, "warn"), ["warn warn", false, false]);
  assert.deepEqual(each({ ...other, enabled: () => false }), [
    "debug info warn debug info warn",
    false,
    false,
  ]);
  assert.deepEqual(each(SILENT, "debug"), ["", false, false]);
  assert.deepEqual(each({ ...SILENT, warn: say }, "debug"), ["warn", true, true], "a copy is another logger");
});

test("a line for which a custom logger throws or rejects is written to stderr", async () => {
  const system = createVirtualSystem();
  const said: unknown[] = [];
  const log = loggerFor(system, {
    format: "json",
    log: {
      debug: () => Promise.reject(new Error("no disk")),
      info: () => {
        throw new TypeError("a ring");
      },
      warn: (message: string, fields?: LogFields) => void said.push([message, fields]),
    } as unknown as Logger,
  });
  log.with({ a: 1 }).info("thrown", { b: 2 });
  log.debug("rejected");
  log.error("no such method");
  await new Promise((resolve) => setTimeout(resolve));
  const [first, ...lines] = system.platform.stderr.trim().split("\n").map((line) => JSON.parse(line));
  assert.match(first.message, /^the logger in the option log failed/);
  assert.deepEqual(lines.map(({ time: _, ...line }) => line), [
    { level: "info", message: "thrown", a: 1, b: 2 },
    { level: "error", message: "no such method" },
    { level: "debug", message: "rejected" },
  ]);
  log.with({ a: 1 }).with({ b: 2 }).warn("kept", { c: 3 });
  assert.deepEqual(said, [["kept", { a: 1, b: 2, c: 3 }]]);
});

test("an error that is its own cause is written once", () => {
  const ring = new Error("payment failed");
  ring.cause = ring;
  const lines: string[] = [];
  jsonLogger((line) => lines.push(line)).error("failed", { error: ring, all: new Set([ring]) });
  const { error } = JSON.parse(lines[0]!);
  assert.deepEqual([error.message, error.cause], ["payment failed", "payment failed"]);
});

test("the tokens in an address of NATS, and the password in one of PostgreSQL, are redacted", () => {
  for (
    const text of [
      "The store nats://X@a:4222 is away",
      "nats:X@a,X@b,tls://X@c",
      "jetstream:wss://X@a/path",
      "nats://ada:X@a",
      "nsq://X@a",
      "host=a password=X user=ada",
    ]
  ) assert.equal(redact(text.replaceAll("X", "s3cret")), text.replaceAll("X", "[redacted]"));
  for (const text of ["postgres://ada@db/shop", "nats://a:4222 of ada@example.com"]) {
    assert.equal(redact(text), text);
  }
});

test("the errors of an AggregateError are written, without secrets and ten at most", () => {
  const error = new AggregateError(
    Array.from({ length: 12 }, (_, n) => new Error(`redis://u:s3cret@host${n}`)),
  );
  let json = "";
  jsonLogger((each) => json = each).error("failed", { error });
  for (const written of [json, line("failed", { error })]) {
    assert.match(written, /host0.*host9.*2 more errors/);
    assert.doesNotMatch(written, /s3cret|host10/);
  }
});

test("a field whose getter throws becomes a note", () => {
  const fields = {
    id: 7,
    get user() {
      throw new Error("not loaded");
    },
  };
  const expected = { id: 7, user: "[cannot be read: not loaded]" };
  const written: unknown[] = [];
  const own = jsonLogger((each) => written.push(JSON.parse(each)), { time: false });
  const record = ({ fields, ...head }) => written.push({ ...head, ...fields });
  for (const log of [own, guardLogger(own, { failed: assert.ifError, record })]) {
    log.info("a", fields);
    log.with(fields).info("a");
  }
  assert.deepEqual(written, Array(6).fill({ level: "info", message: "a", ...expected }));
  assert.match(line("a", { id: 7, nested: fields }), /id=7 nested=/);
});

test("a caller reads plain words after Basic and Bearer, which the log hides", () => {
  const sentences = [
    "Your Basic subscription has ended",
    "Enter your basic information.",
    "The Basic Plan has only basic self-service and Basic SSL",
    "Upgrade from Basic 2.0 to Basic Plus/Premium...",
    "Ihre Basic Gebühren und die Basic Haftpflichtversicherung",
    "Bearer bonds are bearer instruments",
    "Basic PayPal, Basic 10GB, Basic B2B and Basic Plus+",
    "The Bearer  Certificate has expired",
    "BASIC SUBSCRIPTION",
    "basic authorization is required",
  ];
  for (const sentence of sentences) {
    assert.equal(redactForCaller(sentence), sentence);
    assert.match(redact(sentence), /redacted/);
  }
});

test("a caller reads no credentials", () => {
  const random = seeded(1);
  const bytes = (length) => Buffer.from(Array.from({ length }, () => random.next() * 256));
  const texts = [
    "sent Basic YTpi to it",
    "sent Bearer my-secret-token",
    "sent Bearer abc1",
    "sent Basic sk_live_abcdefgh",
    "Authorization: Bearer plainword",
    "authorization='Basic plainword'",
    "basic authorization: Token abcdefghijklmnopqrstuvwxyz",
    "postgres://shop:plainword@db",
    ...Array.from({ length: 500 }, (_, at) => [
      `Basic ${btoa(`user:${bytes(at % 20).toString("hex")}`)}`,
      `Bearer ${bytes(16 + at % 20).toString(at % 2 ? "hex" : "base64url")}`,
    ]).flat(),
  ];
  for (const text of texts) assert.match(redactForCaller(text), /\[redacted\]/, text);
});

test("a form's first field, a password with a slash, and headers in a text are redacted", () => {
  const found = [
    ["client_secret=p1&grant_type=code", "client_secret=[redacted]&grant_type=code"],
    ['sent "token=p1&a=1" twice', 'sent "token=[redacted]&a=1" twice'],
    ["postgres://shop:p1/p2/p3@db:5432/shop", "postgres://shop:[redacted]@db:5432/shop"],
    ["redis://:/p1+p2=@cache", "redis://:[redacted]@cache"],
    ["cookie: a=p1; b=p2\naccept: */*", "cookie: [redacted]\naccept: */*"],
    ["got Set-Cookie: sid=p1; HttpOnly", "got Set-Cookie: [redacted]"],
    ["sent x-api-key: p1-p2 to it", "sent x-api-key: [redacted] to it"],
    ["client_secret=p1&", "client_secret=[redacted]&"],
    ["body:client_secret=p1&a=1", "body:client_secret=[redacted]&a=1"],
    ["(client_secret=p1&a=1)", "(client_secret=[redacted]&a=1)"],
    ["x-api-key: id:p1", "x-api-key: [redacted]"],
    ["x-api-key: 'p1'", "x-api-key: '[redacted]'"],
    ["api-key: p1", "api-key: [redacted]"],
    ["X-Auth-Token:p1", "X-Auth-Token:[redacted]"],
    [
      '[["a","1"],["x-api-key","p1"],["token","p2"]]',
      '[["a","1"],["x-api-key","[redacted]"],["token","[redacted]"]]',
    ],
  ];
  for (const [text, left] of found) {
    assert.equal(redactCredentials(text), left);
    assert.equal(redactCredentials(left), left, "once more");
  }
  const harmless = [
    "grant_type=code&scope=read",
    "set MUON_ADMIN_SECRET=NEW,OLD",
    "http://localhost:5173/node_modules/@muon/muon",
    "http://[::1]:80/@a",
    "nats://a:4222,b:4222/x?mail=a@b",
    "file:///C:/shop/node_modules/@muon/muon/mod.js",
    "file://C:/shop/node_modules/@muon/muon/mod.js",
    "api-auth: listening on 8080",
    "invalid token: expired",
    "cookie: is missing",
    "x-request-id: 7",
    '["token","user"]',
  ];
  for (const text of harmless) assert.equal(redactCredentials(text), text);
  assert.equal(redact("x-api-key: plainword"), "x-api-key: [redacted]");
});

test("a caller reads an error about a field, a header or a cookie whole", () => {
  const texts = [
    '[["password","is too short"],["email","is required"]]',
    "bad cookie: theme=dark is not allowed, use light",
    "x-ratelimit-remaining-tokens: 0",
    "x-api-key: Required",
    "X-Auth-Token: REQUIRED",
    "try (pageToken=abc&size=5)",
  ];
  for (const text of texts) assert.equal(redactForCaller(text), text);
  assert.equal(redactForCaller("postgres://shop:p1/p2@db/shop"), "postgres://shop:[redacted]@db/shop");
});

test("a pair whose name can be read only a few times is logged", () => {
  for (let reads = 0; reads < 6; reads++) {
    let left = reads;
    const get = () => left-- > 0 ? "token" : assert.fail("cannot be read");
    assert.match(line("said", [Object.defineProperty(["", "p1"], 0, { get })]), /^(?!.*p1).*said/);
  }
});

test("the pairs of metadata are redacted by their names", () => {
  const fields = { metadata: [["x-api-key", "p1"], ["tenant", "acme"]], names: ["token", "user"] };
  const left = { metadata: [["x-api-key", "[redacted]"], ["tenant", "acme"]], names: ["token", "user"] };
  const [{ metadata, names }] = objects((log) => log.info("a", fields));
  assert.deepEqual({ metadata, names }, left);
  assert.ok(line("a", fields).includes(`metadata=${JSON.stringify(left.metadata)}`));
  for (
    const logged of [
      line("a", fields.metadata),
      JSON.stringify(objects((log) => log.info("a", fields.metadata))),
    ]
  ) {
    assert.match(logged, /\["x-api-key","\[redacted\]"\].*acme/);
  }
});

test("a number of tokens and a pair with a path are written, but no other value under a secret's name", () => {
  const visible = {
    inputTokens: 12,
    usage: { max_tokens: 0, tokens: 1.5 },
    counts: [["outputTokens", 3]],
    routes: [["/auth", "POST"], ["/reset-password", "PUT"]],
  };
  const hidden = { refreshTokens: "a", tokens: [1], token: 1, pin: 1234, tokensSecret: 1 };
  const lines: string[] = [];
  const log = jsonLogger((line) => lines.push(line), { time: false });
  log.info("used", { ...visible, ...hidden, inner: hidden, pairs: [["otp", 1], ["db/password", "a"]] });
  const redacted = Object.fromEntries(Object.keys(hidden).map((key) => [key, "[redacted]"]));
  assert.deepEqual(JSON.parse(lines[0]!), {
    level: "info",
    message: "used",
    ...visible,
    ...redacted,
    inner: redacted,
    pairs: [["otp", "[redacted]"], ["db/password", "[redacted]"]],
  });
  assert.equal(
    line("used", { inputTokens: 12, tokens: "a", pin: 1, routes: [["/auth", "POST"]] }),
    'info  used inputTokens=12 tokens=[redacted] pin=[redacted] routes=[["/auth","POST"]]\n',
  );
});

test("no line has a character that controls the terminal or turns the text around", () => {
  const text = "a\u202eb\u009bc\u2066";
  const lines = [];
  for (const create of [lineLogger, jsonLogger]) {
    create((line) => lines.push(line)).info(text, { text, in: [text] });
  }
  assert.doesNotMatch(lines.join(""), /[\u202e\u009b\u2066]/);
  assert.equal(JSON.parse(lines[1]).text, text);
});
