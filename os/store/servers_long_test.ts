/** The conformance suites that wait for seconds, or need Consul, which Debian lacks: put `consul` on the PATH. */
import { testLock } from "../../testing/conformance/lock.ts";
import { sharedServers, testStore } from "../../tests/support/stores.ts";

const { suiteOf } = sharedServers();

testStore(suiteOf("consul"));
testLock(suiteOf("etcd"));
