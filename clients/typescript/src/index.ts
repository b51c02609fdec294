/**
 * The client for the weir daemon, which stores records on the local disk until they are delivered.
 *
 * Client sends one frame at a time and resolves with the reply. Producer keeps many records in
 * flight on one connection, reconnects automatically, and reports each record's outcome. A request
 * handler calls the push of a shared producer.
 *
 * A producer resends by itself, and weir stores each of its records once. A record in state
 * "unknown" may or may not be stored. A connection is never reused after an error or a timeout,
 * because a late reply could be matched to the wrong request.
 *
 * @packageDocumentation
 */

import { Durability } from "./codec.js";

export { Client, type CallOptions, type ClientOptions } from "./client.js";
export { Durability, Reason, keyOf, type Coordinate } from "./codec.js";
export {
  ClosedError,
  ConnectError,
  FencedError,
  NotAckedError,
  NotSentError,
  ProtocolError,
  RefusedError,
  TimedOutError,
  TransientError,
  UnknownOutcomeError,
  UnknownReasonError,
  VersionMismatchError,
  WeirError,
  type Outcome,
  type State,
} from "./errors.js";
export type { Payload } from "./exchange.js";
export type { Report } from "./pipeline.js";
export { Producer, type ProducerOptions } from "./producer.js";
export type { PushOptions } from "./pushes.js";
export type { Standing } from "./writer.js";

export const DURABLE = Durability.Durable;
export const BUFFERED = Durability.Buffered;
