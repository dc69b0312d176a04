// Every pair of host and dialler that this runtime has: its own by its own, its own by ws, the net host by its own.
// The net host dialled with ws, on every runtime, is in adapters/net/net_host_test.ts.
// test: heavy
// test: every runtime
import { dialWs } from "../../../adapters/net/dial.ts";
import { serveNet } from "../../../adapters/net/net_host.ts";
import type { HostOptions } from "../../../runtime/base/http/host.ts";
import { testClientCertificates, testMachineHost } from "../../support/suites/machine_host.ts";
import { ownSystem, runtime } from "../../support/own_adapter.ts";

const { platform, clock } = ownSystem();
const duplex = runtime !== "deno";
// What Deno.serve of this version cannot do, the net host does for the platform.
const deno = runtime === "deno" ? await import("../../../adapters/deno/host.ts") : undefined;
const keeps = runtime !== "deno" ||
  (await import("../../../adapters/deno/mod.ts")).keepsConnections(platform.version);
const serve = (options: HostOptions) =>
  deno === undefined
    ? platform.serve(options)
    : Promise.resolve().then(() => deno.serveDeno(options, { clock }));

testMachineHost(`of ${runtime}, dialled by ${runtime}`, {
  serve,
  dial: (url, options) => platform.dialWebSocket(url, options),
  duplex,
  keeps,
});
testMachineHost(`of ${runtime}, dialled with ws`, {
  serve,
  dial: dialWs,
  duplex,
  keeps,
});
testMachineHost(`net, dialled by ${runtime}`, {
  serve: (options) => serveNet(options),
  dial: (url, options) => platform.dialWebSocket(url, options),
});
testClientCertificates(`as ${runtime} serves them`, {
  serve: (options) => platform.serve(options),
  dial: (url, options) => platform.dialWebSocket(url, options),
});
