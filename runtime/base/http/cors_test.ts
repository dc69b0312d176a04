import assert from "node:assert/strict";
import { test } from "node:test";
import { Cors, exposeHeaders, pageHeaders, parseOrigin } from "./cors.ts";

const headers = (given: Record<string, string> = {}) => ({ get: (name: string) => given[name] ?? null });

test("a page of the service itself may call, unless another site could have its hostname", () => {
  const cors = new Cors({ origins: [], advertised: () => "Greeter.example:8443" });
  const allowed = (origin: string, host: string) => cors.allows(origin, headers({ host }));
  for (
    const [origin, host] of [
      ["http://127.0.0.1:8080", "127.0.0.1:8080"],
      ["http://localhost:8080", "LOCALHOST:8080"],
      ["http://localhost", "localhost:80"],
      ["https://10.0.0.5", "10.0.0.5"],
      ["http://[::1]:8080", "[::1]:8080"],
      // TLS may end at a proxy.
      ["https://greeter.example", "greeter.example:443"],
    ] as const
  ) assert.ok(allowed(origin, host), `${origin} at ${host}`);
  for (
    const [origin, host] of [
      // Its name leads to 127.0.0.1 by now.
      ["http://evil.example:8080", "evil.example:8080"],
      ["http://localhost.evil.example", "localhost.evil.example"],
      ["http://127.0.0.1.evil.example", "127.0.0.1.evil.example"],
      ["http://127.0.0.1:3000", "127.0.0.1:8080"],
      ["http://localhost:8080", "127.0.0.1:8080"],
      ["https://localhost", "localhost:80"],
      ["http://evil.example", "127.0.0.1"],
      ["null", "null"],
      ["null", "127.0.0.1:8080"],
      ["", ""],
      ["http://127.0.0.1", "evil@127.0.0.1:80/x"],
    ] as const
  ) assert.ok(!allowed(origin, host), `${origin} at ${host}`);
});

test("pages of listed origins may call with cookies, and those allowed by * without", () => {
  const host = { host: "127.0.0.1:1" };
  const named = new Cors({ origins: ["https://App.example:443/", "http://other.example:3000"] });
  assert.ok(named.allows("https://app.example", headers(host)));
  assert.ok(named.allows("http://other.example:3000", headers(host)));
  for (const origin of ["http://app.example", "https://app.example.evil.example", "http://other.example"]) {
    assert.ok(!named.allows(origin, headers(host)), origin);
  }
  assert.deepEqual(named.headers("https://app.example", headers(host)), {
    "access-control-allow-origin": "https://app.example",
    "access-control-allow-credentials": "true",
    vary: "origin",
  });
  const all = new Cors({ origins: ["*"] });
  assert.ok(all.allows("null", headers(host)));
  assert.equal(all.headers("null", headers(host))!["access-control-allow-origin"], "*");
  assert.equal(all.headers("null", headers(host))!["access-control-allow-credentials"], undefined);
  assert.ok(!all.allows("https://evil.example", headers({ ...host, cookie: "session=1" })));
});

test("the host of a request is in its address where no header has it, as in HTTP/2 on Deno", () => {
  const request = new Request("https://localhost:8443/a.A/B");
  assert.equal(pageHeaders(request).get("host"), "localhost:8443");
  assert.ok(new Cors({ origins: [] }).allows("https://localhost:8443", pageHeaders(request)));
});

test("a preflight response allows the requested headers, and other responses expose their own", () => {
  const cors = new Cors({ origins: ["https://app.example"] });
  const asked = "authorization,content-type";
  const told = cors.preflight(headers({ "access-control-request-headers": asked }));
  assert.equal(told["access-control-allow-headers"], asked);
  const odd = cors.preflight(headers({ "access-control-request-headers": "a\r\nset-cookie: b" }));
  assert.equal(odd["access-control-allow-headers"], undefined);
  const answer = { "access-control-allow-credentials": "true", "trailer-x": "1", vary: "origin" };
  exposeHeaders(answer);
  assert.equal((answer as Record<string, string>)["access-control-expose-headers"], "trailer-x");
});

test("the error for an invalid origin names the setting", () => {
  for (
    const text of ["app.example", "https://app.example/path", "https://*.example", "null", "", "https://"]
  ) {
    assert.throws(() => parseOrigin(text, "--server_cors"), /--server_cors must be origins, as https:/, text);
  }
  assert.equal(parseOrigin("capacitor://localhost"), "capacitor://localhost");
});

test("a host is trusted by its whole name, or by whole labels after a wildcard", () => {
  const cors = new Cors({ origins: [], hosts: ["shop.example", "*.app.example"] });
  const pageAt = (host: string) =>
    cors.pageOf(
      "GET",
      headers({ host: "127.0.0.1", referer: `https://${host}/`, "sec-fetch-site": "cross-site" }),
    );
  assert.ok(cors.isOwnHost("shop.example") && cors.isOwnHost("a.app.example"));
  assert.equal(pageAt("shop.example"), "allowed");
  for (const host of ["hop.example", "shop.ex", "myshop.example", "shop.example.test", "myapp.example"]) {
    assert.deepEqual([cors.isOwnHost(host), pageAt(host)], [false, "embedding"], host);
  }
});

test("the refusal of an image on another site names crossSite, and that of a script's request does not", () => {
  const detailOf = (given) =>
    new Cors({ origins: [] }).refusal(headers({ "sec-fetch-site": "cross-site", ...given }), "test").detail;
  assert.match(
    detailOf({ referer: "https://blog.example/post", "sec-fetch-dest": "image" }),
    /"https:\/\/blog.example".*the option crossSite/,
  );
  assert.doesNotMatch(detailOf({ origin: "https://blog.example" }), /crossSite/);
});
