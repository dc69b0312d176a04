/** The drivers with slow servers start as users start them, with each version that muon promises. */
// test: once
// test: posix
import { SLOW_DRIVERS, testDrivers } from "../support/drivers.ts";

testDrivers(SLOW_DRIVERS);
