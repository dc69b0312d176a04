import assert from "node:assert/strict";
import { test } from "node:test";
import { system } from "../../mod.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { CLIENT, NEXT } from "../../tests/support/rotation.ts";
import { loadRotating, reloadingFetch, rotatingCertificates } from "./rotation.ts";

const { platform } = await system();

test("a secret is read again, and the last one stays while its file is missing or empty", async () => {
  let file: string | Error = "one";
  const read = () => file instanceof Error ? Promise.reject(file) : Promise.resolve(file);
  const secret = await loadRotating(read);
  const seen = [];
  for (file of ["", "two", new Error("missing"), "three"]) seen.push(await secret.reload());
  assert.deepEqual(seen, ["one", "two", "two", "three"]);
  file = new Error("missing");
  await assert.rejects(loadRotating(read), /missing/);
});

test("certificates are replaced only by complete files that fit together", async () => {
  let files = CLIENT;
  const { current, reload } = await rotatingCertificates((part) => Promise.resolve(files[part]), {
    platform,
  });
  const unfinished = {
    "the key is not replaced yet": { ...NEXT, key: CLIENT.key },
    "the authority is missing, so that the system's would count": { ...NEXT, ca: undefined },
    "the certificate is empty": { ...NEXT, cert: "" },
    "a bundle ends in its second certificate": { ...NEXT, ca: NEXT.ca + CLIENT.ca.slice(0, 100) },
  };
  for (const [state, texts] of Object.entries(unfinished)) {
    files = texts;
    await reload();
    assert.deepEqual({ ...current }, CLIENT, state);
  }
  files = NEXT;
  await reload();
  assert.deepEqual({ ...current }, NEXT);
});

test("a key with a passphrase is replaced, too", async () => {
  const encrypted = (key: string) => key.replaceAll("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
  let files = { ...CLIENT, key: encrypted(CLIENT.key) };
  const { reload } = await rotatingCertificates((part) => Promise.resolve(files[part]), { platform });
  files = { ...NEXT, key: encrypted(NEXT.key) };
  assert.deepEqual({ ...await reload() }, files);
});

test("parts without a file follow the certificates of the process", async () => {
  const fallback = { ...CLIENT };
  const read = (part) => Promise.resolve(part === "ca" ? CLIENT.ca : undefined);
  const { current } = await rotatingCertificates(read, { platform, fallback });
  Object.assign(fallback, NEXT);
  assert.deepEqual({ ...current }, { ...NEXT, ca: CLIENT.ca });
});

test("requests wait for the files, which are read at most once a second", async () => {
  const clock = new VirtualClock();
  let reads = 0;
  const files = await loadRotating(() => Promise.resolve(++reads));
  const fetch = reloadingFetch(() => Promise.resolve(files.current), { files, clock });
  await clock.advance(999);
  assert.equal(await fetch(""), 1);
  await clock.advance(1);
  assert.deepEqual([...await Promise.all([fetch(""), fetch("")]), await fetch("")], [2, 2, 2]);
});
