/** What 7c65f33 keeps in memcached. With two servers, each release must look for a key on the same one. */
// test: once
import { testLive } from "../stored/live.ts";
import { store } from "../stored/samples.ts";
import { CACHE } from "../stored/store_parts.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";

const old = release("7c65f33");
const [first, second] = [await serverOrSkip("memcached"), await serverOrSkip("memcached")];

testLive("store memcached", {
  old,
  sample: store([CACHE]),
  url: `${first.url},${second.address}`,
  skip: first.skip,
});
