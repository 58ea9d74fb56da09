// AuditService in Connect's JSON, which omits zero values and quotes 64-bit numbers.

import { call } from "../lib/api.js";

export interface Counts {
  name?: string;
  agreed?: string;
  lagging?: string;
  disagreed?: string;
  volatile?: string;
  bound95?: number;
  error?: string;
  off?: boolean;
}

export interface Entry {
  tenant: string;
  kind: string;
  key: string;
}

export interface Disagreement extends Entry {
  node: string;
  servedVersion?: string;
  originVersion?: string;
  servedAbsent?: boolean;
  originAbsent?: boolean;
  cause: string;
  age: string;
}

export interface Report {
  total: Counts;
  nodes: Counts[];
  kinds?: Counts[];
  disagreements?: Disagreement[];
}

export interface Comparison {
  node: string;
  result?: "RESULT_NOT_FRESH" | "RESULT_AGREED" | "RESULT_LAGGING" | "RESULT_DIFFERS";
  served?: string;
  origin?: string;
  fields?: string[];
  error?: string;
}

/** getAudit returns the results of a tenant, or of all tenants of the token. */
export async function getAudit(tenant?: string): Promise<Report> {
  const res = (await call("AuditService/GetAudit", { tenant })) as { report: Report };
  return res.report;
}

/** compareEntry compares an entry with the origin on each owner. */
export async function compareEntry(entry: Entry): Promise<Comparison[]> {
  const res = (await call("AuditService/CompareEntry", entry)) as { comparisons: Comparison[] };
  return res.comparisons;
}
