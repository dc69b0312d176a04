import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { savedForms } from "../../../tests/support/saved_forms.ts";
import { readPem } from "../../config/internal/config_file.ts";
import { readNamedFile } from "./secret_files.ts";

const PEM = "Café\n-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
const having = (bytes) => ({ files: { read: () => Promise.resolve(bytes) } });

test("files of secrets and certificates may have a byte order mark and any line endings", async () => {
  for (const [form, bytes] of savedForms(PEM)) {
    const expected = form.includes("empty last line") ? `${PEM}\n` : PEM;
    assert.equal(await readNamedFile("/ca", { setting: "ca", platform: having(bytes) }), expected, form);
    assert.equal(await readPem("/ca", { from: "--tls_ca_file", platform: having(bytes) }), expected, form);
  }
});

test("a secret in another encoding is refused", async () => {
  const platform = having(Buffer.from(PEM, "latin1"));
  await assert.rejects(readNamedFile("/token", { setting: "TOKEN_FILE", platform }), {
    name: "StartError",
    message: "Cannot read the file that TOKEN_FILE names: it is not UTF-8. Save it as UTF-8",
  });
  await assert.rejects(readPem("/ca", { from: "--tls_ca_file", platform }), /is not PEM: it is not UTF-8/);
  await assert.rejects(
    readPem("/ca", { from: "--tls_ca_file", platform: having(new Uint8Array(8)) }),
    /is not PEM/,
  );
});
