/** What a page can find of calls, lines and services that the live updates no longer have. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { createService, Method, Service } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { readCommandLine } from "../../process/command_line.ts";
import { MeshMonitor } from "../monitor.ts";
import { Archive } from "./archive.ts";
import { GoneServices } from "./gone_services.ts";
import { TraceStore } from "./traces.ts";

const { signal } = new AbortController();

@Service("printer")
class Printer {
  @Method()
  print({ fails, lines = 0 }, ctx) {
    for (let n = 0; n < lines; n++) ctx.log.info("printing");
    if (fails) throw new Error("\x1b[31mout\x1b[0m of \u202epaper");
  }

  @Method()
  scan() {}
}

@Service("office")
class Office {
  @Method()
  work(_, ctx) {
    return ctx.call("printer", "Printer.Scan", undefined, { retries: 0 });
  }
}

async function startOffice(env = {}) {
  const opened = new AsyncDisposableStack();
  const clock = new VirtualClock({ settle: () => setImmediate() });
  const system = createVirtualSystem({ clock, env });
  const options = { system, broker: "memory", log: lineLogger(() => {}) };
  const printer = opened.use(createService(options).handle(Printer));
  const office = opened.use(createService(options).handle(Office));
  await printer.start();
  await office.start();
  const line = opened.use(await readCommandLine([], { flags: {}, system, code: { broker: "memory" } }));
  const mesh = await line.mesh();
  const records = await mesh.registry.getService("printer");
  /** Waits for a promise while the virtual time passes. */
  const timed = async (promise) => {
    let isSettled = false;
    promise.catch(() => {}).then(() => isSettled = true);
    while (!isSettled) await clock.advance(100);
    return await promise;
  };
  /** Opens a page, which has the merged updates. */
  const openPage = (monitor) => {
    const state = { points: [] };
    const listening = monitor.listen((text) => {
      const { points, history, ...parts } = JSON.parse(text);
      Object.assign(state, parts, { points: history ?? [...state.points, points] });
    });
    const shows = (condition) => until(async () => (await clock.advance(1_000), condition(state)));
    return { state, shows, [Symbol.dispose]: () => listening[Symbol.dispose]() };
  };
  return {
    clock,
    line,
    mesh,
    printer,
    timed,
    openPage,
    archive: new Archive(line, () => records),
    print: (input) => mesh.call("printer", "Printer.Print", input).catch(() => {}),
    [Symbol.asyncDispose]: () => timed(opened.disposeAsync()),
  };
}

test("finds a failure with its input and its lines on the node, after 600 other calls", async () => {
  await using office = await startOffice({ MUON_TRACE_PAYLOADS: "true" });
  const { archive, print, clock } = office;
  await print({ fails: true, lines: 2 });
  await clock.advance(10);
  for (let n = 0; n < 600; n++) await print({});
  const { traces: [failure, ...others], unreadCount } = await archive.findCalls(
    { service: "printer", show: "failed" },
    signal,
  );
  assert.deepEqual([others, unreadCount], [[], 0]);
  const [span] = failure.spans;
  assert.equal(span.detail, "out of \ufffdpaper");
  const { input } = await archive.readPayload({ span: span.id, trace: failure.id }, signal);
  assert.match(input.values[0], /"fails": true/);

  const findLines = async () => (await archive.findLines({ words: `printing ${failure.id}` }, signal)).lines;
  const lines = await findLines();
  assert.equal(lines.length, 2);
  archive.logs.add(lines[0]);
  archive.logs.add({ ...lines[0], service: "crashed" });
  assert.deepEqual((await findLines()).map(({ service }) => service).sort(), [
    "crashed",
    "printer",
    "printer",
  ]);
});

test("pages through all calls of a method, and counts a node that does not respond", async () => {
  await using office = await startOffice({ OTEL_TRACES_SAMPLER_ARG: "1" });
  const { archive, print, mesh, clock, timed } = office;
  for (let n = 0; n < 90; n++) await Promise.all([mesh.call("printer", "Printer.Scan"), clock.advance(1)]);
  for (let n = 0; n < 50; n++) await print({});
  const pages = [];
  let skip;
  do {
    const page = await archive.findCalls({ service: "printer", endpoint: "Printer.Scan", skip }, signal);
    pages.push(page.traces.map(({ id }) => id));
    skip = page.next;
  } while (skip !== undefined);
  assert.deepEqual([pages.map(({ length }) => length), new Set(pages.flat()).size], [[40, 40, 10], 90]);
  assert.equal((await archive.findCalls({ skip: "1e999" }, signal)).traces.length, 0);
  await timed(office.printer.stop());
  assert.deepEqual(await timed(archive.findCalls({}, signal)), { traces: [], unreadCount: 1 });
});

test("a rare failure outlasts the calls and the failures of a busy service", () => {
  const traces = new TraceStore();
  const span = (service, start, status) => ({
    kind: "server",
    service,
    endpoint: "A.B",
    start,
    ms: 1,
    status,
  });
  traces.add("rare", span("quiet", 1, "internal"));
  for (let at = 2; at < 5_000; at++) traces.add(`t${at}`, span("busy", at, at % 2 ? "ok" : "internal"));
  assert.notEqual(traces.find("rare"), null);
  assert.ok([...traces.spans()].length <= 1_250);
  for (let at = 0; at < 400; at++) traces.add("long", span("busy", 6_000 + at, "ok"));
  traces.add("long", span("busy", 7_000, "internal"));
  assert.equal(traces.find("long").spans.at(-1).status, "internal");
});

test("a page sees for ten minutes that a service has left while no page was open", async () => {
  await using office = await startOffice();
  const { clock, timed } = office;
  await using monitor = new MeshMonitor(office.line);
  monitor.followRegistry();
  await until(async () => {
    await clock.advance(1_000);
    await office.print({ fails: true });
    return (await monitor.archive.findCalls({}, signal)).traces.length > 0;
  });
  await timed(office.printer.stop());
  await clock.advance(60_000);
  {
    using page = office.openPage(monitor);
    await page.shows(({ services }) => services !== undefined);
    const { isGone, methods, leftAt } = page.state.services[1];
    assert.deepEqual([isGone, methods.length, clock.wall() - leftAt >= 60_000], [true, 2, true]);
  }
  await clock.advance(540_000);
  using page = office.openPage(monitor);
  await page.shows(({ services }) => services !== undefined);
  assert.deepEqual(page.state.services.map(({ name }) => name), ["office"]);
});

test("a dashboard that starts after a crash shows the service that is still called, and full rates", async () => {
  await using office = await startOffice();
  const { clock, mesh, timed } = office;
  await timed(office.printer.stop());
  await assert.rejects(timed(mesh.call("office", "Office.Work", undefined, { retries: 0 })));
  await using monitor = new MeshMonitor(office.line);
  using page = office.openPage(monitor);
  await page.shows(({ services }) => services?.some(({ name, isGone }) => name === "printer" && isGone));
  assert.ok(page.state.edges.some(({ from, to }) => from === "office" && to === "printer"));

  page[Symbol.dispose]();
  await clock.advance(10_000);
  using laterPage = office.openPage(monitor);
  await until(async () => (await clock.advance(1), laterPage.state.services !== undefined));
  assert.deepEqual(laterPage.state.points, [], "the first poll has measured no second");
});

test("a node that stops in order leaves no warning about lost lines", async () => {
  await using office = await startOffice();
  await using monitor = new MeshMonitor(office.line);
  using page = office.openPage(monitor);
  const countLines = (words) => monitor.archive.logs.find({ service: "printer", words }).count;
  await page.shows(() => countLines("started") > 0);
  await office.timed(office.printer.stop());
  await page.shows(({ services }) => services.some(({ isGone }) => isGone));
  assert.equal(countLines("lost"), 0);
});

test("a service without a record is not gone while its calls succeed", () => {
  const gone = new GoneServices();
  const namesWith = (errors) =>
    gone.addedTo([], { time: 2, edges: [{ from: "a", to: "b", rate: 10, errors }] }).map(({ name }) => name);
  gone.addSpan({ kind: "client", service: "b", status: "unavailable", start: 1 });
  gone.addSpan({ kind: "client", service: "sqlite", store: true, status: "unavailable", start: 1 });
  assert.deepEqual([namesWith(10), namesWith(1), namesWith(10)], [["b"], [], []]);
});
