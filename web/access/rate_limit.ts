/**
 * Reads `--api_rate`, which limits how many requests a client may send.
 *
 * @module
 */

import { OptionError } from "../../runtime/config/option_error.ts";
import type { Rate } from "../../runtime/util/rate_limit.ts";

const PERIOD_MS_BY_UNIT: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000 };

/**
 * Reads a rate, such as `50/s`, `300/m` or `1000/h`.
 *
 * @throws {OptionError} If the text is not a valid rate.
 */
export function parseRate(text: string, settingName: string = "--api_rate"): Rate {
  const [, requestCountText, unit = ""] = /^([1-9]\d{0,8})\/(s|m|h)$/.exec(text) ?? [];
  if (requestCountText === undefined) {
    throw new OptionError(
      `${settingName} must be requests in a second, minute or hour: current value is ${JSON.stringify(text)}`,
      "--api_rate 50/s, 300/m or 1000/h",
    );
  }
  return { requests: Number(requestCountText), period: PERIOD_MS_BY_UNIT[unit]! };
}
