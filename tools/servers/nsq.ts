/**
 * How NSQ's servers are started.
 *
 * @module
 */

import type { ServerKind } from "./kind.ts";
import { httpAnswers } from "./probes.ts";

/** Returns the server `nsq`, which is nsqd. Its second port is for HTTP. */
export function nsqd(): ServerKind {
  return {
    program: "nsqd",
    source: { go: "tools/servers/nsq_go", main: "github.com/nsqio/nsq/apps/nsqd" },
    ports: 3,
    url: (port) => `nsq://127.0.0.1:${port}`,
    attempt: (port) => `muon events --broker nsq://127.0.0.1:${port}`,
    command: ({ program, folder, ports: [tcp, http, https] }) => [
      ...[
        program,
        `--data-path=${folder}`,
        "--broadcast-address=127.0.0.1",
        `--tcp-address=127.0.0.1:${tcp}`,
      ],
      ...[`--http-address=127.0.0.1:${http}`, `--https-address=127.0.0.1:${https}`],
    ],
    ready: ({ ports: [, http] }) => httpAnswers(`http://127.0.0.1:${http}/ping`, /OK/),
  };
}

/** Returns the server `nsqlookupd`. Clients use HTTP; its second port is for nsqd. */
export function nsqlookupd(): ServerKind {
  return {
    program: "nsqlookupd",
    source: { go: "tools/servers/nsq_go", main: "github.com/nsqio/nsq/apps/nsqlookupd" },
    ports: 2,
    url: (port) => `http://127.0.0.1:${port}`,
    attempt: (port) => `curl http://127.0.0.1:${port}/nodes`,
    command: ({ program, ports: [http, tcp] }) => [
      ...[program, "--broadcast-address=127.0.0.1"],
      ...[`--http-address=127.0.0.1:${http}`, `--tcp-address=127.0.0.1:${tcp}`],
    ],
    ready: ({ ports: [http] }) => httpAnswers(`http://127.0.0.1:${http}/ping`, /OK/),
  };
}
