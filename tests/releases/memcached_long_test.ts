/** What a release keeps in memcached. With two servers, each release must look for a key on the same one. */
// test: once
import { testLive } from "./stored/live.ts";
import { store } from "./stored/samples.ts";
import { CACHE } from "./stored/store_parts.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

const twoServers = async () => ({
  first: await serverOrSkip("memcached"),
  second: await serverOrSkip("memcached"),
});

for (const { old, first, second } of await recentReleasesOn(twoServers)) {
  testLive("store memcached", {
    old,
    sample: store([CACHE]),
    url: `${first.url},${second.address}`,
    skip: first.skip,
  });
}
