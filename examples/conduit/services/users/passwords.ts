import { Buffer } from "node:buffer";
import { randomBytes, scrypt, timingSafeEqual } from "node:crypto";
import { promisify } from "node:util";

const KEY_BYTES = 32;
const deriveKey = promisify<string, string, number, Buffer>(scrypt);

/** Returns what to store in place of a password: a salt and a key. */
export async function hashPassword(password: string): Promise<string> {
  const salt = randomBytes(16).toString("hex");
  const key = await deriveKey(password, salt, KEY_BYTES);
  return `${salt}:${key.toString("hex")}`;
}

/** Whether a password fits a hash. The check takes as long without a hash, as for an unknown user. */
export async function verifyPassword(password: string, hash: string | undefined): Promise<boolean> {
  const [salt = "", expected] = hash?.split(":") ?? [];
  const key = await deriveKey(password, salt, KEY_BYTES);
  return expected !== undefined &&
    timingSafeEqual(key, Buffer.from(expected, "hex"));
}
