/**
 * Requests that a site answers without a further step of the client.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";

/** A request. Its texts have one character for each byte. */
export interface Sent {
  /** As `GET /orders`, with an optional version. `~` stands for the site's prefix. */
  readonly line: string;
  /** Whole lines. `host` and the length of a body are added, unless a line has them or is `X-No-Host`. */
  readonly headers: readonly string[];
  readonly body?: string | undefined;
}

/** Returns a request without a body. */
export function ask(line: string, ...headers: string[]): Sent {
  return { line, headers };
}

/** Returns a request with a body, which is JSON unless the headers have another type. */
export function post(line: string, body: string, ...headers: string[]): Sent {
  const type = has(headers, /^content-type:/i) ? [] : ["Content-Type: application/json"];
  return { line, headers: [...type, ...headers], body };
}

/** Returns a request with further headers. */
export function adding(sent: Sent, ...headers: string[]): Sent {
  return { ...sent, headers: [...sent.headers, ...headers] };
}

/** Returns the bytes of a request to a site with a prefix. */
export function textOf({ line, headers, body }: Sent, prefix: string): string {
  const isFramed = body === undefined || has(headers, /^(content-length|transfer-encoding):/i);
  // Bytes after an empty body are a bad request, whose refusal by a runtime's own server races with the response.
  const isEmpty = has(headers, /^content-length: 0$/i);
  return [
    (line.includes(" HTTP/") ? line : `${line} HTTP/1.1`).replace("~", prefix),
    ...has(headers, /^(host|x-no-host):/i) ? [] : ["Host: shop.example"],
    ...headers,
    ...isFramed ? [] : [`Content-Length: ${body.length}`],
    "",
    isEmpty ? "" : body ?? "",
  ].join("\r\n");
}

/** Returns a body in chunks. */
export function chunked(...parts: string[]): string {
  return [...parts, ""].map((part) => `${part.length.toString(16)}\r\n${part}\r\n`).join("");
}

function has(headers: readonly string[], pattern: RegExp): boolean {
  return headers.some((header) => pattern.test(header));
}

function utf8(text: string): string {
  return Buffer.from(text).toString("latin1");
}

function typed(method: string, http: string, note: Record<string, string> = {}): string {
  return `muon-call: ${new URLSearchParams({ service: "shop", method, http, ...note })}`;
}

export const ORDER = utf8('{"sku":"thé ☕", "count":2}');
export const CHUNKED = "Transfer-Encoding: chunked";
const ADA = `Authorization: Basic ${btoa("ada:secret")}`;
const FORM = "Content-Type: application/x-www-form-urlencoded";
const EVENTS = "Accept: text/event-stream";
const PHOTO = [
  '--b\r\nContent-Disposition: form-data; name="sku"\r\n\r\ntea\r\n',
  '--b\r\nContent-Disposition: form-data; name="photo"; filename="a.png"\r\nContent-Type: image/png\r\n\r\n',
  "\x89PNG\r\n\x00\xff\r\n--b--\r\n",
].join("");

/** Calls of methods, and requests that miss them. */
export const CALLS: readonly Sent[] = [
  ...[
    ...["/orders/7", "/orders/7?q=th%C3%A9+vert&tags=a&tags=b&pretty", "/orders/latest", "/orders/own"],
    ...[
      "/orders/secret",
      "/orders/7/",
      "/users/1",
      "/users/2",
      "/users/x",
      "/admin/report",
      "/nothing",
      "/inner",
    ],
    ...["/status/204", "/status/205", "/status/303", "/status/304", "/status/299"],
    ...["/fail/not_found", "/fail/unauthenticated", "/fail/unavailable", "/fail/internal", "/fail/bug"],
    ...["/files/0", "/files/10", "/files/5000", "/exports/10", "/exports/10?declared=true"],
    ...[
      "/feeds/whole",
      "/feeds/empty",
      "/feeds/refused",
      "/feeds/broken",
      "/.well-known/muon/routes?service=shop",
    ],
  ].map((path) => ask(`GET ~${path}`)),
  ...["/orders/7", "/files/10", "/exports/10?declared=true", "/feeds/whole", "/fail/not_found", "/nothing"]
    .map((path) => ask(`HEAD ~${path}`)),
  ...["GET /healthz", "HEAD /healthz", "POST /healthz", "GET /", "DELETE ~/orders/7", "PATCH ~/orders/7"]
    .map((line) => ask(line)),
  ...["GET /images/terminal.svg", "HEAD /images/terminal.svg", "GET /%69mages/web.webp"].map((line) =>
    ask(line)
  ),
  ask("GET /images/web.webp", "Range: bytes=-100"),
  ask("GET ~/orders/7?access_token=secret"),
  ask("GET ~/orders/7", "Cookie: a=1; __Host-muon-token=secret"),
  ask("GET ~/admin/report", ADA),
  ask("GET ~/orders/latest", 'If-None-Match: "v1"'),
  ask("GET ~/files/100", "Range: bytes=10-19"),
  ask("GET ~/files/100", "Range: bytes=200-"),
  ask("GET ~/exports/10?declared=true", "Range: bytes=5-24"),
  ...["whole", "refused", "broken"].map((id) => ask(`GET ~/feeds/${id}`, EVENTS)),
  ask("OPTIONS ~/orders"),
  ...["https://app.example", "https://other.example"].map((origin) =>
    ask("OPTIONS ~/orders", `Origin: ${origin}`, "Access-Control-Request-Method: POST")
  ),
  ask("POST ~/orders?sku=tea"),
  ...[ORDER, "", "{", '{"sku":7}', '{"sku":"\xff"}', `\xef\xbb\xbf${ORDER}`].map((body) =>
    post("POST ~/orders", body)
  ),
  post("POST ~/orders", `{"sku":"${"tea ".repeat(2_000)}"}`),
  post("POST ~/orders", "sku=th%C3%A9&count=2", FORM),
  post("POST ~/orders", ORDER, "Content-Type: text/csv"),
  post("POST ~/orders", gzipSync(ORDER).toString("latin1"), "Content-Encoding: gzip"),
  post("POST ~/orders", chunked(ORDER.slice(0, 11), ORDER.slice(11)), CHUNKED),
  post("POST ~/orders", chunked(), CHUNKED),
  post("PUT ~/orders/7", ORDER),
  post("DELETE ~/orders/7", "{}"),
  post("GET ~/orders/7", "{}"),
  post("POST ~/nothing", ORDER),
  post("POST ~/inner", ORDER),
  post("POST ~/shop/echo", ORDER),
  post("POST ~/shop/report", "{}"),
  post("POST ~/webhook", "\x00\xff signed \r\n", "Content-Type: application/octet-stream"),
  post("POST ~/photos", PHOTO, "Content-Type: multipart/form-data; boundary=b"),
  ask("GET ~/orders/7", typed("find", "GET /orders/:id", { fields: '{"id":"7"}' })),
  ask("GET ~/orders/secret", typed("find", "GET /orders/:id", { fields: '{"id":"secret"}' })),
  ask("GET ~/orders/latest", typed("find", "GET /orders/:id", { fields: '{"id":"latest"}' })),
  ask("GET ~/old/7", typed("find", "GET /old/:id")),
  ask("GET ~/admin/report", typed("report", "GET /admin/report")),
  ask("GET ~/files/10", typed("file", "GET /files/:size", { fields: '{"size":10}' })),
  ask("GET ~/feeds/whole", EVENTS, typed("feed", "GET /feeds/:id", { fields: '{"id":"whole"}' })),
  ask("GET ~/fail/aborted", typed("fail", "GET /fail/:id", { fields: '{"id":"aborted"}' })),
  post(
    "POST ~/orders",
    '{"sku":"tea","due":"2027-01-02T00:00:00.000Z"}',
    typed("place", "POST /orders", { tags: "2d" }),
  ),
  post("POST ~/inner", ORDER, typed("place", "POST /orders")),
  post("POST ~/shop/echo", ORDER, typed("echo", "")),
];

/** Odd spellings of targets, for a method, a guarded method and a route. */
export const SPELLINGS: readonly Sent[] = [
  ...[
    ...[
      "/orders/a%20b",
      "/orders/a%2Fb",
      "/orders/%25",
      "/orders/%2525",
      "/orders/%",
      "/orders/%ff",
      "/orders/%00",
    ],
    ...["/orders/th%C3%A9", utf8("/orders/thé"), "/orders/\xe9", "/orders/%6Catest", "/orders/%73ecret"],
    ...["/orders/7?", "/orders/7?q=%", "/orders/7?q=a?b#c", utf8("/orders/7?q=thé"), "/orders/7#/../secret"],
    ...[
      '/orders/"<>`{}|^[]?q=\'"<>`{}',
      "/orders/7;a=b",
      "/orders/.",
      "/orders/..",
      "/orders/...",
      "/orders/.a",
    ],
    ...[
      "/users/01",
      "/users/%31",
      "/users/1/",
      "/users/1?",
      "/users/1#",
      "/ORDERS/7",
      "/orders//7",
      "//orders/7",
    ],
    ...["/%61dmin/report", "/admin%2Freport", "/admin//report", "/./admin/report", "/orders/../admin/report"],
    ...["/orders/%2e%2E/admin/report", "/orders/.%2e/admin/report", "/admin/../orders/7", "/../../orders/7"],
    ...[
      "/admin\\report",
      "/orders\\..\\admin\\report",
      "/\\other.example/orders/7",
      "//other.example/orders/7",
    ],
    ...["/own/facts/a%2Fb/c%20d/e?a=1&a=2&b", "/own/x/../facts", "/own/%66acts", utf8("/own/facts/thé?é=é")],
  ].map((path) => ask(`GET ~${path}`)),
  ...[
    ...[
      "http://shop.example~/orders/7?q=a",
      "http://other.example~/orders/7",
      "https://shop.example:8~/orders/7",
    ],
    ...[
      "HTTP://SHOP.example:80~/a/../admin/report",
      "http://ada:pw@shop.example~/orders/7",
      "http://shop.example",
    ],
    ...["orders/7", "?q=a", "*", "~/orders/a b", "~/orders/a\tb"],
  ].map((target) => ask(`GET ${target}`)),
  ...["OPTIONS *", "get ~/orders/7", "TRACE ~/own/facts", "PURGE ~/own/facts", "BREW ~/own/facts"].map((
    line,
  ) => ask(line)),
  ...["1.0", "1.2", "2.0"].map((version) => ask(`GET ~/orders/7 HTTP/${version}`)),
  ask("GET ~/orders/7 HTTP/1.0", "X-No-Host: 1"),
  ask("\r\nGET ~/orders/7"),
];

/** Odd headers, each list for one request. */
export const ODD_HEADERS: readonly (readonly string[])[] = [
  ...[
    ...[
      "SHOP.Example",
      "shop.example:80",
      "shop.example:8443",
      "shop.example.",
      "other.example",
      "localhost:1",
    ],
    ...["[::1]:80", "127.1", "", "shop.example:x", "shop.example/admin", "shop.example?", "shop.example#"],
    ...["ada@shop.example", "shop example", "sh\xf6p.example", "shop.example:99999"],
  ].map((host) => [`Host: ${host}`]),
  ["X-No-Host: 1"],
  ["Host: shop.example", "Host: shop.example"],
  ["Host: shop.example", "Host: other.example"],
  ["X-A: 1", "x-a: 2", "Accept: text/html", "Accept: */*", "User-Agent: a", "User-Agent: b"],
  ["Cookie: a=1", "Cookie: b=2; c=3"],
  ["Set-Cookie: a=1", "Set-Cookie: b=2"],
  ["Set-Cookie: a=1"],
  [ADA, ADA],
  [ADA, "Authorization: Bearer secret"],
  ["Content-Type: application/json", "Content-Type: application/json"],
  ["Content-Type: text/plain", "Content-Type: application/json"],
  ["X-Empty:", "X-Tight:a", "X-Padded: \t a \t b \t "],
  ["X-Latin: caf\xe9\xa0", utf8("X-Utf8: thé ☕"), utf8("Cookie: tea=thé")],
  ["__proto__: a", "constructor: b", "get: c", "1: d", "X_!#$%&'*+.^`|~: e"],
  ["X-Folded: a", " b"],
  ["X-Space : a"],
  ["X-Bare: a\nX-Next: b"],
  ["X-Control: a\x00b"],
  ["X-Control: a\x7fb"],
  ["No colon"],
  [`X-Long: ${"a".repeat(3_000)}`],
  [`X-Long: ${"a".repeat(20_000)}`],
  ["Content-Length: 0"],
  ["Content-Length: -1"],
  ["Content-Length: 0", "Content-Length: 0"],
  ["Connection: Keep-Alive", "Keep-Alive: timeout=5", "TE: trailers"],
  ["Connection: keep-alive, x-hop", "X-Hop: 1"],
  ["Connection: Close"],
  ["Proxy-Connection: close"],
  ["Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk"],
  ["Upgrade: websocket"],
  ["Expect: tea"],
  ["user: mallory", "muon-account: mallory", "micro-from-service: mallory"],
];

/** Headers that middleware and doors react to. Any request may have any of them. */
export const USUAL_HEADERS: readonly string[] = [
  ADA,
  "Authorization: Bearer secret",
  "Accept-Encoding: gzip, br",
  "Accept: text/html,*/*;q=0.8",
  "Cookie: session=abc; theme=dark",
  "Connection: keep-alive",
  "If-None-Match: *",
  "Origin: https://app.example",
  "Origin: http://shop.example",
  "Sec-Fetch-Site: same-origin",
  "Sec-Fetch-Site: cross-site",
  "X-Forwarded-For: 192.0.2.1, 192.0.2.2",
  "X-Forwarded-Proto: https",
  "X-Request-Id: given",
  "User: mallory",
];
