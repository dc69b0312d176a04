import assert from "node:assert/strict";
import { test } from "node:test";
import { SignalCalls } from "./signal_calls.ts";

/** A signal that counts its listeners. */
function countedSignal() {
  const controller = new AbortController();
  const { signal } = controller;
  const counts = { added: 0, removed: 0 };
  const { addEventListener, removeEventListener } = signal;
  signal.addEventListener = (...args: Parameters<typeof addEventListener>) => {
    counts.added++;
    addEventListener.apply(signal, args);
  };
  signal.removeEventListener = (...args: Parameters<typeof removeEventListener>) => {
    counts.removed++;
    removeEventListener.apply(signal, args);
  };
  return { controller, signal, counts };
}

test("calls under one signal share a listener, which is removed after the last call", () => {
  const { signal, counts } = countedSignal();
  const calls = Array.from({ length: 100 }, () => ({ handleEvent: () => {} }));
  for (const call of calls) SignalCalls.of(signal).add(call);
  assert.deepEqual(counts, { added: 1, removed: 0 });
  for (const call of calls) SignalCalls.of(signal).delete(call);
  SignalCalls.of(signal).delete(calls[0]!);
  assert.deepEqual(counts, { added: 1, removed: 1 });
});

test("an aborted signal cancels each of its calls once, but none that ended meanwhile", () => {
  const { controller, signal } = countedSignal();
  const group = SignalCalls.of(signal);
  const canceled: string[] = [];
  const second = { handleEvent: () => canceled.push("second") };
  group.add({
    handleEvent: () => {
      canceled.push("first");
      group.delete(second);
    },
  });
  group.add(second);
  group.add({ handleEvent: () => canceled.push("third") });
  controller.abort();
  assert.deepEqual(canceled, ["first", "third"]);
});
