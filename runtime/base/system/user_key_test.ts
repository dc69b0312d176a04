import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem, VirtualClock, VirtualFiles } from "../../../testing.ts";
import { UserKey } from "./user_key.ts";

const PATH = "/home/user/.local/state/muon/key";

/** Two processes of one user, and one of a user with other files. */
function users() {
  const clock = new VirtualClock();
  const files = new VirtualFiles(clock);
  const process = (seed: number, own = files) =>
    new UserKey(createVirtualSystem({ clock, files: own, seed }));
  return {
    clock,
    files,
    caller: process(1),
    node: process(2),
    stranger: process(3, new VirtualFiles(clock)),
  };
}

test("a proof is valid for one node, for a minute, and only with the same key file", async () => {
  const { clock, files, caller, node, stranger } = users();
  const proof = await caller.proofFor("greeter-1");
  assert.equal(await node.problemOf(proof, "greeter-1"), undefined);
  assert.equal((await files.stat(PATH))!.mode, 0o600);
  assert.match((await node.problemOf(proof, "greeter-2"))!, /another node/);
  assert.match((await stranger.problemOf(proof, "greeter-1"))!, /has no key file/);
  const foreign = await stranger.proofFor("greeter-1");
  assert.match((await node.problemOf(foreign, "greeter-1"))!, /another key/);
  await clock.advance(61_000);
  assert.match((await node.problemOf(proof, "greeter-1"))!, /clocks .* differ by 61 s/);
  const later = proof.replace(/^\d+/, String(clock.wall()));
  assert.match((await node.problemOf(later, "greeter-1"))!, /another key/, "the time is part of the proof");
  for (const malformed of ["", "1", `${clock.wall()}.`, `x.${proof}`]) {
    assert.match((await node.problemOf(malformed, "greeter-1"))!, /malformed/);
  }
});

test("processes that create the key file at the same time use the same key", async () => {
  const { caller, node } = users();
  const proofs = await Promise.all([caller.proofFor("greeter-1"), node.proofFor("greeter-1")]);
  for (const proof of proofs) assert.equal(await node.problemOf(proof, "greeter-1"), undefined);
});

test("a key file that others can read, or that contains no key, is refused", async () => {
  const { files, caller, node } = users();
  const proof = await caller.proofFor("greeter-1");
  await files.writeAtomic(PATH, (await files.read(PATH))!, { mode: 0o644 });
  await assert.rejects(node.problemOf(proof, "greeter-1"), /other users may read .*key; remove it/);
  await files.writeAtomic(PATH, new Uint8Array([65, 65, 65, 65]), { mode: 0o600 });
  await assert.rejects(caller.proofFor("greeter-1"), /contains no key; remove it/);
});

test("a key of root is accepted, also behind a link of root, if only its group may read it", async () => {
  const { clock, files, caller } = users();
  const proof = await caller.proofFor("greeter-1");
  const check = (entry, target?) => {
    const system = createVirtualSystem({ clock });
    const mounted = {
      read: (path) => files.read(path),
      stat: () => Promise.resolve(entry),
      statTarget: () => Promise.resolve(target),
    };
    const platform = Object.create(system.platform, { uid: { value: 1000 }, files: { value: mounted } });
    return new UserKey({ ...system, platform }).problemOf(proof, "greeter-1");
  };
  const file = (owner, mode) => ({ kind: "file", owner, mode });
  const link = (owner) => ({ kind: "other", owner, mode: 0o777 });
  assert.equal(await check(file(0, 0o440)), undefined);
  assert.equal(await check(link(0), file(0, 0o640)), undefined);
  for (const mode of [0o444, 0o460, 0o442, undefined]) {
    await assert.rejects(check(file(0, mode)), /defaultMode: 0440/);
    await assert.rejects(check(link(0), file(0, mode)), /defaultMode: 0440/);
  }
  const foreign = [[file(7, 0o440)], [link(7), file(0, 0o440)], [link(0), file(7, 0o440)], [link(0)]];
  for (const [entry, target] of [...foreign, [{ kind: "directory", owner: 0, mode: 0o440 }]]) {
    await assert.rejects(check(entry, target), /belongs to another user/);
  }
});
