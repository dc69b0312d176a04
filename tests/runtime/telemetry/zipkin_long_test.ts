/** Traces of three processes in a real Zipkin. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";
import { spawnProgram } from "../../support/processes.ts";
import { serverOrSkip } from "../../support/server.ts";

const { skip, url: zipkin } = await serverOrSkip("zipkin");
const folder = mkdtempSync(join(tmpdir(), "muon-zipkin-"));
after(() => rmSync(folder, { recursive: true, force: true }));

function start(part: string, words: string[] = []) {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/traced_shop.ts", words);
  const places = { MUON_REGISTRY_ADDRESS: join(folder, "registry"), XDG_STATE_HOME: folder };
  return spawnProgram(file, {
    args,
    env: {
      ...env,
      ...places,
      OTEL_SERVICE_NAME: part,
      OTEL_EXPORTER_ZIPKIN_ENDPOINT: `${zipkin}/api/v2/spans`,
    },
  });
}

/** Draws the spans below one, a line each. */
function tree(spans, parent?: string, indent = ""): string[] {
  return spans.filter(({ parentId }) => parentId === parent).sort((a, b) => a.kind.localeCompare(b.kind))
    .flatMap(({ id, kind, localEndpoint }) => [
      `${indent}${localEndpoint.serviceName} ${kind}`,
      ...tree(spans, id, `${indent}  `),
    ]);
}

const TREE = [
  "gateway SERVER",
  "  gateway CLIENT",
  "    orders SERVER",
  "      orders CLIENT",
  "        stock SERVER",
  "      orders PRODUCER",
  "        stock CONSUMER",
];

test(
  "a request through the gateway, two services and an event is one trace in Zipkin",
  { skip },
  async () => {
    await using stock = start("stock");
    await using orders = start("orders");
    await Promise.all([stock.ready(/ready/), orders.ready(/ready/)]);
    await using gateway = start("gateway", ["api", "--api_address", ":0"]);
    await gateway.ready(/muon api on/);
    const order = async (headers = {}) => {
      const response = await fetch(`${/http:\S+/.exec(gateway.stdout)![0]}/orders`, {
        method: "POST",
        headers,
      });
      assert.ok(response.ok, await response.text());
    };
    const whole = (known?: string) =>
      until(async () => {
        const traces = await (await fetch(`${zipkin}/api/v2/traces?serviceName=stock&limit=100`)).json();
        return traces.find((spans) => spans.length >= TREE.length && spans[0].traceId !== known);
      });

    await order();
    const first = await whole();
    assert.deepEqual(tree(first), TREE);

    const [trace, parent] = ["80f198ee56343ba864fe8b2a57d3eff7", "e457b5a2e4d86bd1"];
    await order({ "x-b3-traceid": trace, "x-b3-spanid": parent, "x-b3-sampled": "1" });
    // The last spans of a process must not be lost.
    orders.signal("SIGTERM");
    await orders.exited;
    const joined = await whole(first[0].traceId);
    assert.deepEqual([joined[0].traceId, tree(joined, parent)], [trace, TREE]);
  },
);
