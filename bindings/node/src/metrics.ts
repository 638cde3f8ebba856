// The counters of a client.

import type { Reply } from "./message";

/** A number that only grows, for each combination of its labels' values. */
export interface Metric {
  /** What it counts. */
  readonly help: string;
  /** Its labels, beginning with `store`. None of them is a lock's name. */
  readonly labelNames: readonly string[];
  readonly series: readonly { readonly labels: Readonly<Record<string, string>>; readonly value: number }[];
}

function readMetric(reply: Reply): Metric {
  const help = reply.text();
  const labelNames = reply.list(() => reply.text());
  const series = reply.list(() => ({
    labels: Object.fromEntries(labelNames.map((name) => [name, reply.text()])),
    value: Number(reply.text()),
  }));
  return { help, labelNames, series };
}

/** @internal */
export function readMetrics(reply: Reply): Record<string, Metric> {
  return Object.fromEntries(reply.list(() => [reply.text(), readMetric(reply)] as const));
}
