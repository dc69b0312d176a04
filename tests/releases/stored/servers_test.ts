/** What the oldest and the latest release have stored on servers. servers_between_test.ts has the other releases. */
// test: once
// test: programs
import { SERVER_KINDS, testStored } from "./suite.ts";

for (const kind of SERVER_KINDS) testStored(kind, (releases) => releases.toSpliced(1, releases.length - 2));
