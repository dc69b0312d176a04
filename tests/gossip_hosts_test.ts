import { test } from "node:test";
import { withoutNamespaces } from "./support/namespace.ts";
import { callAndPullCable } from "./support/two_hosts.ts";

test("two hosts make a call as the guide says, and find each other again after a pulled cable", {
  skip: withoutNamespaces,
}, () => callAndPullCable());
