/**
 * The results of the release that the current code has corrected. Any other difference fails.
 *
 * @module
 */

interface Correction {
  /** Matches the steps of the client. @default {any steps} */
  readonly sent?: RegExp;
  /** Matches differing lines, each with its `- ` or `+ ` and its line break. The lines in the group `between` stay. */
  readonly lines: RegExp;
}

/** Matches a typed client's call, or its request for routes. */
const TYPED = /muon-call|muon\/routes/;

const CORRECTIONS: readonly Correction[] = [
  // A body that is whole stays whole, also a guard's refusal, and a request's body that a route sends back.
  {
    lines: /^- transfer-encoding: chunked\n(?<between>(?:.*\n)*?)\+ content-length: \d+\n/m,
  },
  // The output of a typed call begins with a tab, and its error says how to repeat the call, and invents no `notProcessed`.
  {
    sent: /muon-call/,
    lines: /^- body: "(.*)\n(?<between>(?:.*\n)*?)\+ body: "\\t\1\n/m,
  },
  {
    sent: /muon-call/,
    lines: /^- body: "(.*?data: )(.*?data: )(.*)\n(?<between>(?:.*\n)*?)\+ body: "\1\\t\2\\t\3\n/m,
  },
  {
    sent: TYPED,
    lines:
      /^- body: (.*?)(?:,\\"notProcessed\\":true)?\}"\n(?<between>(?:.*\n)*?)\+ body: \1,\\"repeat\\":\\"(?:route|later)\\"\}"\n/m,
  },
  // The length and the hash of such a body change with it. A wrong length would still show in the body's line.
  { sent: TYPED, lines: /^- content-length: \d+\n(?<between>(?:.*\n)*?)\+ content-length: \d+\n/m },
  { sent: /muon-call.*X-Use: [\w ]*etag/, lines: /^- etag: .*\n(?<between>(?:.*\n)*?)\+ etag: .*\n/m },
  // A request whose `muon-call` was written for another path runs as plain REST. Here it then finds no route.
  ...[
    /- HTTP\/1\.1 400 Bad Request|\+ HTTP\/1\.1 404 Not Found/,
    /- body: .* is no path of shop\..*|\+ body: .*(?:nothing is served at POST \/inner|Nothing here).*/,
    /- (?:muon-call: tagged|access-control-expose-headers: muon-call|vary: (?:origin, )?muon-call)|\+ vary: origin/,
    /- content-type: application\/json|\+ content-type: text\/html; charset=UTF-8|\+ \[\] notFound/,
    /- \[\] logger: .* 400"|\+ \[\] logger: .* 404"/,
  ].map(({ source }) => ({
    sent: /\/inner .*muon-call|muon-call.*replaceUrl/,
    lines: new RegExp(`^(?:${source})\\n(?<between>)`, "m"),
  })),
  // An error's response kept the length of the fetched response that it replaced, and ran into the next response.
  {
    sent: /\/own\/fetched/,
    lines:
      /^- content-length: 14\n- body: .*\n- .+(HTTP\/1\.1 .*)\n\+ content-length: \d+\n\+ body: .*\n\+ \1\n(?<between>)$/,
  },
  // A method's whole body has its length in HTTP/1.0, too. A client that asks for it then keeps its connection.
  {
    sent: /HTTP\/1\.0.*Connection: keep-alive/,
    lines:
      /^- connection: close\n- body without an end: (.*)\n- the connection is closed\n(?:\+ .*\n){3}\+ body: \1\n\+ the connection goes on .*\n(?<between>)$/,
  },
  { lines: /^- body without an end: (.*)\n\+ content-length: \d+\n\+ body: \1\n(?<between>)/m },
  // Behind @hono/node-server, a header that is not ASCII was sometimes written as UTF-8.
  { sent: /editResponse/, lines: /^- x-late: caf\u00c3\u00a9\n\+ x-late: caf\u00e9\n(?<between>)$/ },
  // The fast path knew only some reason phrases.
  { lines: /^- HTTP\/1\.1 (?:205|299|431) \n(?<between>(?:.*\n)*?)\+ HTTP\/1\.1 (?:205|299|431) \w.*\n/m },
  // The port's own 404 has its length for `HEAD`, too.
  { sent: /"HEAD /, lines: /^\+ content-length: 96\n(?<between>)$/ },
  // The 500 for a response that cannot be sent has none of that response's headers.
  { sent: /consumeResponse/, lines: /^- vary: .*\n(?<between>)$/ },
  // A host with a user's name is a foreign name. On Node, it made the port fail.
  {
    sent: /Host: ada@/,
    lines: /^- HTTP\/1\.1 500 .*\n(?:- .*\n){1,2}\+ HTTP\/1\.1 403 .*\n(?:\+ .*\n){1,2}(?<between>)$/,
  },
  {
    lines:
      /^- logged protocol "\w+" failed at \w+ (?:\/api)?\/(?:orders|orders\/7|status\/303|feeds\/broken)\n(?<between>)/m,
  },
  // A host that is no name is refused before the verb is, as on Bun.
  {
    sent: /"TRACE .*Host: shop\.example:x/,
    lines: /^- HTTP\/1\.1 405 .*\n(?:- .*\n){2}\+ HTTP\/1\.1 403 .*\n(?:\+ .*\n){2}(?<between>)$/,
  },
  // `node:http` drops a header of this name. The fast path and the servers of Deno and Bun do not.
  {
    sent: /__proto__: a/,
    lines: /^- (.*)\["constructor"(.*)\n(?<between>(?:.*\n)*?)\+ \1\["__proto__","a"\],\["constructor"\2\n/m,
  },
];

/** Returns the differences of a conversation without those of a correction. */
export function withoutCorrections(differences: readonly string[], steps: readonly string[]): string[] {
  let text = differences.map((line) => `${line}\n`).join("");
  for (const { sent, lines } of CORRECTIONS) {
    if (sent !== undefined && !steps.some((step) => sent.test(step))) continue;
    while (lines.test(text)) text = text.replace(lines, "$<between>");
  }
  return text.split("\n").slice(0, -1);
}
