/**
 * The results of the release that the current code has corrected. Any other difference fails.
 *
 * @module
 */

import process from "node:process";

interface Correction {
  /** Matches the steps of the client. @default {any steps} */
  readonly sent?: RegExp;
  /** Matches differing lines, each with its `- ` or `+ ` and its line break. The lines in the group `between` stay. */
  readonly lines: RegExp;
}

const CORRECTIONS: readonly Correction[] = [
  // On Bun, an application's body had no type, and a browser ran it as a page.
  ...process.versions.bun === undefined
    ? []
    : [{ lines: /^\+ content-type: text\/plain;charset=utf-8\n(?<between>)/m }],
  // An application's whole body had no length in HTTP/1.0, so a cut one looked complete. A client that asks for it now keeps its
  // connection.
  {
    sent: /HTTP\/1\.0.*Connection: keep-alive/,
    lines:
      /^- connection: close\n- body without an end: (.*)\n- the connection is closed\n(?:\+ .*\n){3}\+ body: \1\n\+ the connection goes on .*\n(?<between>)$/,
  },
  {
    sent: /HTTP\/(?!1\.1)/,
    lines: /^- body without an end: (.*)\n\+ content-length: \d+\n\+ body: \1\n(?<between>)/m,
  },
  // Tracers missed the requests of an application. These now pass `node:http`, as some always did. It drops a header of this
  // name, and hands a request's body over in a later turn, so a route that sends it back sends a stream.
  {
    sent: /__proto__: a/,
    lines: /^- (.*)\["__proto__","a"\],(.*)\n(?<between>(?:.*\n)*?)\+ \1\2\n/m,
  },
  { sent: /\/own\/echo /, lines: /^- content-length: \d+\n\+ transfer-encoding: chunked\n(?<between>)$/ },
  // A middleware could not read the body after the method.
  {
    sent: /textLate/,
    lines: /^- (.*read: value = )"throws TypeError"\n(?<between>(?:.*\n)*?)\+ \1"(?!throws).*\n/m,
  },
  // Nor after muon had refused a foreign page, because the refusal canceled the body.
  {
    sent: /^send "POST .*(?:Origin: https|Sec-Fetch-Site: cross-site)/,
    lines: /^- (.*read: used = )true\n\+ \1false\n(?<between>)/m,
  },
  // The method got the client's body if a middleware had read the replacement.
  {
    sent: /replaceBody text/,
    lines:
      /^- content-length: 28\n(?:- .*count.*\n){2}\+ content-length: 18\n(?:\+ .*replaced.*\n){2}(?<between>)$/,
  },
  // The URL had the host of the request line, which nobody had checked.
  {
    sent: /^send "\w+ http:\/\/other\.example/,
    lines: /^- (.*)other\.example(.*)\n(?<between>(?:.*\n)*?)\+ \1shop\.example\2\n/m,
  },
  // A failure of a method did not name its trace.
  { sent: /\/fail\/(unavailable|internal|bug)/, lines: /^\+ muon-trace-id: .*\n(?<between>)/m },
  {
    sent: /\/fail\/(unavailable|internal|bug)/,
    lines: /^- (.*)(.*)\n(?<between>(?:.*\n)*?)\+ \1,\["muon-trace-id","<trace>"\]\2\n/m,
  },
  // The log had the query of a request, which may contain secrets.
  { lines: /^- (logged .* failed at \w+ [^?\n]*)\?.*\n(?<between>(?:.*\n)*?)(?:\+ \1\n|(?![^]))/m },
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
