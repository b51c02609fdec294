// Guarantee sets and their negotiation (docs/weida/protocol.md, "Guarantees").
import { Major, type Reader } from "./bytes.js";
import { check } from "./errors.js";

/** The levels that differ from the default, by dimension, in ascending order. */
export type Guarantees = ReadonlyMap<number, bigint>;

const [DELIVERY, ACK, DURABILITY, REPLICAS, ORDERING, DEDUP, WINDOW, BACKPRESSURE, NAMING, ISOLATED] = [
  0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
] as const;
const HIGHEST = [2, 5, 1, Infinity, 4, 2, Infinity, 4, 1, 1];
const DEFAULT = [0n, 1n, -1n, 0n, 0n, 0n, -1n, 0n, 0n, 0n]; // -1 stands for unstated
export const CORE: Guarantees = new Map();

const level = (g: Guarantees, key: number): bigint => g.get(key) ?? DEFAULT[key] ?? 0n;
const from = (levels: [number, bigint][]): Guarantees =>
  new Map(levels.filter(([key, value]) => value !== DEFAULT[key]).sort(([a], [b]) => a - b));

export function readGuarantees(r: Reader): Guarantees {
  const levels: [number, bigint][] = [];
  for (const key of r.keys("ValueType")) {
    const highest = HIGHEST[Number(key)];
    if (highest === undefined) {
      r.skip();
      continue;
    }
    const value = r.typed(Major.uint);
    check(value <= highest, "Value");
    check(Number(key) !== REPLICAS || value >= 2, "Guarantees");
    levels.push([Number(key), value]);
  }
  const g = from(levels);
  const ack = level(g, ACK);
  check(!g.has(DURABILITY) || ack === 3n || ack === 4n, "Guarantees");
  check(!g.has(REPLICAS) || ack === 4n, "Guarantees");
  check(g.has(WINDOW) === (level(g, DEDUP) === 1n), "Guarantees");
  check(level(g, BACKPRESSURE) !== 4n || level(g, ORDERING) !== 2n, "Guarantees");
  return g;
}

export function meets(g: Guarantees, want: Guarantees): boolean {
  const ordered: number[] = [DELIVERY, ACK, DURABILITY, REPLICAS, ORDERING, DEDUP, ISOLATED];
  if (level(g, DEDUP) === level(want, DEDUP)) ordered.push(WINDOW);
  return (
    ordered.every((key) => level(g, key) >= level(want, key)) &&
    [BACKPRESSURE, NAMING].every((key) => level(g, key) === level(want, key))
  );
}

export function weaker(a: Guarantees, b: Guarantees): Guarantees {
  const lower = (key: number): bigint => (level(a, key) < level(b, key) ? level(a, key) : level(b, key));
  const equal: number[] = [BACKPRESSURE, NAMING];
  if (lower(ACK) >= 3) equal.push(DURABILITY);
  if (lower(ACK) >= 4) equal.push(REPLICAS);
  check(equal.every((key) => level(a, key) === level(b, key)), "OffersDiffer");
  const levels = [DELIVERY, ACK, ORDERING, DEDUP, ISOLATED, ...equal].map((key): [number, bigint] => [key, lower(key)]);
  if (lower(DEDUP) === 1n) {
    levels.push([WINDOW, a.has(WINDOW) && b.has(WINDOW) ? lower(WINDOW) : level(a.has(WINDOW) ? a : b, WINDOW)]);
  }
  return from(levels);
}
