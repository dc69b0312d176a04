/** Bad deploys with the default registry and broker. */
import { testBadVersions } from "./bad_versions.ts";

testBadVersions("the default registry", {});
