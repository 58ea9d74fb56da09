// The load of a node on the origin, in words.

import { count, plural } from "../lib/format.js";

/** Load is NodeLoad in Connect's JSON, which omits zero values. A silent node has none. */
export interface Load {
  originLimit?: number;
  originInFlight?: number;
  originWaiting?: number;
  originOverloaded?: boolean;
  recoveryTenants?: number;
  recoveryLists?: number;
}

export function waiting(load?: Load): string {
  if (!load) return "–";
  return load.originWaiting ? count(load.originWaiting) : "none";
}

export function recovery(load?: Load): string {
  if (!load) return "–";
  if (!load.recoveryTenants) return "nothing left";
  const lists = plural(load.recoveryLists ?? 0, "list");
  return `${lists} of ${plural(load.recoveryTenants, "tenant")} left`;
}

/** overload returns the words about the origin, or nothing if it keeps up. */
export function overload(members: { load?: Load }[]) {
  if (!members.some((m) => m.load?.originOverloaded)) return undefined;
  const sum = (field: "originWaiting" | "recoveryLists") =>
    members.reduce((total, m) => total + (m.load?.[field] ?? 0), 0);
  const [reads, lists] = [sum("originWaiting"), sum("recoveryLists")];
  const queue = reads ? `: ${plural(reads, "read")} ${reads === 1 ? "waits" : "wait"}` : "";
  const detail = lists ? `the recovery needs ${plural(lists, "more list")}` : "";
  return { predicate: `is overloaded${queue}`, detail };
}
