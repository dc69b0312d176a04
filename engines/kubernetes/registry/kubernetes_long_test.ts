import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect, SILENT, system as machine } from "../../../mod.ts";
import { greeter, testReadOnlyRegistry, testRegistry } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import {
  checkNamespaces,
  harnessOf,
  idsOf,
  LONG,
  recordedLog,
  watchOf,
  withVariables,
} from "../../../tests/support/registries.ts";
import { without } from "../../../tools/programs.ts";
import { askKubernetes, startSliceController } from "../../../tools/servers/kubernetes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { UNREADY, withUnready } from "../../../runtime/base/model/record/readiness.ts";
import { createKubernetesRegistry } from "./kubernetes.ts";

const system = withVariables(await machine());
const skip = without("kubernetes", "etcd");
const server = skip === false ? await startServer("kubernetes") : undefined;
after(() => server?.[Symbol.asyncDispose]());

const ask = (line, body) => askKubernetes(server.setup, line, body);
let namespaces = 0;

/** A new namespace of Kubernetes, in which the test plays the kubelet and the controllers. */
async function newNamespace() {
  const name = `test-${namespaces++}`;
  await ask("POST /api/v1/namespaces", { metadata: { name } });
  const { folder } = server.setup;
  const pods = `/api/v1/namespaces/${name}/pods`;
  const slices = `/apis/discovery.k8s.io/v1/namespaces/${name}/endpointslices`;
  const setReady = (pod, status) =>
    ask(`PATCH ${pods}/${pod}/status`, {
      status: { phase: "Running", conditions: [{ type: "Ready", status }] },
    });
  const addressOf = (token = "token") =>
    `${server.address}/${name}?token_file=${folder}/${token}&ca_file=${folder}/ca.crt`;
  const open = (query = "", { token = "token", ...options } = {}) =>
    createKubernetesRegistry({
      address: `${addressOf(token)}&${query}`,
      system,
      ...options,
    });
  async function addPod(pod, metadata = {}) {
    await ask(`POST ${pods}`, {
      metadata: { name: pod, ...metadata },
      spec: { nodeName: "host", containers: [{ name: "a", image: "a" }] },
    });
    await setReady(pod, "True");
  }
  return {
    name,
    pods,
    open,
    addPod,
    setReady,
    addressOf,
    /** Adds a pod that the Services of `addService` select. */
    async addSelectedPod(pod, ip) {
      await addPod(pod, { labels: { app: "a" } });
      await ask(`PATCH ${pods}/${pod}/status`, { status: { podIP: ip, podIPs: [{ ip }] } });
    },
    /** Adds a Service, and waits for the controller. */
    async addService(service, { ports = { muon: 8080 }, labels } = {}) {
      await ask(`POST /api/v1/namespaces/${name}/services`, {
        metadata: { name: service, labels },
        spec: {
          clusterIP: "None",
          selector: { app: "a" },
          ports: Object.entries(ports).map(([name, port]) => ({ name, port })),
        },
      });
      const query = `GET ${slices}?labelSelector=kubernetes.io/service-name=${service}`;
      await until(async () => (await ask(query)).items.some(({ endpoints }) => endpoints?.length > 0));
    },
    async inPod(pod, options) {
      await addPod(pod);
      return await open(`pod=${pod}`, options);
    },
    async setSlice(slice, { service = slice, labels, ...rest }) {
      const metadata = { name: slice, labels: { "kubernetes.io/service-name": service, ...labels } };
      const body = { metadata, addressType: "IPv4", ports: [{ port: 80 }], ...rest };
      await ask(`PATCH ${slices}/${slice}`, body).catch(() => ask(`POST ${slices}`, body));
    },
    /** Writes the token of a new account with these rules into a file. */
    async addAccount(account, { rules, file }) {
      const rbac = `/apis/rbac.authorization.k8s.io/v1/namespaces/${name}`;
      const metadata = { name: account };
      await ask(`POST /api/v1/namespaces/${name}/serviceaccounts`, { metadata });
      await ask(`POST ${rbac}/roles`, { metadata, rules });
      const subjects = [{ kind: "ServiceAccount", name: account, namespace: name }];
      await ask(`POST ${rbac}/rolebindings`, {
        metadata,
        subjects,
        roleRef: { kind: "Role", name: account },
      });
      const { status } = await ask(`POST /api/v1/namespaces/${name}/serviceaccounts/${account}/token`, {});
      writeFileSync(join(folder, file), status.token);
    },
  };
}

const endpoint = (ip, more) => ({ addresses: [ip], ...more });

testRegistry({
  name: "kubernetes",
  skip,
  lifetime: "process",
  async create() {
    const { inPod, open, pods } = await newNamespace();
    return { ...harnessOf(await inPod("here"), await open()), end: () => ask(`DELETE ${pods}/here`) };
  },
});

testReadOnlyRegistry({
  name: "kubernetes with ?mode=services",
  skip,
  async create() {
    const { open, setSlice } = await newNamespace();
    const registry = await open("mode=services");
    return {
      registry,
      advance: (ms) => sleep(ms),
      async list(service, count) {
        const ips = Array.from({ length: count }, (_, n) => `192.0.2.${n + 1}`);
        await setSlice(service, { endpoints: ips.map((ip) => endpoint(ip)) });
        return ips.map((ip) => `${ip}:80`);
      },
      [Symbol.asyncDispose]: () => registry[Symbol.asyncDispose](),
    };
  },
});

describe("kubernetes registry with the controller of EndpointSlices", { skip }, () => {
  let controller;
  before(async () => {
    await ask("POST /api/v1/nodes", { metadata: { name: "host" } });
    controller = startSliceController(server.setup);
  });
  after(() => controller?.[Symbol.asyncDispose]());

  /** A namespace with one pod. The account `slices` may read nothing but EndpointSlices. */
  async function withPod(verbs = ["list", "watch"]) {
    const cluster = await newNamespace();
    await cluster.addSelectedPod("old", "192.0.2.1");
    const rules = [{ apiGroups: ["discovery.k8s.io"], resources: ["endpointslices"], verbs }];
    await cluster.addAccount("slices", { rules, file: "slices" });
    await using registry = await cluster.open("mode=services", { token: "slices" });
    await until(() => registry.listServices().catch(() => false));
    return cluster;
  }

  test("a pod that registers hides no other pod of its Service, whether it is ready or not", async () => {
    const { open, addSelectedPod, addService, setReady } = await withPod();
    await addSelectedPod("new", "192.0.2.2");
    await setReady("new", "False");
    await addService("greeter");
    await using registry = await open("pod=new");
    const record = greeter("2", "a");
    await registry.register(record, LONG);
    await using watch = watchOf(registry, "greeter");
    await watch.sees("old");
    await setReady("new", "True");
    await watch.sees("a", "old");
    assert.notDeepEqual(record.endpoints, []);
    assert.deepEqual(watch.records.map(({ endpoints }) => endpoints), [record.endpoints, record.endpoints]);
    await registry.register(withUnready(record, "db"), LONG);
    await until(() => watch.records.some(({ nodes }) => nodes[0].metadata[UNREADY] === "db"));
  });

  test("of several ports, the right port is chosen, and a guess is logged", async () => {
    const { open, addService } = await withPod();
    const services = {
      a: { muon: 8080, grpc: 9090 },
      b: { rpc: 8080, metrics: 9464 },
      c: { http: 8080, admin: 9901 },
      d: { one: 8080, two: 8081 },
      e: { two: 8081, one: 8080 },
    };
    for (const [name, ports] of Object.entries(services)) await addService(name, { ports });
    const { log, count } = recordedLog();
    async function portsOf(query, token) {
      await using registry = await open(`mode=services&protocol=connect${query}`, { token, log });
      const found = await Promise.all(Object.keys(services).map((name) => registry.getService(name)));
      return found.map(([{ nodes }]) => Number(nodes[0].address.split(":")[1]));
    }
    assert.deepEqual(await portsOf("", "token"), [8080, 8080, 8080, 8080, 8081]);
    assert.deepEqual(await portsOf("&port=two,9090", "slices"), [9090, 8080, 8080, 8081, 8081]);
    assert.equal(count(/./), 0);
    assert.deepEqual((await portsOf("", "slices")).slice(0, 3), [8080, 8080, 8080]);
    assert.equal(count(/port of a Service is guessed/), 2);
  });

  test("the label names a Service in each namespace of muon, before a Service's own name", async () => {
    const { open, addService } = await withPod();
    const labels = { "muon.service": "orders" };
    await addService("release-orders", { ports: { muon: 1 }, labels });
    await addService("staging-orders", {
      ports: { muon: 2 },
      labels: { ...labels, "muon.namespace": "staging" },
    });
    await addService("orders", { ports: { muon: 3 }, labels: { "muon.service": "legacy" } });
    for (const [namespace, address] of [[undefined, "192.0.2.1:1"], ["staging", "192.0.2.1:2"]]) {
      await using registry = await open("mode=services", { namespace, token: "slices" });
      await using watch = watchOf(registry, "orders");
      await watch.sees("old");
      assert.equal(watch.records[0].nodes[0].address, address);
      assert.deepEqual(await registry.getService("orders"), watch.records);
    }
  });

  test("the error of a call says why a Service has no nodes", async () => {
    const { name, addressOf, addService } = await withPod();
    await addService("plain");
    await ask(`POST /api/v1/namespaces/${name}/services`, {
      metadata: { name: "outside" },
      spec: { type: "ExternalName", externalName: "pay.example" },
    });
    const reasons = {
      token: /"outside" has the type ExternalName.*pay.example/,
      slices: /No EndpointSlice.*ExternalName/,
    };
    for (const [token, reason] of Object.entries(reasons)) {
      await using mesh = await connect({
        registry: `kubernetes://${addressOf(token)}&mode=services`,
        namespace: "shop",
        log: SILENT,
      });
      await assert.rejects(mesh.client("plain").hello(), /"plain" lacks the label muon.namespace=shop/);
      await assert.rejects(mesh.client("outside").hello(), reason);
    }
  });

  test("a process that only calls lists once for all its services, and then watches", async () => {
    const { open, addService } = await withPod();
    let lists = 0;
    const fetchWith = (tls) => (url, init) => {
      lists += Number(url.includes("endpointslices"));
      return system.platform.fetchWith(tls)(url, init);
    };
    const platform = Object.create(system.platform, { fetchWith: { value: fetchWith } });
    await using registry = await open("mode=services", {
      token: "slices",
      stays: () => false,
      system: { ...system, platform },
    });
    const watches = Array.from({ length: 70 }, (_, n) => watchOf(registry, `s${n}`));
    for (const watch of watches) await watch.sees();
    await addService("s69");
    await watches[69].sees("old");
    assert.equal(lists, 1);
  });

  test("a process that only calls ends although its watches are open", async () => {
    const { addressOf } = await withPod();
    const file = join(server.setup.folder, "caller.mjs");
    writeFileSync(
      file,
      `import { connect } from "${new URL("../../../mod.ts", import.meta.url)}";
      const mesh = await connect({ registry: "kubernetes://${addressOf()}" });
      await mesh.client("nobody").hello().catch((error) => console.log(error.message));`,
    );
    const flags = {
      node: ["--import", "tsx"],
      deno: ["run", "-A", "--config=deno.json"],
      bun: [],
    }[system.platform.runtime];
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, file], { timeout: 18_000 });
    assert.match(stdout, /No node of service "nobody"/);
  });

  test("a Role without the verb watch is enough", async () => {
    const { open, addService, setReady } = await withPod(["list"]);
    await addService("greeter");
    const { log, count } = recordedLog();
    await using registry = await open("mode=services", { token: "slices", stays: () => false, log });
    await using watch = watchOf(registry, "greeter");
    await watch.sees("old");
    await setReady("old", "False");
    await watch.sees();
    assert.deepEqual([watch.events.at(-1).type, count(/./)], ["delete", 0]);
    assert.match(registry.whyMissing("greeter"), /no ready pod/);
  });

  test("a pod that registers a loopback address is warned once", async () => {
    const { log, count } = recordedLog();
    await using registry = await (await newNamespace()).inPod("one", { log });
    for (const [address, warnings] of [["192.0.2.1:1", 0], ["127.0.0.1:1", 1], ["[::1]:1", 1]]) {
      await registry.register(greeter("1", "a", { address }), LONG);
      assert.equal(count(/loopback address/), warnings);
    }
  });
});

describe("kubernetes registry", { skip }, () => {
  test("a pod has Go Micro's labels and annotation, renewals write nothing, and Go Micro's pods are read", async () => {
    const { inPod, addPod, pods } = await newNamespace();
    const { log, count } = recordedLog();
    await using registry = await inPod("one", { log });
    await registry.register(greeter("1", "a"), LONG);
    const { metadata } = await ask(`GET ${pods}/one`);
    assert.deepEqual(metadata.labels, { "micro.mu/type": "service", "micro.mu/selector-greeter": "service" });
    assert.deepEqual(JSON.parse(metadata.annotations["micro.mu/service-greeter"]), greeter("1", "a"));
    assert.equal(await registry.renew(greeter("1", "a"), LONG), true);
    assert.equal((await ask(`GET ${pods}/one`)).metadata.resourceVersion, metadata.resourceVersion);

    const go = JSON.stringify({ ...greeter("1", "go"), metadata: null });
    await addPod("go", {
      labels: metadata.labels,
      annotations: { "micro.mu/service-greeter": go, "micro.mu/service-x": "{" },
    });
    assert.deepEqual(await idsOf(registry), ["a", "go"]);
    await assert.rejects(registry.deregister(greeter("1", "go")), { status: "unimplemented" });
    assert.equal(count(/record is skipped.*pod go/), 1);
    await registry.deregister(greeter("1", "a"));
    const left = (await ask(`GET ${pods}/one`)).metadata;
    assert.deepEqual([left.labels, left.annotations], [{ "micro.mu/type": "service" }, undefined]);
  });

  test("a node counts while its pod is ready and is not being deleted, whatever a Service of its name says", async () => {
    const { open, addPod, setReady, setSlice, pods } = await newNamespace();
    await addPod("one", { finalizers: ["muon.test/keep"] });
    await setReady("one", "False");
    await using registry = await open("pod=one");
    await registry.register(greeter("1", "a"), LONG);
    await setSlice("greeter", {
      ports: [{ name: "muon", port: 80 }],
      endpoints: [endpoint("192.0.2.1", { targetRef: { name: "one" } })],
    });
    await using watch = watchOf(registry, "greeter");
    await watch.sees();
    await setReady("one", "True");
    await watch.sees("a");
    await ask(`DELETE ${pods}/one`);
    await watch.sees();
  });

  test("a container that starts again replaces what it left behind, and two at once are reported", async () => {
    const { inPod, open } = await newNamespace();
    const { log, count } = recordedLog();
    await using crashed = await inPod("one", { log });
    for (const version of ["1", "2"]) await crashed.register(greeter(version, "old"), LONG);
    await using again = await open("pod=one");
    await again.register(greeter("1", "new"), LONG);
    assert.deepEqual(await idsOf(again), ["new"]);
    assert.equal(await crashed.renew(greeter("1", "old"), LONG), false);
    assert.equal(count(/another process in this pod/), 1);
  });

  test("the slices of a Service are merged, and its ports name the protocol", async () => {
    const { open, setSlice } = await newNamespace();
    const labels = { "muon.service": "acme.pay.v1" };
    const ports = [{ name: "metrics", port: 9 }, { name: "api", port: 80, appProtocol: "kubernetes.io/h2c" }];
    const pod = (name, ip, more) => endpoint(ip, { targetRef: { name }, ...more });
    const slice = (name, more) => setSlice(name, { service: "pay", labels, ports, ...more });
    await slice("pay-1", {
      endpoints: [pod("a", "192.0.2.1"), pod("off", "192.0.2.9", { conditions: { ready: false } })],
    });
    await slice("pay-2", { endpoints: [pod("a", "192.0.2.1"), pod("b", "192.0.2.2", { zone: "z" })] });
    await slice("pay-3", {
      addressType: "IPv6",
      endpoints: [pod("a", "2001:db8::1"), pod("c", "2001:db8::3")],
    });
    await setSlice("db", { endpoints: [endpoint("192.0.2.5")] });
    await setSlice("stock", { labels: { "muon.namespace": "shop" }, endpoints: [endpoint("192.0.2.6")] });
    await using registry = await open();
    for (const name of ["pay", "acme.pay.v1"]) {
      assert.deepEqual((await registry.getService(name))[0].nodes, [
        { id: "a", address: "192.0.2.1:80", metadata: { protocol: "grpc" } },
        { id: "b", address: "192.0.2.2:80", metadata: { protocol: "grpc", zone: "z" } },
        { id: "c", address: "[2001:db8::3]:80", metadata: { protocol: "grpc" } },
      ]);
    }
    assert.deepEqual((await registry.listServices()).map(({ name }) => name), ["acme.pay.v1", "db"]);
    assert.deepEqual((await registry.getService("db"))[0].nodes[0].metadata, { protocol: "unknown" });
    await using shop = await open("protocol=connect", { namespace: "shop" });
    assert.deepEqual(await shop.listServices(), [{ name: "stock", version: "" }]);
    assert.deepEqual((await shop.getService("stock"))[0].nodes[0].metadata, { muon: "connect" });
  });

  test("namespaces of muon see only their own nodes, even in one pod", async () => {
    const { open, addPod } = await newNamespace();
    await addPod("one");
    await checkNamespaces((namespace) => open("pod=one", { namespace }));
  });

  test("Go Micro's Role is enough, and the token is read again", async () => {
    const { inPod, addAccount } = await newNamespace();
    const rules = [{ apiGroups: [""], resources: ["pods"], verbs: ["list", "watch", "patch"] }];
    writeFileSync(join(server.setup.folder, "rotated"), "wr0ng");
    const { log, count } = recordedLog();
    await using registry = await inPod("one", { token: "rotated", log });
    await assert.rejects(
      registry.listServices(),
      ({ message }) => /401 .*token/.test(message) && !/wr0ng/.test(message),
    );
    await addAccount("micro", { rules, file: "rotated" });
    await until(() => registry.register(greeter("1", "a"), LONG).then(() => true, () => false));
    await using watch = watchOf(registry, "greeter");
    await registry.register(greeter("1", "b"), LONG);
    await watch.sees("a", "b");
    assert.equal(count(/Services cannot be read/), 1);
  });

  test("what cannot work is an error that says why", async () => {
    const { open, inPod } = await newNamespace();
    await assert.rejects(createKubernetesRegistry({ system }), /runs in no pod/);
    await assert.rejects(open("", { token: "missing" }), /\?token_file= names: it does not exist/);
    await using careful = await createKubernetesRegistry({ address: server.address, system });
    await assert.rejects(careful.listServices(), /certificate|issuer/i);
    await using lost = await open("pod=nowhere");
    await assert.rejects(lost.register(greeter("1", "a"), LONG), /there is no pod "nowhere".*POD_NAME/);
    await using registry = await inPod("one");
    await assert.rejects(
      registry.register({ ...greeter("1", "a"), metadata: { a: "x".repeat(270_000) } }, LONG),
      RangeError,
    );
    await registry.register(greeter("1", "b"), LONG);
    assert.deepEqual(await idsOf(registry), ["b"]);
  });

  test("a watch whose version is too old lists again, and gets a sync", async () => {
    const { inPod, open } = await newNamespace();
    await using writer = await inPod("one");
    await writer.register(greeter("1", "a"), LONG);
    // The server itself answers 410, as the first watch of the pods asks for the oldest version.
    let isFirst = true;
    const fetchWith = (tls) => (url, init) => {
      const isOld = isFirst && /pods.*watch=true/.test(url);
      if (isOld) isFirst = false;
      return system.platform.fetchWith(tls)(
        isOld ? url.replace(/resourceVersion=\d+/, "resourceVersion=1") : url,
        init,
      );
    };
    const platform = Object.create(system.platform, { fetchWith: { value: fetchWith } });
    await server.restart();
    const { log, count } = recordedLog();
    await using reader = await open("", { system: { ...system, platform }, log });
    await using watch = watchOf(reader, "greeter");
    await watch.sees("a");
    await until(() => !isFirst);
    await writer.register(greeter("1", "b"), LONG);
    await watch.sees("a", "b");
    await until(() => watch.events.filter(({ type }) => type === "sync").length === 2);
    assert.equal(count(/cannot be read/), 0);
  });

  test("a watch notices a server that has gone silent, and continues", async () => {
    const { inPod } = await newNamespace();
    await using registry = await inPod("one");
    await using watch = watchOf(registry, "greeter");
    await registry.register(greeter("1", "a"), LONG);
    await watch.sees("a");
    {
      using _ = server.freeze();
      await until(() => registry.away > 0);
    }
    await registry.register(greeter("1", "b"), LONG);
    await watch.sees("a", "b");
  });

  test("watches keep their nodes while the server is away, and continue", async () => {
    const { inPod } = await newNamespace();
    const { log, count } = recordedLog();
    await using registry = await inPod("one", { log });
    await using watch = watchOf(registry, "greeter");
    await registry.register(greeter("1", "a"), LONG);
    await watch.sees("a");
    await server.kill();
    await until(() => count(/registry cannot be read/) === 1);
    await assert.rejects(registry.getService("greeter"), {
      status: "unavailable",
      detail: /^Kubernetes at https:/,
    });
    await watch.sees("a");
    await server.restart();
    await registry.register(greeter("1", "b"), LONG);
    await watch.sees("a", "b");
    assert.equal(registry.away, 0);
  });
});
