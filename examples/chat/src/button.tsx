import type { ComponentProps } from "react";

/** Ignores the second half of a double click, by which time another button may be under the pointer. */
export function Button({ onClick, ...props }: ComponentProps<"button">) {
  return <button type="button" {...props} onClick={(click) => click.detail < 2 && onClick?.(click)} />;
}
