/**
 * Events that a Redis server stores.
 *
 * @module
 */
import { compareWithLibrary } from "../events/comparison.ts";

export default compareWithLibrary({ broker: "redis", server: "redis", library: "ioredis" });
