/**
 * What finding a node costs: the selector's pick at every call, and the registry's lookup behind it.
 *
 * @module
 */
import type { Question, Variant } from "../question.ts";

const COUNTS = [1, 10, 1_000] as const;
const STRATEGIES = ["random", "roundrobin", "leastconn", "p2c"] as const;

const numbered = (nodes: number) => `${nodes.toLocaleString("en-GB")} ${nodes === 1 ? "node" : "nodes"}`;
const all = (nodes: number) => `muon: version filter, weights, 10 % ejected, ${numbered(nodes)}`;
const limit = (nodes: number) => `limit: an array and Math.random, ${numbered(nodes)}`;

const variants: readonly Variant[] = COUNTS.flatMap((nodes): Variant[] => {
  const script = "lookup/pick.ts";
  return [
    { name: limit(nodes), kind: "limit", load: { script, args: ["limit", String(nodes)] } },
    // With one node there is nothing to choose: no strategy is asked.
    ...STRATEGIES.slice(0, nodes === 1 ? 1 : undefined).map((strategy): Variant => ({
      name: `muon: ${strategy}, ${numbered(nodes)}`,
      kind: "muon",
      load: { script, args: [strategy, String(nodes)] },
    })),
    {
      name: `muon: random, ${numbered(nodes)}, as many filtered out`,
      kind: "muon",
      load: { script, args: ["random", String(nodes), "filter"] },
    },
    ...(nodes === 1 ? [] : [
      { name: all(nodes), kind: "muon", load: { script, args: ["random", String(nodes), "all"] } } as const,
    ]),
  ];
});

const question: Question = {
  name: "lookup",
  asks: "What does it cost to find a node for a call, in the process that calls?",
  order: 75,
  calls: 10_000_000,
  quickCalls: 2_000,
  variants: [
    ...variants,
    {
      name: "muon: lookup in the memory registry, 10 nodes",
      kind: "muon",
      share: 0.002,
      load: { script: "lookup/get.ts", args: ["memory", "10"] },
    },
    {
      name: "muon: lookup in the file registry, 10 nodes",
      kind: "muon",
      share: 0.000_2,
      load: { script: "lookup/get.ts", args: ["file", "10"] },
    },
  ],
  measures: [{ key: "ns", title: "CPU a pick or lookup", unit: "ns", digits: 1, ratio: true }],
  baseline: COUNTS.map(limit),
  figures: ({ load: { cpu, calls } }) => ({ ns: cpu! / calls! * 1_000 }),
  goals: [{
    says: "a pick with a version filter, weights and 10 % ejected: 1,000 nodes ≤ 2 × 10 nodes",
    measure: "ns",
    divide: all(1_000),
    by: all(10),
    atMost: 2,
  }],
  notes:
    `The limit does nothing but to index. A pick of muon's also takes the filters, the node's health, the calls
under way and the latency into account, and takes note of what came of the call. At a call only the pick happens: the
registry is asked when a service is called for the first time, and watched from then on.`,
};

/** `change.ts` has the watch of each server alone. DNS has none. */
const WATCHES = [
  { engine: "consul", title: "Consul", bare: "a blocking query by `fetch`" },
  { engine: "kubernetes", title: "Kubernetes", bare: "a watch of pods by `fetch`" },
  { engine: "zookeeper", title: "ZooKeeper", bare: "`getChildren` and `getData` of `node-zookeeper-client`" },
] as const;

const changes = WATCHES.map(({ engine, title, bare }): Question => ({
  name: `lookup_${engine}`,
  asks: `How soon does a caller know of a new node in ${title}, compared with ${bare}?`,
  needs: [engine],
  order: 75,
  calls: 100,
  quickCalls: 2,
  variants: (["limit", "muon"] as const).map((kind) => ({
    name: kind,
    kind,
    server: { script: "lookup/server.ts", args: [engine] },
    load: { script: "lookup/change.ts", args: [kind] },
  })),
  measures: [
    { key: "p50", title: "p50", unit: "ms", digits: 2, ratio: true },
    { key: "p99", title: "p99", unit: "ms", digits: 2 },
  ],
  baseline: "limit",
  figures: ({ load: { p50, p99 } }) => ({ p50: p50!, p99: p99! }),
  goals: [{
    says: "a change arrives in ≤ 1.5 × the bare watch's time",
    measure: "p50",
    divide: "muon",
    by: "limit",
    atMost: 1.5,
  }],
  notes:
    "From the beginning of a registration, which muon writes in both variants, to the event. The service has 10 more nodes.",
}));

export default [question, ...changes];
