/**
 * The routes that muon and Hono serve, and their middleware.
 *
 * @module
 */

/** The route of each workload. The greeter has its input in the path, and the order in the body. */
export const ROUTES = { hello: "GET /hello/:name", order: "POST /orders" } as const;

/** The name of a workload that has a route. */
export type Routed = keyof typeof ROUTES;

/** A middleware that does little itself, so that the figures show the cost of having one. */
export async function middleware(
  context: { header(name: string, value: string): void },
  next: () => Promise<void>,
): Promise<void> {
  context.header("x-served-by", "shop");
  await next();
}
