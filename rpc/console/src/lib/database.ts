// What the nodes report about PostgreSQL, in words. The patterns match texts of /readyz.

export const noConnection = "no connection to the database";
export const noProof = "no proof of the database's changes";
export const failedQuery = /^the query of kind (\S+) fails/;

export interface Trouble {
  node: string;
  /** The node cannot read the database at all. */
  down: boolean;
  /** A sentence that follows the name of the node, without a period. */
  text: string;
}

/** Status is a part of GetNodeResponse. */
export interface Status {
  node: string;
  degraded?: string[];
}

/** databaseTrouble returns the worst problem that a node has with the database. */
export function databaseTrouble({ node, degraded = [] }: Status): Trouble | undefined {
  const has = (start: string) => degraded.some((text) => text.startsWith(start));
  if (has(noConnection)) return { node, down: true, text: "cannot connect to the database" };
  const kind = degraded.map((text) => failedQuery.exec(text)?.[1]).find(Boolean);
  if (kind) return { node, down: false, text: `cannot run the query of ${kind}` };
  if (has(noProof)) return { node, down: false, text: `has ${noProof}, so reads go to the origin` };
  return undefined;
}

/** causes leaves out the lost proof if a lost connection explains it. */
export function causes(degraded: string[] = []): string[] {
  const down = degraded.some((text) => text.startsWith(noConnection));
  return degraded.filter((text) => !(down && text.startsWith(noProof)));
}

/** followsDatabase reports whether a tenant has the channel of rows. That needs a live bus. */
export const followsDatabase = (tenant: { channels?: string[] }): boolean =>
  tenant.channels?.some((name) => name.includes("~rows")) ?? false;
