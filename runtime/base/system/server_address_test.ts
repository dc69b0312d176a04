import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "./random.ts";
import { hostAndPort, parseAddress, TEXT_VALUE } from "./server_address.ts";

const ONE = {
  engine: "X",
  usage: "host:port",
  port: 7,
  schemes: { x: { secure: false }, xs: { secure: true }, https: { secure: true, port: 443 } },
  path: /^\d+$/,
  options: { name: TEXT_VALUE, size: /^\d+$/ },
};
const URLS = { engine: "X", usage: "host:port", port: 7, schemes: ONE.schemes, urls: true };

test("ports are kept as they are written, also the usual ones of the web", () => {
  assert.equal(
    parseAddress("a, xs://b:443,x://c:80/,https://d,[::1]", URLS).text,
    "a:7, b:443, c:80, d:443, [::1]:7",
  );
});

test("a server without a scheme uses TLS if another one does", () => {
  const secure = (address) => parseAddress(address, URLS).servers.map(({ secure }) => secure);
  assert.deepEqual(secure("xs://a,b"), [true, true]);
  assert.deepEqual(secure("a,XS://b,x://c"), [true, true, false]);
  assert.deepEqual(secure("a,b"), [false, false]);
});

test("a login stands once, or is the same for each server", () => {
  const login = (address, form) =>
    (({ user, password, text }) => [user, password, text])(parseAddress(address, form));
  assert.deepEqual(login("x://ann:12,a@b:c@h,i", ONE), ["ann", "12,a@b:c", "h:7, i:7"]);
  assert.deepEqual(login("h,x://ann:pw@i,ann:pw@j", URLS), ["ann", "pw", "h:7, i:7, j:7"]);
  assert.throws(() => parseAddress("ann:one@h,ann:two@i", URLS), /different logins$/);
});

test("no part is ignored", () => {
  const refusals = [
    ["h/staging", URLS, /"h\/staging"\. A path would not keep data apart/],
    ["h/a,i", URLS, /A path/],
    ["h?tls=true", URLS, /"h\?…"\. It has no option "tls"\. It takes no options/],
    ["h?tls=true", ONE, /It has no option "tls"\. Its options are name, size$/],
    // These may be parts of a password.
    ["h?name=a&hunter2", ONE, /…"\. Its options/],
    ["ann:12?hunter=2@h", ONE, /password\. Its options/],
    ["h?token=a&hunter=2", { ...ONE, options: { token: TEXT_VALUE } }, /…"\. Its options/],
    ["h?max=0", { ...ONE, options: { max: /^[1-9]\d{0,2}$/ } }, /write a whole number from 1 to 999$/],
    ["h?on=1", { ...ONE, options: { on: /^true$/ } }, /write true$/],
    ["h?size=1&size=2", ONE, /twice/],
    ["h?size=big", ONE, /The value of size is invalid: write a whole number$/],
    ["h#a", ONE, /%23/],
    ["ann:100%@h", ONE, /%25/],
    ["ann:12/3@h", ONE, /%2F/],
    ...["", "h,", "h:0", "h:65536", "h:x", "y://h", "h/x", "::1", "a b"].map((
      one,
    ) => [one, ONE, /^Address of X must/]),
  ];
  for (const [address, form, message] of refusals) {
    assert.throws(() => parseAddress(address, form), { name: "TypeError", message }, address);
  }
});

function generator(seed) {
  const random = seeded(seed);
  const pick = (items) => items[below(random, items.length)];
  const some = (most, make) => Array.from({ length: 1 + below(random, most) }, make);
  return {
    random,
    pick,
    some,
    odd: () => some(4, () => pick([..."a1:/@,?#%&=+ []é\\", "://", "😀"])).join(""),
  };
}

test("any address is read as it was written", () => {
  for (let seed = 0; seed < 2_000; seed++) {
    const { random, pick, some, odd } = generator(seed);
    const secure = pick([true, false]);
    const hosts = ["a", "db-1.example.com", "my_host", "10.0.0.2", "::1", "fe80::1"];
    const servers = some(
      3,
      () => ({ host: pick(hosts), port: pick([80, 443, 1 + below(random, 65_535)]), secure }),
    );
    const [user, password, name] = [odd(), odd(), odd()];
    const head = `${secure ? "xs" : "x"}://${encodeURIComponent(user)}:${encodeURIComponent(password)}@`;
    const form = pick([ONE, { ...ONE, urls: true }]);
    const list = servers.map(hostAndPort).join(form.urls ? pick([",", `,${head}`]) : ",");
    assert.deepEqual(parseAddress(`${head}${list}/3?name=${encodeURIComponent(name)}`, form), {
      servers,
      secure,
      user,
      password,
      path: "3",
      options: new Map([["name", name]]),
      text: servers.map(hostAndPort).join(", "),
    }, `seed ${seed}`);
  }
});

test("an error shows no secret, whatever it contains unescaped", () => {
  for (let seed = 0; seed < 5_000; seed++) {
    const { pick, odd } = generator(seed);
    const secret = `secret${odd()}secret`;
    const address = pick([`x://ann:${secret}@h/x`, `ann:${secret}@h:x`, `x://h:x?name=${secret}`]);
    assert.throws(
      () => parseAddress(address, pick([ONE, URLS])),
      (error) => error.name === "TypeError" && !error.message.includes("secret"),
      `seed ${seed}: ${address}`,
    );
  }
});

test("an address may name a Unix socket if its form allows that", () => {
  const form = { engine: "X", usage: "x", port: 1, schemes: {}, sockets: true, options: { db: /\d/ } };
  const { servers: [{ socket }], user, password, options, text } = parseAddress(
    "unix://a:b,c@/run/x%40.sock?db=2",
    form,
  );
  assert.deepEqual([socket, user, password, options.get("db")], ["/run/x@.sock", "a", "b,c", "2"]);
  assert.equal(text, "unix:///run/x@.sock");
  assert.equal(parseAddress("unix:/run/x", form).text, "unix:///run/x");
  assert.equal(parseAddress("unix:7", form).text, "unix:7");
  for (const wrong of ["unix://run/x", "unix:///", "unix://a:/secret@/run/x", "unix://a:b@/secret@/run/x"]) {
    assert.throws(
      () => parseAddress(wrong, form),
      ({ message }) => /absolute/.test(message) && !/secret/.test(message),
    );
  }
  assert.throws(() => parseAddress("unix:///run/x", { ...form, sockets: false }), TypeError);
});
