/**
 * Decorators that make a class a service, and functions that read its {@link ServiceDefinition}.
 *
 * @module
 */

export { Intercept } from "./intercept.ts";
export { Method } from "./method.ts";
export { definitionOf, scan, type Scanned } from "./scan.ts";
export { Service } from "./service.ts";
export { Subscribe } from "./subscribe.ts";
export type {
  MethodOptions,
  ServiceOptions,
  SubscribeNameOptions,
  SubscribeTopicOptions,
} from "./options.ts";
export { topic } from "./topic.ts";
export type {
  AnyClass,
  BidiHandler,
  ClientStreamHandler,
  Faithful,
  MaybeSchema,
  MethodDecoratorOf,
  Misfit,
  Parsed,
  Runnable,
  ServerStreamHandler,
  ServiceDecorator,
  ServiceOf,
  Shape,
  SubscribeDecoratorOf,
  Subscriber,
  UnaryHandler,
  Wire,
} from "./types.ts";
