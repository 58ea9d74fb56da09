// The samples of GetHistory.

import { seconds } from "../lib/format.js";

const counters = [
  "requests",
  "failures",
  "fresh",
  "provisional",
  "stale",
  "fromMemory",
  "events",
  "originRequests",
  "originFailures",
  "yeses",
  "noes",
  "decisionErrors",
] as const;

type Sample = Partial<Record<(typeof counters)[number], number>> & {
  latency?: number[];
  eventLag?: string;
};

/** merge returns one sample for the time of all. */
export function merge(samples: Sample[]): Sample {
  const sum = (part: (s: Sample) => number | undefined) =>
    samples.reduce((total, s) => total + (part(s) ?? 0), 0);
  return {
    ...Object.fromEntries(counters.map((name) => [name, sum((s) => s[name])])),
    latency: samples.find((s) => s.latency)?.latency?.map((_, i) => sum((s) => s.latency?.[i])),
    eventLag: `${sum((s) => seconds(s.eventLag))}s`,
  };
}

/** covered returns the seconds that samples cover. The first one after a start covers no time. */
export const covered = (samples: number, interval: number) =>
  samples * interval >= 3600 ? 3600 : Math.max(samples - 1, 0) * interval;

/** isolated returns the indexes of the values without a neighbor, which no line shows. */
export const isolated = (values: (number | null)[]) =>
  values.flatMap((v, i) => (v !== null && (values[i - 1] ?? values[i + 1]) == null ? [i] : []));
