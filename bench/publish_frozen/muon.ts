/**
 * A publisher and ten subscribers without a queue. The tenth has a process of its own, which can be frozen.
 *
 *   muon.ts <broker> nine | tenth | healthy | frozen
 */
import process from "node:process";
import { connect, createService, SILENT } from "../../mod.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { Child } from "../child.ts";
import { EVENT, handle, TOPIC } from "../events/events.ts";
import { load, serve, settings } from "../load.ts";

const [broker = "", role] = process.argv.slice(2);
const options = { broker, registryAddress: settings().directory, log: SILENT };
const subscribe = (n: number) =>
  createService({ ...options, name: `bench.subscriber${n}` }).subscribe(TOPIC, handle).start();

if (role === "tenth") {
  await subscribe(10);
  serve(String(process.pid));
} else if (role === "nine") {
  const tenth = new Child({ script: "publish_frozen/muon.ts", args: [broker, "tenth"] }, {
    runtime: currentRuntime(),
  });
  for (let n = 1; n <= 9; n++) await subscribe(n);
  const pid = await tenth.expect("ready", 120_000);
  serve(pid, { close: () => process.kill(Number(pid), "SIGKILL") });
} else {
  const mesh = await connect(options);
  if (role === "frozen") process.kill(Number(settings().address), "SIGSTOP");
  await load(async () => void await mesh.publish(TOPIC, EVENT, { required: true }));
}
