/**
 * Runs a {@link Switch} between TAP interfaces, in a network namespace of its own. It needs Deno, because only an `ioctl`
 * creates such an interface. The kernel's `netem` is not used: many kernels of containers lack it.
 *
 * @module
 */

import { answerTo, type Command, run } from "../commands.ts";
import { type Link, Switch } from "../switch.ts";

const { symbols: libc } = Deno.dlopen("libc.so.6", {
  open: { parameters: ["buffer", "i32"], result: "i32" },
  close: { parameters: ["i32"], result: "i32" },
  ioctl: { parameters: ["i32", "u64", "buffer"], result: "i32" },
  poll: { parameters: ["buffer", "u64", "i32"], result: "i32" },
  read: { parameters: ["i32", "buffer", "u64"], result: "i64" },
  write: { parameters: ["i32", "buffer", "u64"], result: "i64" },
});
// From Linux's fcntl.h, poll.h and if_tun.h.
const [O_RDWR, O_NONBLOCK, POLLIN] = [0x2, 0x800, 0x1];
const [TUNSETIFF, IFF_TAP, IFF_NO_PI] = [0x400454can, 0x2, 0x1000];
const STDIN = 0;

const encoder = new TextEncoder();
const buffer = new Uint8Array(65_536);
/** The file descriptor of each host's interface. */
const interfaces = new Map<number, number>();

class TapSwitch extends Switch {
  /** Also creates the interface `port<host>`, for the row to move into the host's namespace. */
  override plug(host: number, link: Link): void {
    const replaced = interfaces.get(host);
    if (replaced !== undefined) libc.close(replaced);
    const descriptor = libc.open(encoder.encode("/dev/net/tun\0"), O_RDWR | O_NONBLOCK);
    // A `struct ifreq`: the name in 16 bytes, then the flags.
    const request = new Uint8Array(40);
    request.set(encoder.encode(`port${host}`));
    new Uint16Array(request.buffer)[8] = IFF_TAP | IFF_NO_PI;
    if (libc.ioctl(descriptor, TUNSETIFF, request) < 0) throw new Error("/dev/net/tun creates no interface");
    interfaces.set(host, descriptor);
    super.plug(host, link);
  }
}

/** Returns a copy of what can be read now, which is empty if there is nothing. */
function read(descriptor: number): Uint8Array {
  return buffer.slice(0, Math.max(0, Number(libc.read(descriptor, buffer, BigInt(buffer.length)))));
}

/** Waits until one of the descriptors can be read, or until a time. Returns those that can be read. */
function readable(descriptors: readonly number[], until: number): number[] {
  // Each is a `struct pollfd`: the descriptor, then 16 bits each for the wanted events and for those that happened.
  const list = new Int32Array(descriptors.flatMap((descriptor) => [descriptor, POLLIN]));
  const wait = until === Infinity ? -1 : Math.max(0, Math.ceil(until - performance.now()));
  libc.poll(list, BigInt(descriptors.length), wait);
  return descriptors.filter((_, index) => list[2 * index + 1] !== POLLIN);
}

const lan = new TapSwitch();
for (;;) {
  const ready = readable([STDIN, ...interfaces.values()], lan.nextAt);
  for (const [host, descriptor] of interfaces) {
    if (!ready.includes(descriptor)) continue;
    for (let frame = read(descriptor); frame.length > 0; frame = read(descriptor)) {
      lan.receive(host, frame, performance.now());
    }
  }
  for (const { to, frame } of lan.arrived(performance.now())) {
    libc.write(interfaces.get(to)!, frame as Uint8Array<ArrayBuffer>, BigInt(frame.length));
  }
  if (!ready.includes(STDIN)) continue;
  // A command is short and written at once, so a read has whole lines.
  const lines = new TextDecoder().decode(read(STDIN));
  if (lines === "") break;
  for (const line of lines.trim().split("\n")) {
    const command = JSON.parse(line) as Command;
    Deno.stdout.writeSync(encoder.encode(answerTo(command, run(command, lan))));
  }
}
