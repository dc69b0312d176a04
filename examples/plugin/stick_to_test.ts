/** The strategy of `stick_to.ts` does what every strategy must do. */
import { testStrategy } from "@muon/muon/conformance/selector";
import { stickTo } from "./stick_to.ts";

testStrategy({ name: "stickTo", create: () => stickTo("user 7"), even: false });
