/** What the releases between the oldest and the latest have stored on servers. */
// test: once
// test: very heavy
import { SERVER_KINDS, testStored } from "./suite.ts";

for (const kind of SERVER_KINDS) testStored(kind, (releases) => releases.slice(1, -1));
